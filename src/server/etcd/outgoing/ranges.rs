//! Encodes a range, and reads each large value only when its entry is next.

use std::vec::IntoIter;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use quorate_actors::runtime::value_reads;
use quorate_etcd::messages::{KeyValue, RangeResponse};
use quorate_etcd::{Error, json};
use quorate_state::kv::{LargeValues, Lost, Value};

use super::{MANY, Outgoing, PIECE_BYTES, Parts, elsewhere, sizes, take_turn};
use crate::etcd::{Call, Encoding};

/// The number of the field `kvs` of [`RangeResponse`].
const ENTRIES_FIELD: u32 = 2;

/// A range whose entries lack some values; see [`Found`](quorate_state::kv::Found).
pub(in crate::etcd) struct Listed {
    pub(in crate::etcd) range: RangeResponse,
    pub(in crate::etcd) values: Vec<(usize, Value)>,
}

impl Listed {
    /// Reads all values.
    pub(in crate::etcd) async fn whole(mut self) -> Result<RangeResponse, Error> {
        let on_disk = LargeValues::on_disk(self.values.iter().map(|(_, value)| value));
        let _loan = value_reads::load(on_disk).await;
        for (position, value) in self.values {
            self.range.kvs[position].value = value.read().map_err(|Lost| Error::UNREADABLE)?;
        }
        Ok(self.range)
    }
}

/// What is left to encode of a range.
struct Entries {
    encoding: Encoding,
    entries: IntoIter<KeyValue>,
    /// The position of the next entry.
    position: usize,
    values: IntoIter<(usize, Value)>,
    /// What follows the entries.
    tail: Bytes,
}

impl Outgoing {
    /// Prepares a range, to be encoded in pieces if it is large.
    pub(in crate::etcd) async fn range(
        call: &Call,
        encoding: Encoding,
        listed: Listed,
    ) -> Result<Self, Error> {
        let is_few = listed.range.kvs.len() <= MANY;
        let values = || listed.values.iter().map(|(_, value)| value.len()).sum::<usize>();
        if is_few && listed.range.encoded_len() + values() <= PIECE_BYTES {
            return Ok(Self::of(encoding.encode(&listed.whole().await?), None));
        }
        let (held, outgoing) = if is_few && encoding == Encoding::Protobuf {
            Self::of_range(encoding, listed)
        } else {
            elsewhere(move || Self::of_range(encoding, listed)).await?
        };
        let turn = take_turn(call, held).await?;
        call.client.uncharge_list();
        Ok(Self { turn: Some(turn), ..outgoing })
    }

    /// Builds a range's response. Also returns the memory that the response holds.
    pub(super) fn of_range(encoding: Encoding, Listed { range, values }: Listed) -> (usize, Self) {
        let RangeResponse { header, kvs, more, count } = range;
        let head = encoding.encode(&RangeResponse { header, ..RangeResponse::default() });
        let tail = encoding.encode(&RangeResponse { more, count, ..RangeResponse::default() });
        // Concatenated messages of protocol buffers are read as one.
        let (head, tail) =
            if encoding == Encoding::Json { around_list(&head, &tail) } else { (head, tail) };
        let mut later = values.iter().peekable();
        let mut length = tail.len() + if encoding == Encoding::Json { kvs.len() - 1 } else { 0 };
        let mut longest = 0;
        for (position, entry) in kvs.iter().enumerate() {
            let value =
                later.next_if(|(at, _)| *at == position).map_or(0, |(_, value)| value.len());
            let size = sizes::entry(encoding, entry, value);
            length += size;
            longest = longest.max(size);
        }
        assert!(later.next().is_none(), "a value of a range has no entry");
        let keys: usize = kvs.iter().map(|entry| size_of::<KeyValue>() + entry.key.len()).sum();
        // The response keeps these values in memory even if their keys are overwritten.
        let present: usize = kvs.iter().map(|entry| entry.value.len()).sum();
        let held = keys + present + size_of_val(&values[..]) + longest + 2 * PIECE_BYTES;
        let entries = kvs.into_iter();
        let parts = Entries { encoding, entries, position: 0, values: values.into_iter(), tail };
        (held, Self::of_parts(head, parts, length))
    }
}

impl Parts for Entries {
    fn next_part(&mut self, piece: &mut BytesMut) -> Result<Option<Bytes>, Lost> {
        let mut entry = self.entries.next().expect("an entry is left");
        if self.values.as_slice().first().is_some_and(|(at, _)| *at == self.position)
            && let Some((_, value)) = self.values.next()
        {
            entry.value = value.read()?;
        }
        self.position += 1;
        let is_last = self.entries.len() == 0;
        if self.encoding == Encoding::Protobuf {
            piece.reserve(entry.encoded_len() + self.tail.len() + size_of::<u64>());
            prost::encoding::message::encode(ENTRIES_FIELD, &entry, piece);
        } else {
            piece.extend_from_slice(&json::encode(&entry));
            piece.put_bytes(b',', usize::from(!is_last));
        }
        Ok(is_last.then(|| self.tail.clone()))
    }

    fn values_on_disk(&self, bytes: usize) -> Option<LargeValues> {
        let values = self.values.as_slice();
        let mut needed = 0;
        let mut before = 0;
        for (position, entry) in (self.position..).zip(self.entries.as_slice()) {
            let Some((at, value)) = values.get(needed).filter(|_| before <= bytes) else { break };
            let is_apart = *at == position;
            needed += usize::from(is_apart);
            before += entry.key.len() + if is_apart { value.len() } else { entry.value.len() };
        }
        LargeValues::on_disk(values[..needed].iter().map(|(_, value)| value))
    }
}

/// The JSON before and after the entries. `head` is an object with the fields that precede them,
/// and `tail` one with the fields that follow. A range that has entries has a header and a count,
/// so neither object is empty.
fn around_list(head: &[u8], tail: &[u8]) -> (Bytes, Bytes) {
    let head = [&head[..head.len() - 1], br#","kvs":["#].concat();
    (head.into(), [b"],", &tail[1..]].concat().into())
}
