//! Turns responses into bytes. A range has no pages here, and a revision may have a million events,
//! so a response may be as large as the store. It is encoded a piece at a time, as the client reads
//! it. What it holds in memory counts towards its connection's share until it is sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, LocalBoxStream, Stream};
use prost::Message;
use quorate_actors::runtime::{tasks, value_reads};
use quorate_actors::shared::budget::Turn;
use quorate_etcd::Error;
use quorate_state::kv::{LargeValues, Lost};
use serde::Serialize;

use super::{Call, Encoding};

mod events;
mod ranges;
mod sizes;

pub(super) use ranges::Listed;

/// The size of a piece. Responses up to this size are not counted.
pub(super) const PIECE_BYTES: usize = 128 << 10;
/// More entries or events than this are measured on another thread.
const MANY: usize = 4_096;

/// The responses of a stream.
pub(super) type Responses = LocalBoxStream<'static, Result<Outgoing, Error>>;

/// An encoded response, which is sent in [pieces](Self::piece).
pub(super) struct Outgoing {
    /// The bytes that are not handed out yet, including those of `parts`.
    length: usize,
    encoded: Bytes,
    /// What follows `encoded`.
    parts: Option<Box<dyn Parts>>,
    /// The size of this response's pieces.
    piece_bytes: usize,
    /// Whether a piece was only a part of `encoded`.
    is_split: bool,
    turn: Option<Turn>,
    /// Set if a value turns out to be lost.
    is_spoiled: Option<Arc<AtomicBool>>,
}

/// The rest of a response, which is encoded when it is needed.
trait Parts: Send {
    /// Appends the next part to `piece`, or returns the part if its bytes exist already. Call it
    /// only while a part is left.
    fn next_part(&mut self, piece: &mut BytesMut) -> Result<Option<Bytes>, Lost>;

    /// The large values that must be read from disk for the parts that begin within the next
    /// `bytes`.
    fn values_on_disk(&self, bytes: usize) -> Option<LargeValues>;
}

/// The rest of a response whose value was lost after it had been verified. The length may have been
/// sent, so this fills it with a byte that no decoder of JSON or protocol buffers accepts.
struct Spoiled(usize);

impl Parts for Spoiled {
    fn next_part(&mut self, _: &mut BytesMut) -> Result<Option<Bytes>, Lost> {
        let length = self.0.min(PIECE_BYTES);
        self.0 -= length;
        Ok(Some(vec![0xff; length].into()))
    }

    fn values_on_disk(&self, _: usize) -> Option<LargeValues> {
        None
    }
}

