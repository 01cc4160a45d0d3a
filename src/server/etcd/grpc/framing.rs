//! Splits the body of a call into messages. Each follows a compression flag and four bytes of length.

#![expect(clippy::missing_errors_doc, reason = "each fails if the body is malformed or cut off")]

use bytes::{Buf, Bytes};
use futures_util::{Stream, TryStreamExt};
use quorate_actors::runtime::sockets::pace::STEP_BYTES;
use quorate_etcd::{Code, Error};

use super::gzip;

/// The messages in a body. The caller reads a length and its message in two steps, so that it can
/// wait for memory between them.
pub struct Framing<S> {
    frames: S,
    /// The rest of the last frame.
    unread: Bytes,
    limit: usize,
    takes_gzip: bool,
    /// Whether the message whose length was read last is compressed.
    is_packed: bool,
}

impl<S: Stream<Item = Result<Bytes, Error>> + Unpin> Framing<S> {
    /// A message may have `limit` bytes, both before and after it is unpacked.
    pub fn new(frames: S, limit: usize, takes_gzip: bool) -> Self {
        Self { frames, unread: Bytes::new(), limit, takes_gzip, is_packed: false }
    }

    /// Waits for at least one byte, or for the end of the input.
    pub async fn has_more(&mut self) -> Result<bool, Error> {
        while self.unread.is_empty() {
            let Some(frame) = self.frames.try_next().await? else { return Ok(false) };
            self.unread = frame;
        }
        Ok(true)
    }

    /// Reads the length of the next message.
    pub async fn length(&mut self) -> Result<usize, Error> {
        let mut prefix = [0; 5];
        for byte in &mut prefix {
            self.need_more().await?;
            *byte = self.unread.get_u8();
        }
        let [flag, length @ ..] = prefix;
        if flag > u8::from(self.takes_gzip) {
            return Err(Error::COMPRESSED);
        }
        self.is_packed = flag == 1;
        self.within_limit(u32::from_be_bytes(length) as usize)
    }

    /// Reads the message of that `length`. Calls `progress` after each [`STEP_BYTES`], and at its end.
    pub async fn message(&mut self, length: usize, progress: impl Fn()) -> Result<Bytes, Error> {
        // A copy, because a key that is kept would keep the connection's whole buffer alive.
        let mut message = Vec::with_capacity(length);
        while message.len() < length {
            self.need_more().await?;
            let count = self.unread.len().min(length - message.len());
            message.extend_from_slice(&self.unread.split_to(count));
            if message.len() % STEP_BYTES < count || message.len() == length {
                progress();
            }
        }
        Ok(message.into())
    }

    /// Unpacks that message, if it is compressed.
    pub fn unpacked(&self, message: Bytes) -> Result<Bytes, Error> {
        if self.unpacked_length(&message)?.is_some() { gzip::unpack(&message) } else { Ok(message) }
    }

    /// How long that message will be when it is unpacked; `None` if it is not compressed.
    pub(super) fn unpacked_length(&self, message: &[u8]) -> Result<Option<usize>, Error> {
        self.is_packed.then(|| self.within_limit(gzip::claimed_length(message))).transpose()
    }

    /// The most bytes that the unread message of that `length` can turn into.
    pub(super) fn most_bytes(&self, length: usize) -> usize {
        if self.is_packed { self.limit } else { length }
    }

    fn within_limit(&self, length: usize) -> Result<usize, Error> {
        if length > self.limit {
            return Err(Error::message_too_large(length as u64, self.limit as u64));
        }
        Ok(length)
    }

    async fn need_more(&mut self) -> Result<(), Error> {
        if self.has_more().await? { Ok(()) } else { Err(malformed("the request is incomplete")) }
    }
}

pub(super) fn malformed(why: &str) -> Error {
    Error::new(Code::Internal, format!("quorate: {why}"))
}
