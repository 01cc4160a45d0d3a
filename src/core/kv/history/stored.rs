//! The stored form of a shared history: a head and numbered chunks, in checkpoints and snapshots.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Chunk, History, KeyChange};
use crate::kv::digest;
use crate::kv::item::Item;
use crate::kv::keyed::small_bytes::SmallBytes;
use crate::kv::record::{self, HistoryHead, KeyRecord, RawBytes, RecordError};
use crate::wire::client::EventKind;

/// The stored form of a change: its revision, whether it is a delete, the lease that ended, the
/// key, and the replaced item.
#[derive(Serialize, Deserialize)]
struct ChangeRecord<B>(u64, bool, u64, B, Option<KeyRecord<B>>);

impl KeyChange {
    /// The stored form borrows the key and the value, because sharing either would allocate.
    fn to_stored(&self) -> ChangeRecord<RawBytes<'_>> {
        let Self { revision, kind, ended, key, before, .. } = self;
        let before = before.as_ref().map(Item::to_stored);
        ChangeRecord(*revision, *kind == EventKind::Delete, *ended, RawBytes(key), before)
    }
}

impl Chunk {
    /// Encodes the chunk for a checkpoint or snapshot.
    pub(in crate::kv) fn encode(&self) -> Bytes {
        let changes: Vec<_> = self.changes.iter().map(KeyChange::to_stored).collect();
        record::encode_with_room(&changes, usize::try_from(self.bytes).unwrap_or(0))
    }
}

impl History {
    /// The numbers `[first, end)` of the chunks that belong in a checkpoint.
    pub(in crate::kv) fn chunk_numbers(&self) -> (u64, u64) {
        if !self.is_shared {
            return (0, 0);
        }
        (self.first, self.first + (self.chunks.len() - self.evicted) as u64)
    }

    pub(in crate::kv) fn head(&self) -> HistoryHead {
        if !self.is_shared {
            return HistoryHead::default();
        }
        let (first, end) = self.chunk_numbers();
        HistoryHead {
            is_shared: true,
            bound: self.bound,
            first,
            chunks: end - first,
            complete_after: self.complete_after,
            begun_after: self.begun_after,
        }
    }

    /// A hash of the metadata, for comparing shared histories across nodes. It is 0 for a local
    /// history.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        if self.is_shared { digest::history(&self.head(), self.bytes) } else { 0 }
    }

    /// The chunk with this number, if it is retained.
    pub(in crate::kv) fn chunk(&self, number: u64) -> Option<&Arc<Chunk>> {
        let (first, end) = self.chunk_numbers();
        let place = usize::try_from(number.checked_sub(first)?).ok()?;
        (number < end).then(|| self.chunks.get(self.evicted + place))?
    }

    /// The estimated size of the chunks from `number` on, in bytes.
    pub(in crate::kv) fn bytes_from(&self, number: u64) -> u64 {
        let (first, end) = self.chunk_numbers();
        let changed = (number.max(first)..end).filter_map(|number| self.chunk(number));
        changed.map(|chunk| chunk.bytes).sum()
    }

    /// Starts loading a stored history. Its chunks must then be inserted in order.
    pub(in crate::kv) fn of_head(head: &HistoryHead) -> Self {
        let HistoryHead { is_shared, bound, first, complete_after, begun_after, .. } = *head;
        let here_after = complete_after;
        Self { bound, is_shared, first, complete_after, here_after, begun_after, ..Self::default() }
    }

    /// Loads the next chunk from its stored record.
    pub(in crate::kv) fn insert(&mut self, number: u64, record: &[u8]) -> Result<(), RecordError> {
        if number != self.chunk_numbers().1 {
            return Err(RecordError(format!("chunk {number} of the history is out of order")));
        }
        let mut chunk = Chunk::default();
        for change in record::decode::<Vec<ChangeRecord<&[u8]>>>(record)? {
            let ChangeRecord(revision, is_gone, ended, key, before) = change;
            let kind = if is_gone { EventKind::Delete } else { EventKind::Put };
            let before = before.map(|before| Item::of_stored(key, &before));
            let change = KeyChange {
                revision,
                kind,
                ended,
                key: SmallBytes::copied(key),
                before,
                now: None,
            };
            chunk.push(change, self.chunks.len(), &mut self.index);
        }
        self.bytes += chunk.bytes;
        self.chunks.push_back(Arc::new(chunk));
        Ok(())
    }
}
