//! Splits the input of a stream into JSON objects. It looks at each byte once, however small the
//! pieces are in which an object arrives, and leaves all other syntax to the decoder.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use quorate_actors::runtime::sockets::pace::Pace;
use quorate_etcd::{Code, Error};

use super::body::{IDLE_TIMEOUT, late};
use crate::etcd::Api;
use crate::etcd::encoding::Messages;

/// The requests in `pieces`. They carry no values, so the size limit is two keys in base64 and some
/// extra room.
pub(super) fn requests(api: &Api, pieces: Messages) -> Messages {
    let limit =
        usize::try_from(3 * api.gateway.limits.key_bytes + (16 << 10)).unwrap_or(usize::MAX);
    json_objects(pieces, limit)
}

/// The objects in `pieces`, each of at most `limit` bytes. The stream ends with its first error.
pub fn json_objects(pieces: Messages, limit: usize) -> Messages {
    let splitter = Splitter { limit, ..Splitter::default() };
    let objects = stream::try_unfold((splitter, pieces), async |(mut splitter, mut pieces)| {
        let mut pace = Pace::new(IDLE_TIMEOUT);
        loop {
            if let Some(object) = splitter.next_object()? {
                return Ok(Some((object, (splitter, pieces))));
            }
            let next = match pieces.try_next().now_or_never() {
                Some(next) => next,
                None if splitter.buffer.is_empty() => pieces.try_next().await,
                None => pace.wait(pieces.try_next()).await.ok_or_else(late)?,
            };
            match next? {
                Some(piece) => {
                    pace.arrived(piece.len());
                    splitter.buffer.extend_from_slice(&piece);
                }
                None if splitter.buffer.is_empty() => return Ok(None),
                None => return Err(Error::new(Code::Unknown, "unexpected EOF")),
            }
        }
    });
    objects.boxed_local()
}

#[derive(Default)]
struct Splitter {
    limit: usize,
    buffer: BytesMut,
    scanned: usize,
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    fn next_object(&mut self) -> Result<Option<Bytes>, Error> {
        self.buffer.advance(self.buffer.len() - self.buffer.trim_ascii_start().len());
        if self.buffer.first().is_some_and(|first| *first != b'{') {
            return Err(Error::new(Code::Unknown, "quorate: a request must be a JSON object"));
        }
        while let Some(&byte) = self.buffer.get(self.scanned) {
            self.scan(byte);
            if self.scanned > self.limit {
                return Err(super::body::too_large(self.limit));
            }
            if self.depth == 0 {
                let length = std::mem::take(&mut self.scanned);
                return Ok(Some(self.buffer.split_to(length).freeze()));
            }
        }
        Ok(None)
    }

    fn scan(&mut self, byte: u8) {
        self.scanned += 1;
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.in_string = !self.in_string,
            _ if self.in_string => self.is_escaped = byte == b'\\',
            b'{' => self.depth += 1,
            b'}' => self.depth -= 1,
            _ => {}
        }
    }
}
