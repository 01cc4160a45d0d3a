//! Turns responses into bytes. A range has no pages here, so it may be the whole store: its entries
//! share their values with the state, and are encoded a piece at a time, as the client reads them.
//! What a large response holds in memory counts towards its connection's share until it is sent.

use std::vec::IntoIter;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use quorate_actors::budget::Turn;
use quorate_actors::runtime::tasks;
use quorate_etcd::messages::{KeyValue, RangeResponse};
use quorate_etcd::{Error, json};
use serde::Serialize;

use super::{Call, Encoding};

/// The size of a piece. Responses up to this size are not counted.
pub(super) const PIECE_BYTES: usize = 128 << 10;
/// More entries than this are measured on another thread.
const MANY_ENTRIES: usize = 4_096;
/// The number of the field `kvs` of [`RangeResponse`].
const ENTRIES_FIELD: u32 = 2;

/// An encoded response. Iterating gives its pieces.
pub(super) struct Outgoing {
    /// The bytes that are not handed out yet, including those of `entries`.
    length: usize,
    encoded: Bytes,
    entries: Option<Box<Entries>>,
    /// Whether a piece was only a part of `encoded`.
    is_split: bool,
    turn: Option<Turn>,
}

/// What is left to encode of a range.
struct Entries {
    encoding: Encoding,
    entries: IntoIter<KeyValue>,
    /// What follows the entries.
    tail: Bytes,
}

impl Outgoing {
    fn of(encoded: Bytes, turn: Option<Turn>) -> Self {
        Self { length: encoded.len(), encoded, entries: None, is_split: false, turn }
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
        // A refusal would say that nothing was done. The store limits what a write returns.
        let turn = if call.has_written.get() { None } else { Some(take_turn(call, size).await?) };
        elsewhere(move || Self::of(encoding.encode(&response), turn)).await
    }

    /// Prepares a range, to be encoded in pieces if it is large.
    pub(super) async fn range(
        call: &Call,
        encoding: Encoding,
        range: RangeResponse,
    ) -> Result<Self, Error> {
        let is_few = range.kvs.len() <= MANY_ENTRIES;
        if is_few && range.encoded_len() <= PIECE_BYTES {
            return Ok(Self::of(encoding.encode(&range), None));
        }
        let (held, outgoing) = if is_few && encoding == Encoding::Protobuf {
            Self::in_pieces(encoding, range)
        } else {
            elsewhere(move || Self::in_pieces(encoding, range)).await?
        };
        Ok(Self { turn: Some(take_turn(call, held).await?), ..outgoing })
    }

    /// Also returns the memory that the response holds, apart from the values.
    fn in_pieces(encoding: Encoding, range: RangeResponse) -> (usize, Self) {
        let RangeResponse { header, kvs, more, count } = range;
        let head = encoding.encode(&RangeResponse { header, ..RangeResponse::default() });
        let tail = encoding.encode(&RangeResponse { more, count, ..RangeResponse::default() });
        // Concatenated messages of protocol buffers are read as one.
        let (head, tail) =
            if encoding == Encoding::Json { around_list(&head, &tail) } else { (head, tail) };
        let entries: usize = match encoding {
            Encoding::Json => {
                kvs.iter().map(|entry| json::encode(entry).len() + 1).sum::<usize>() - 1
            }
            Encoding::Protobuf => {
                prost::encoding::message::encoded_len_repeated(ENTRIES_FIELD, &kvs)
            }
        };
        let keys: usize = kvs.iter().map(|entry| size_of::<KeyValue>() + entry.key.len()).sum();
        let length = head.len() + entries + tail.len();
        let entries = Some(Box::new(Entries { encoding, entries: kvs.into_iter(), tail }));
        (keys + 2 * PIECE_BYTES, Self { length, entries, ..Self::from(head) })
    }

    /// How many bytes are left.
    pub(super) fn length(&self) -> usize {
        self.length
    }

