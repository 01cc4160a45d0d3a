//! The stored form of a shared history: a head and numbered chunks, in checkpoints and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::EventKind;
use serde::{Deserialize, Serialize};

use super::evicted_deletes::Forgotten;
use super::retention::{Rule, Weight, second_of};
use super::timestamps::Stamp;
use super::{Chunk, History, KeyChange};
use crate::kv::Mismatch;
use crate::kv::digest;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::record::{self, HistoryHead, KeyRecord, RawBytes, RecordError};
use crate::kv::value::Value;
use crate::kv::value::encoding::{Decoded, Form, Loader};

/// The stored form of a change: revision, delete flag, ended lease, key and replaced item. Three
/// optional fields follow: its second (with a retention), its stamp's position, and the stamp (at
/// its first use in the chunk). An optional field is also stored if a later one is.
#[derive(Serialize, Deserialize)]
struct ChangeRecord<K, V, Name>(
    u64,
    bool,
    u64,
    K,
    Option<KeyRecord<V>>,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>,
    #[serde(default = "Option::default", skip_serializing_if = "Option::is_none")]
    Option<(u64, Name)>,
);

/// The part of a history's head that exists only with a retention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct RetainedHead {
    pub(in crate::kv) rule: Rule,
    compacted: Option<u64>,
    forgotten: Forgotten,
}

/// A chunk, with the data that is needed to encode its record.
#[derive(Debug)]
pub(in crate::kv) struct StoredChunk {
    chunk: Arc<Chunk>,
    /// A change's time is stored only if it is after this second.
    since: u32,
}

impl StoredChunk {
    /// Encodes the chunk. The record borrows keys and values, because sharing them would allocate.
    pub(in crate::kv) fn encode(&self, form: Form) -> Bytes {
        let mut stamps = self.chunk.stamps.iter().enumerate().peekable();
        let changes = self.chunk.changes.iter().map(|change| {
            let KeyChange { revision, kind, second, stamp, ended, key, before, .. } = change;
            let before = before.as_ref().map(|item| item.to_stored(change.form(form), true));
            let second = if *second > self.since { (*second).into() } else { 0 };
            let second = (second != 0 || stamp.is_some()).then_some(second);
            let new = stamps.next_if(|(place, _)| Some(*place) == stamp.map(usize::from));
            let new = new.map(|(_, stamp)| (stamp.unix_ms, &*stamp.by));
            let is_gone = *kind == EventKind::Delete;
            let ended = LeaseId::or_zero(*ended);
            ChangeRecord(*revision, is_gone, ended, RawBytes(key), before, second, *stamp, new)
        });
        // The chunk's own total is not checked yet, and a flipped bit there would exhaust the memory.
        let weight: Weight = self.chunk.changes.iter().map(KeyChange::weight).sum();
        let bytes = if form == Form::Placed { weight.memory } else { weight.bytes };
        record::encode_with_room(&changes.collect::<Vec<_>>(), usize::try_from(bytes).unwrap_or(0))
    }

    /// The replaced values whose bytes or places are stored.
    pub(in crate::kv) fn values(&self) -> impl Iterator<Item = &Value> {
        self.chunk.values()
    }

    /// The other replaced values.
    pub(in crate::kv) fn prefixes(&self) -> impl Iterator<Item = &Value> {
        self.chunk.changes.iter().filter_map(KeyChange::prefix)
    }

    /// Checks the changes, and their items as [`Item::verify`] does.
    pub(in crate::kv) fn verify(&self, form: Option<Form>) -> Result<(), Mismatch> {
        self.chunk.verify(form)
    }
}

impl Chunk {
    fn values(&self) -> impl Iterator<Item = &Value> {
        self.changes.iter().filter_map(KeyChange::own_value)
    }
}