/// A response, and the bytes after it.
struct Followed(Outgoing, &'static [u8]);

impl Parts for Followed {
    fn next_part(&mut self, _: &mut BytesMut) -> Result<Option<Bytes>, Lost> {
        Ok(Some(self.0.read_piece().unwrap_or(Bytes::from_static(self.1))))
    }

    fn values_on_disk(&self, bytes: usize) -> Option<LargeValues> {
        self.0.values_on_disk(bytes + self.0.piece_bytes)
    }
}

impl Outgoing {
    fn of(encoded: Bytes, turn: Option<Turn>) -> Self {
        let length = encoded.len();
        Self {
            length,
            encoded,
            parts: None,
            piece_bytes: PIECE_BYTES,
            is_split: false,
            turn,
            is_spoiled: None,
        }
    }

    /// A response that begins with `head`, after which `parts` have `length` bytes.
    fn of_parts(head: Bytes, parts: impl Parts + 'static, length: usize) -> Self {
        Self { length: head.len() + length, parts: Some(Box::new(parts)), ..Self::from(head) }
    }

    /// Encodes a response as a whole, on another thread if it is large.
    pub(super) async fn message<T>(
        call: &Call,
        encoding: Encoding,
        response: T,
    ) -> Result<Self, Error>
    where
        T: Message + Serialize + 'static,
    {
        let size = response.encoded_len();
        if size <= PIECE_BYTES {
            return Ok(Self::of(encoding.encode(&response), None));
        }
        // Never refuse after a write: that would mean "nothing was done". A write's result has a
        // limited size, so it needs no turn.
        let turn = if call.has_written.get() { None } else { Some(take_turn(call, size).await?) };
        elsewhere(move || Self::of(encoding.encode(&response), turn)).await
    }

    /// How many bytes are left.
    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Sets `flag` if the response gets [spoiled](Spoiled). A stream must end then.
    pub(super) fn reporting_to(self, flag: &Arc<AtomicBool>) -> Self {
        Self { is_spoiled: Some(Arc::clone(flag)), ..self }
    }

    /// Whether the response is encoded only as it is sent. Until then it takes little memory.
    pub(super) fn has_parts(&self) -> bool {
        self.parts.is_some()
    }

    /// The most memory that a response without a turn takes while it is sent. Beyond two pieces, its
    /// parts are shared with other streams.
    pub(super) fn held_bytes(&self) -> usize {
        if self.has_parts() { self.length.min(2 * self.piece_bytes) } else { self.length }
    }

    pub(super) fn has_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// The same response with `before` and `after` around it.
    pub(super) fn between(mut self, before: &[u8], after: &'static [u8]) -> Self {
        let turn = self.turn.take();
        if self.is_at_hand(self.piece_bytes) {
            return Self::of([before, &self.read_whole(), after].concat().into(), turn);
        }
        let length = self.length + after.len();
        let piece_bytes = self.piece_bytes;
        let parts = Followed(self, after);
        Self { piece_bytes, turn, ..Self::of_parts(Bytes::copy_from_slice(before), parts, length) }
    }

    /// Whether the response has at most this many bytes, and needs no file.
    pub(super) fn is_at_hand(&self, bytes: usize) -> bool {
        self.length <= bytes && self.values_on_disk(self.length).is_none()
    }

    /// The next piece, if any is left.
    pub(super) async fn piece(&mut self) -> Option<Bytes> {
        let _loan = value_reads::load(self.values_on_disk(self.piece_bytes)).await;
        self.read_piece()
    }

    pub(super) fn pieces(self) -> impl Stream<Item = Bytes> {
        stream::unfold(self, async |mut rest| Some((rest.piece().await?, rest)))
    }

    /// All bytes, for a transport that cannot send pieces.
    pub(super) async fn whole(self) -> Bytes {
        let _loan = value_reads::load(self.values_on_disk(self.length)).await;
        self.read_whole()
    }

    /// The large values that must be read from disk for the next `bytes`.
    fn values_on_disk(&self, bytes: usize) -> Option<LargeValues> {
        let lacking = bytes.min(self.length).saturating_sub(self.encoded.len());
        self.parts.as_ref().filter(|_| lacking > 0)?.values_on_disk(lacking)
    }

    /// Like [`whole`](Self::whole), for a response that is [at hand](Self::is_at_hand).
    pub(super) fn read_whole(mut self) -> Bytes {
        if self.encoded.len() == self.length {
            return std::mem::take(&mut self.encoded);
        }
        let mut whole = BytesMut::with_capacity(self.length);
        while let Some(piece) = self.read_piece() {
            whole.extend_from_slice(&piece);
        }
        whole.freeze()
    }

    /// Adds parts to `encoded` until it has the size of a piece. A long part that exists already is
    /// not copied: it replaces `encoded`, and the bytes before it are returned.
    fn fill(&mut self) -> Option<Bytes> {
        let parts = self.parts.as_mut()?;
        let mut piece = BytesMut::with_capacity(self.length.min(self.piece_bytes + (8 << 10)));
        piece.extend_from_slice(&self.encoded);
        while piece.len() < self.piece_bytes.min(self.length) {
            match parts.next_part(&mut piece) {
                Ok(Some(part)) if part.len() >= self.piece_bytes => {
                    self.encoded = part;
                    return Some(piece.freeze()).filter(|piece| !piece.is_empty());
                }
                Ok(Some(part)) => piece.extend_from_slice(&part),
                Ok(None) => {}
                Err(Lost) => {
                    self.is_spoiled.iter().for_each(|flag| flag.store(true, Ordering::Relaxed));
                    *parts = Box::new(Spoiled(self.length - piece.len()));
                }
            }
        }
        assert!(piece.len() <= self.length, "a response is longer than it was measured");
        self.encoded = piece.freeze();
        None
    }

    fn read_piece(&mut self) -> Option<Bytes> {
        if self.encoded.len() < self.piece_bytes.min(self.length)
            && let Some(piece) = self.fill()
        {
            self.length -= piece.len();
            return Some(piece);
        }
        // The last part may make a piece a little too long. That excess is not worth a separate
        // piece.
        let is_last = self.encoded.len() < 2 * self.piece_bytes;
        let piece =
            self.encoded.split_to(if is_last { self.encoded.len() } else { self.piece_bytes });
        self.length -= piece.len();
        self.is_split |= !self.encoded.is_empty();
        // A slice would keep the whole of a large message in memory after its turn has ended.
        let piece =
            if self.length == 0 && self.is_split { Bytes::copy_from_slice(&piece) } else { piece };
        Some(piece).filter(|piece| !piece.is_empty())
    }
}

async fn take_turn(call: &Call, bytes: usize) -> Result<Turn, Error> {
    Ok(call.client.take(&call.gateway().budgets.responses, bytes).await?)
}

/// Runs work on another thread, because it would hold up this thread's other clients.
async fn elsewhere<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tasks::spawn_blocking(work).await.map_err(|_| Error::STOPPED)
}

impl From<Bytes> for Outgoing {
    fn from(encoded: Bytes) -> Self {
        Self::of(encoded, None)
    }
}

#[cfg(test)]
mod tests;