    pub(super) fn has_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// All bytes, for a transport that cannot send pieces.
    pub(super) fn whole(mut self) -> Bytes {
        if self.entries.is_none() {
            return std::mem::take(&mut self.encoded);
        }
        self.collect::<Vec<_>>().concat().into()
    }
}

impl Iterator for Outgoing {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.encoded.len() < PIECE_BYTES
            && let Some(entries) = &mut self.entries
        {
            self.encoded = entries.encode_after(&self.encoded, self.length);
            self.entries.take_if(|entries| entries.entries.len() == 0);
        }
        // The last entry of a piece may overshoot by a little, which is not worth a piece.
        let length =
            if self.encoded.len() < 2 * PIECE_BYTES { self.encoded.len() } else { PIECE_BYTES };
        let piece = self.encoded.split_to(length);
        self.length -= length;
        self.is_split |= !self.encoded.is_empty();
        // A slice would keep the whole of a large message in memory after its turn has ended.
        let piece =
            if self.length == 0 && self.is_split { Bytes::copy_from_slice(&piece) } else { piece };
        Some(piece).filter(|piece| !piece.is_empty())
    }
}

impl Entries {
    /// Appends entries to `start` until that is a piece. At most `left` bytes remain in all.
    fn encode_after(&mut self, start: &[u8], left: usize) -> Bytes {
        let mut piece = BytesMut::with_capacity(left.min(PIECE_BYTES + (8 << 10)));
        piece.extend_from_slice(start);
        while piece.len() < PIECE_BYTES
            && let Some(entry) = self.entries.next()
        {
            if self.encoding == Encoding::Protobuf {
                prost::encoding::message::encode(ENTRIES_FIELD, &entry, &mut piece);
            } else {
                piece.extend_from_slice(&json::encode(&entry));
                piece.put_bytes(b',', usize::from(self.entries.len() > 0));
            }
        }
        if self.entries.len() == 0 {
            piece.extend_from_slice(&self.tail);
        }
        piece.freeze()
    }
}

/// The JSON before and after the entries, from an object with the fields before and one with those
/// after. A range that has entries has a header and a count, so neither is empty.
fn around_list(head: &[u8], tail: &[u8]) -> (Bytes, Bytes) {
    let head = [&head[..head.len() - 1], br#","kvs":["#].concat();
    (head.into(), [b"],", &tail[1..]].concat().into())
}

async fn take_turn(call: &Call, bytes: usize) -> Result<Turn, Error> {
    Ok(call.client.take(&call.gateway().budgets.responses, bytes).await?)
}

/// Runs work that would hold up the thread's other clients.
pub(super) async fn elsewhere<T: Send + 'static>(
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
mod tests {
    use quorate_etcd::messages::ResponseHeader;

    use super::*;

    #[test]
    fn the_pieces_of_a_range_are_short_and_add_up_to_the_whole() {
        for (count, value_bytes) in [(1, 1), (1, 1 << 20), (3, 100_000), (5_000, 40), (300, 1_024)]
        {
            let value = Bytes::from(vec![7; value_bytes]);
            let entry = |number: i64| KeyValue {
                key: number.to_string().into(),
                value: value.clone(),
                version: number,
                ..KeyValue::default()
            };
            let kvs = (0..count).map(entry).collect();
            let header = Some(ResponseHeader::at(9));
            let range = RangeResponse { header, kvs, more: count > 3, count };
            for encoding in [Encoding::Json, Encoding::Protobuf] {
                let whole = encoding.encode(&range);
                let (_, outgoing) = Outgoing::in_pieces(encoding, range.clone());
                assert_eq!(outgoing.length(), whole.len());
                let pieces: Vec<Bytes> = outgoing.collect();
                assert!(pieces.iter().all(|piece| piece.len() < 2 * PIECE_BYTES));
                assert!(pieces.concat() == whole, "{count} of {value_bytes} as {encoding:?}");
            }
        }
    }
}