impl History {
    /// How a checkpoint stores large values. Only with a retention are they in files. Stored data
    /// needs both forms: in a checkpoint without a retention, the records contain the values.
    pub(in crate::kv) fn checkpoint_form(&self) -> Form {
        if self.retention().is_some() { Form::Placed } else { Form::Whole }
    }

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
        let retained = self.rule.map(|rule| RetainedHead {
            rule,
            compacted: self.compacted,
            forgotten: self.forgotten.clone(),
        });
        let timeline = self.timeline.as_deref().cloned();
        let timeline = (timeline.is_some() || self.stores_prefixes).then_some(timeline);
        HistoryHead {
            is_shared: true,
            bound: self.bound,
            first,
            chunks: end - first,
            complete_after: self.complete_after,
            begun_after: self.begun_after,
            retained: (retained.is_some() || timeline.is_some()).then_some(retained),
            timeline,
            stores_prefixes: self.stores_prefixes,
        }
    }

    /// A hash of the metadata, for comparing shared histories across nodes. It is 0 for a local
    /// history.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        if self.is_shared { digest::history(&self.head(), self.bytes()) } else { 0 }
    }

    /// A hash of the metadata and all changes, in linear time. Nodes of different versions compare
    /// it, so it must never change.
    pub(in crate::kv) fn contents_hash(&self) -> u64 {
        self.from(self.oldest()).fold(self.fingerprint(), |earlier, change| {
            let is_gone = u64::from(change.kind == EventKind::Delete);
            let before = change.before().map_or(0, |item| item.hash);
            let ended = LeaseId::or_zero(change.ended);
            digest::change(earlier, change.key(), [change.revision, is_gone, ended, before])
        })
    }

    /// The chunk with this number, if it is retained.
    pub(in crate::kv) fn chunk(&self, number: u64) -> Option<StoredChunk> {
        let (first, end) = self.chunk_numbers();
        let place = usize::try_from(number.checked_sub(first)?).ok()?;
        let chunk = self.chunks.get(self.evicted + place).filter(|_| number < end).cloned()?;
        Some(StoredChunk { chunk, since: self.rule.map_or(u32::MAX, |rule| rule.since) })
    }

    /// See [`StoredChunk::values`].
    pub(in crate::kv) fn values(&self) -> impl Iterator<Item = &Value> {
        self.chunks.range(self.evicted..).flat_map(|chunk| chunk.values())
    }

    /// See [`StoredChunk::prefixes`].
    pub(in crate::kv) fn prefixes(&self) -> impl Iterator<Item = &Value> {
        let changes = self.chunks.range(self.evicted..).flat_map(|chunk| &chunk.changes);
        changes.filter_map(KeyChange::prefix)
    }

    /// Ends a load: each prefix gets the bytes of the version at the end of its key's run of appends.
    pub(in crate::kv) fn link_prefixes(&self, keys: &KeyMap<Item>) {
        let mut runs = BTreeMap::<&[u8], Vec<&Value>>::new();
        let mut are_all_linked = true;
        let mut link = |next: Option<&Item>, run: &[&Value]| {
            are_all_linked &= next.is_some_and(|item| item.value.adopt_prefixes(run));
        };
        for change in self.chunks.iter().flat_map(|chunk| &chunk.changes) {
            if let Some(prefix) = change.prefix() {
                runs.entry(change.key()).or_default().push(prefix);
            } else if let Some(run) = runs.remove(change.key()) {
                link(change.before(), &run);
            }
        }
        for (key, run) in runs {
            link(keys.get(key), &run);
        }
        if !are_all_linked {
            self.review_losses();
        }
    }

    /// The estimated size of the records of the chunks from `number` on, in a checkpoint.
    pub(in crate::kv) fn bytes_from(&self, number: u64) -> u64 {
        let (first, end) = self.chunk_numbers();
        let changed = (number.max(first)..end).filter_map(|number| self.chunk(number));
        let weights = changed.map(|stored| stored.chunk.weight);
        weights.map(|weight| if self.rule.is_some() { weight.memory } else { weight.bytes }).sum()
    }

    /// Starts loading a stored history. Its chunks must then be inserted in order.
    pub(in crate::kv) fn of_head(head: &HistoryHead, clock_ms: u64) -> Self {
        let HistoryHead { is_shared, bound, first, complete_after, begun_after, .. } = *head;
        let retained = head.retained.iter().flatten().next();
        let unknown = || Forgotten::after(complete_after);
        Self {
            bound,
            is_shared,
            // Only a damaged head has a higher number, and those of its chunks must not overflow.
            first: first.min(u64::MAX - (1 << 48)),
            complete_after,
            here_after: complete_after,
            begun_after,
            second: second_of(clock_ms),
            timeline: head.timeline.clone().flatten().map(Arc::new),
            stores_prefixes: head.stores_prefixes,
            rule: retained.map(|retained| retained.rule),
            compacted: retained.and_then(|retained| retained.compacted),
            forgotten: retained.map_or_else(unknown, |retained| retained.forgotten.clone()),
            ..Self::default()
        }
    }

    /// Loads the next chunk from its stored record. After an error, the history is unchanged.
    pub(in crate::kv) fn insert(
        &mut self,
        number: u64,
        record: &[u8],
        loader: &mut Loader,
    ) -> Result<(), RecordError> {
        if number != self.chunk_numbers().1 {
            return Err(RecordError(format!("chunk {number} of the history is out of order")));
        }
        let since = self.rule.map_or(self.second, |rule| rule.since);
        let (changes, stamps) = decode(record, loader)?;
        let mut chunk = Chunk { changes: Vec::with_capacity(changes.len()), ..Chunk::default() };
        stamps.into_iter().for_each(|stamp| chunk.add_stamp(stamp));
        for mut change in changes {
            change.second = change.second.max(since);
            if self.is_of_large_removal(&change) {
                self.large_weight += change.weight();
            }
            if change.own_value().is_some_and(Value::is_lost) {
                self.findings.lost.fetch_max(change.revision, Ordering::Relaxed);
            }
            chunk.push(change, self.chunks.len(), &mut self.index, self.bound);
        }
        self.weight += chunk.weight;
        self.chunks.push_back(Arc::new(chunk));
        Ok(())
    }
}

/// The changes and the stamps in a chunk's record.
pub(in crate::kv) fn decode(
    record: &[u8],
    loader: &mut Loader,
) -> Result<(Vec<KeyChange>, Vec<Stamp>), RecordError> {
    let records = record::decode::<Vec<ChangeRecord<&[u8], Decoded<'_>, &str>>>(record)?;
    let mut changes = Vec::with_capacity(records.len());
    let mut stamps = Vec::new();
    for ChangeRecord(revision, is_gone, ended, key, before, second, stamp, new) in records {
        stamps.extend(new.map(|(unix_ms, by)| Stamp { unix_ms, by: by.into() }));
        let is_append = before.as_ref().is_some_and(|before| before.value.is_prefix());
        let before =
            before.map(|before| Item::of_stored(key, &before, loader, true)).transpose()?;
        let kind = if is_gone { EventKind::Delete } else { EventKind::Put };
        let second = u32::try_from(second.unwrap_or(0)).unwrap_or(u32::MAX);
        let change = KeyChange::new(revision, kind, SmallBytes::copied(key), before);
        changes.push(KeyChange { second, stamp, is_append, ended: LeaseId::new(ended), ..change });
    }
    Ok((changes, stamps))
}
