//! The oracle's model of watch events: each changed key's old and new entry, for every revision.
//! Changes are found by comparing the data before and after a write.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{Event, EventKind, KeyValue, OpResult, Watch, Watched};
use quorate_state::kv::WriteOp;

use super::Oracle;

/// One write's change to one key.
#[derive(Clone, Debug)]
pub struct Change {
    /// The write's revision.
    pub revision: u64,
    key: Bytes,
    before: Option<KeyValue>,
    now: Option<KeyValue>,
    /// The lease whose end deleted the key; 0 for none.
    ended: u64,
    /// Whether the history stores the old value as a prefix of the new one.
    is_append: bool,
    /// The cluster's clock when the write's entry began.
    pub(super) clock_ms: u64,
}

impl Change {
    fn kind(&self) -> EventKind {
        if self.now.is_some() { EventKind::Put } else { EventKind::Delete }
    }

    /// The event that a watch receives for this change.
    #[must_use]
    pub fn event(&self, return_previous: bool) -> Event {
        let gone = KeyValue {
            key: self.key.clone(),
            value: Bytes::new(),
            create_revision: 0,
            mod_revision: self.revision,
            version: 0,
            lease: self.ended,
        };
        Event {
            kind: self.kind(),
            entry: self.now.clone().unwrap_or(gone),
            previous: return_previous.then(|| self.before.clone()),
        }
    }

    /// The approximate size of this change in the history.
    pub(super) fn bytes(&self) -> u64 {
        if self.is_append {
            return self.memory();
        }
        let before = self.before.as_ref().map_or(0, |before| before.value.len());
        (self.key.len() + before + 160) as u64
    }

    /// The approximate memory of this change, once a value over 256 bytes is in a file.
    pub(super) fn memory(&self) -> u64 {
        let before = self.before.as_ref().map_or(0, |before| before.value.len());
        let before = if before > 256 { 96 } else { before };
        (self.key.len() + before + 160 + if self.is_removal() { 96 } else { 0 }) as u64
    }

    pub(super) fn is_removal(&self) -> bool {
        self.now.is_none()
    }

    /// Applies the change to `data`.
    pub(super) fn make(&self, data: &mut BTreeMap<Bytes, KeyValue>) {
        match &self.now {
            Some(now) => data.insert(self.key.clone(), now.clone()),
            None => data.remove(&self.key),
        };
    }

    fn is_wanted(&self, watch: &Watch) -> bool {
        let has_key = match &watch.keys {
            Watched::Key(key) => self.key == *key,
            Watched::Prefix(prefix) => self.key.starts_with(prefix),
            Watched::Range { start, end } => {
                self.key >= *start && (end.is_empty() || self.key < *end)
            }
        };
        has_key && (watch.filters.is_empty() || watch.filters.contains(&self.kind()))
    }
}

impl Oracle {
    /// The events that a watch must receive after a revision, ordered by revision and then by key.
    pub fn to_tell<'a>(
        &'a self,
        watch: &'a Watch,
        behind: u64,
    ) -> impl Iterator<Item = &'a Change> {
        let from = self.changes.partition_point(|change| change.revision <= behind);
        let changes = self.changes.get(from..).unwrap_or_default();
        changes.iter().filter(|change| change.is_wanted(watch))
    }

    /// Executes a write, and notes what it changes.
    pub(super) fn operate_and_note(
        &mut self,
        op: WriteOp,
        value_bytes: u64,
        index: u64,
    ) -> OpResult {
        if matches!(op, WriteOp::RevokeLease { .. }) {
            return self.operate(op, value_bytes, index);
        }
        let only = op.key().cloned();
        self.noting(only.as_ref(), |oracle| oracle.operate_within_quotas(op, value_bytes, index))
    }

    /// Notes what `write` changes: `only` that key, or any.
    pub(super) fn noting(
        &mut self,
        only: Option<&Bytes>,
        write: impl FnOnce(&mut Self) -> OpResult,
    ) -> OpResult {
        self.extended.clear();
        let before = self.part(only);
        let result = write(self);
        self.end_emptied(result.is_ok());
        let now = self.part(only);
        let mut keys: Vec<&Bytes> = before.keys().chain(now.keys()).collect();
        keys.sort();
        keys.dedup();
        for key in keys.into_iter().filter(|key| before.get(*key) != now.get(*key)) {
            self.note(key.clone(), before.get(key).cloned(), now.get(key).cloned(), 0);
        }
        result
    }

    /// Records the newest revision's change to a key. `ended` is the lease whose end deleted it.
    pub(super) fn note(
        &mut self,
        key: Bytes,
        before: Option<KeyValue>,
        now: Option<KeyValue>,
        ended: u64,
    ) {
        let revision = self.writes + 1;
        // Each step raises the version, so this shows whether all steps have kept the bytes.
        let extensions = self.extended.iter().filter(|it| **it == key).count() as u64;
        let is_append = self.stores_prefixes
            && before.as_ref().zip(now.as_ref()).is_some_and(|(before, now)| {
                before.create_revision == now.create_revision
                    && before.version + extensions == now.version
            });
        self.changes.push(Change { revision, key, before, now, ended, is_append, clock_ms: 0 });
    }

    /// A copy of one key's entry, or of all data if no key is given.
    fn part(&self, only: Option<&Bytes>) -> BTreeMap<Bytes, KeyValue> {
        match only {
            Some(key) => self.data.get_key_value(key).map(|(k, v)| (k.clone(), v.clone())),
            None => return self.data.clone(),
        }
        .into_iter()
        .collect()
    }
}
