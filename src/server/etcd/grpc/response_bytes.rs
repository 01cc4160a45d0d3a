//! The bytes of a response, as `h2` takes them.

use std::io::Cursor;

use bytes::buf::Chain;
use bytes::{Buf, Bytes};

use super::unsent_responses::Queued;

const PREFIX_BYTES: usize = 5;

/// A message, or a part of one, that waits in the connection's queue.
pub(super) struct Piece {
    bytes: Chain<Cursor<[u8; PREFIX_BYTES]>, Bytes>,
    _queued: Option<Queued>,
}

impl Piece {
    /// The first piece of a message gets a prefix with the `length` of the whole message.
    pub(super) fn new(length: Option<u32>, bytes: Bytes, queued: Option<Queued>) -> Self {
        let mut prefix = Cursor::new([0; PREFIX_BYTES]);
        match length {
            Some(length) => prefix.get_mut()[1..].copy_from_slice(&length.to_be_bytes()),
            None => prefix.advance(PREFIX_BYTES),
        }
        Self { bytes: prefix.chain(bytes), _queued: queued }
    }
}

impl Buf for Piece {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}
