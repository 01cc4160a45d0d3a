//! The changed keys of every revision, and which of these changes each watch must still receive.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_protocol::wire::client::KeyRange;
use quorate_state::kv::WriteOp;

use super::Checked;

/// A connection and its id for a watch.
pub(super) type Name = (u64, u64);

type Keys = BTreeSet<Bytes>;

#[derive(Debug)]
struct Watch {
    /// All keys have the same length, so a whole key as the prefix matches only that key.
    prefix: Bytes,
    /// The lowest revision that was not delivered.
    next: u64,
    /// The evicted revision at which it began. The node must rebuild that one.
    rebuilt: Option<u64>,
}

#[derive(Default)]
pub(super) struct Model {
    keys: Keys,
    /// The changed keys of each revision, from revision 2 on.
    changes: Vec<Keys>,
    compacted: u64,
    watches: BTreeMap<Name, Watch>,
}

fn with_prefix(keys: &Keys, prefix: &[u8]) -> Keys {
    keys.iter().filter(|key| key.starts_with(prefix)).cloned().collect()
}

impl Model {
    pub(super) fn write(&mut self, op: &WriteOp) {
        match op {
            WriteOp::Put { key, .. } => {
                self.keys.insert(key.clone());
                self.changes.push([key.clone()].into());
            }
            WriteOp::Delete { key, .. }
            | WriteOp::DeleteRange { keys: KeyRange::Prefix(key), .. } => {
                let removed = with_prefix(&self.keys, key);
                self.keys.retain(|key| !removed.contains(key));
                self.changes.extend((!removed.is_empty()).then_some(removed));
            }
            WriteOp::Compact { revision } => self.compacted = self.compacted.max(*revision),
            other => unreachable!("no client sends {other:?}"),
        }
    }

    /// The next revision that a watch must get, with its keys.
    fn due(&self, watch: &Watch) -> Option<(u64, Keys)> {
        let later = (2..).zip(&self.changes).filter(|(revision, _)| *revision >= watch.next);
        let mut own = later.map(|(revision, keys)| (revision, with_prefix(keys, &watch.prefix)));
        own.find(|(_, keys)| !keys.is_empty())
    }

    pub(super) fn begin(&mut self, name: Name, prefix: Bytes, next: u64, is_rebuilt: bool) {
        self.watches.insert(name, Watch { prefix, next, rebuilt: is_rebuilt.then_some(next) });
    }

    /// Whether the node has accepted a new watch. Call this after the node has answered.
    pub(super) fn began(&self, name: Name) -> Result<bool, String> {
        match self.watches.get(&name) {
            Some(watch) if watch.next < self.compacted => {
                Err(format!("{watch:?} begins before the compaction at {}", self.compacted))
            }
            watch => Ok(watch.is_some()),
        }
    }

    /// Forgets the oldest watch if there are more than `most`.
    pub(super) fn take_surplus(&mut self, most: usize) -> Option<Name> {
        let oldest = self.watches.keys().copied().min_by_key(|(_, id)| *id);
        let name = oldest.filter(|_| self.watches.len() > most)?;
        self.watches.remove(&name).map(|_| name)
    }

    pub(super) fn delivered(&mut self, name: Name, revision: u64, keys: &Keys) -> Checked {
        let mut watch = self.watches.remove(&name).ok_or("a watch that has ended gets events")?;
        let due = self.due(&watch);
        if due != Some((revision, keys.clone())) {
            return Err(format!("{watch:?} gets {keys:?} of {revision} instead of {due:?}"));
        }
        watch.next = revision + 1;
        self.watches.insert(name, watch);
        Ok(())
    }

    /// Checks that a watch was rightly ended or refused. The history begins at `oldest`.
    pub(super) fn ended(&mut self, name: Name, oldest: u64) -> Checked {
        let watch = self.watches.remove(&name).ok_or("a watch ends twice")?;
        let next = watch.next + u64::from(watch.rebuilt == Some(watch.next));
        let needed = Watch { next, prefix: watch.prefix.clone(), rebuilt: None };
        let has_lost = self.due(&needed).is_some_and(|(revision, _)| revision < oldest);
        if has_lost || watch.next < self.compacted {
            return Ok(());
        }
        Err(format!("{watch:?} ends, although its keys are quiet until revision {oldest}"))
    }

    pub(super) fn at_end(&self) -> Checked {
        let waiting = self.watches.values().find_map(|watch| Some((watch, self.due(watch)?)));
        waiting.map_or(Ok(()), |(watch, due)| Err(format!("{watch:?} never gets {due:?}")))
    }
}
