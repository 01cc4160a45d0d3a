//! Lists a state's keys and recent changes in the order of their revisions, as etcd stores them.

use bytes::Bytes;
use quorate_protocol::types::LeaseId;

use crate::kv::copy::Version;
use crate::kv::item::Item;
use crate::kv::key_map::Slot;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::state_machine::StateMachine;
use crate::kv::value::Value;

/// The estimated size of a change apart from its key and values.
const CHANGE_BYTES: usize = 256;

/// The versions of all keys at some revision, and then all later changes.
#[derive(Debug)]
pub struct Versions {
    state: StateMachine,
    list: Vec<Listed>,
    compacted: u64,
}

#[derive(Debug)]
struct Listed {
    revision: u64,
    source: Source,
}

#[derive(Debug)]
enum Source {
    /// The key still has this version. Most do, so this takes little memory.
    Current(Slot),
    /// A key, and its item unless it was removed. Both share the history's memory, because nobody
    /// is charged for a copy.
    Other(Box<(SmallBytes, Option<Item>)>),
}

impl Versions {
    /// Lists the keys of `state`, with about `history_bytes` of its newest changes.
    #[must_use]
    pub fn of(mut state: StateMachine, history_bytes: usize) -> Self {
        let now = state.revision();
        let first = first_revision(&state, history_bytes);
        state.open_history(first);
        let map = state.data().map();
        let current = map.slots_between(&[], None).filter_map(|slot| {
            Some(Listed { revision: map.at(slot)?.1.mod_revision, source: Source::Current(slot) })
        });
        let mut list: Vec<_> = current.filter(|listed| listed.revision < first).collect();
        let changes = || state.history().from(first);
        let replaced = changes().filter_map(|change| {
            let before = change.before().filter(|before| before.mod_revision < first)?;
            Some(Listed::other(before.mod_revision, change.shared_key(), Some(before)))
        });
        list.extend(replaced);
        list.sort_unstable_by_key(|listed| listed.revision);
        list.extend(changes().map(|it| Listed::other(it.revision(), it.shared_key(), it.after())));
        // etcd takes its revision from its last change, or else from its last compaction.
        let has_last = list.last().map_or(1, |last| last.revision) == now;
        let compacted = if has_last { first.min(now) } else { now };
        Self { state, list, compacted }
    }

    /// The state.
    #[must_use]
    pub fn state(&self) -> &StateMachine {
        &self.state
    }

    /// The oldest revision that can be read from these versions.
    #[must_use]
    pub fn compacted(&self) -> u64 {
        self.compacted
    }

    /// How many versions there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.list.len()
    }

    /// The revision of a version, and how many versions of that revision come before it.
    #[must_use]
    pub fn revision(&self, position: usize) -> (u64, u64) {
        let revision = self.list.get(position).map_or(0, |listed| listed.revision);
        let before = self.list.get(..position).unwrap_or_default();
        let is_first = before.last().is_none_or(|listed| listed.revision < revision);
        let first =
            if is_first { position } else { before.partition_point(|it| it.revision < revision) };
        (revision, (position - first) as u64)
    }

    /// Returns a version without its value, and the value separately, because it may be in a file.
    ///
    /// # Panics
    /// If `position` is not below [`Self::count`].
    #[must_use]
    pub fn get(&self, position: usize) -> (Version, Option<&Value>) {
        let listed = self.list.get(position).expect("the position is in the list");
        let (key, item) = match &listed.source {
            Source::Current(slot) => {
                let (key, item) =
                    self.state.data().map().at(*slot).expect("the state is unchanged");
                (key.bytes(), Some(item))
            }
            Source::Other(other) => (other.0.bytes(), other.1.as_ref()),
        };
        let Some(item) = item else { return (Version::removal(key, listed.revision), None) };
        let Item { create_revision, mod_revision, version, .. } = *item;
        let lease = LeaseId::or_zero(item.lease);
        let value = Bytes::new();
        (Version { key, value, create_revision, mod_revision, version, lease }, Some(&item.value))
    }
}

impl Listed {
    fn other(revision: u64, key: &SmallBytes, item: Option<&Item>) -> Self {
        let source = Source::Other(Box::new((key.clone(), item.cloned())));
        Self { revision, source }
    }
}

/// The first revision of the newest changes that fit in `bytes`, and whose values can be read.
fn first_revision(state: &StateMachine, bytes: usize) -> u64 {
    let history = state.history();
    if !history.is_kept() {
        return state.revision() + 1;
    }
    let sizes = || {
        history.from(history.oldest()).map(|change| {
            let before = change.before().map_or(0, |item| item.value.len());
            (change.revision(), CHANGE_BYTES + change.key().len() + before)
        })
    };
    let mut left: usize = sizes().map(|(_, size)| size).sum();
    let mut first = history.oldest();
    for (revision, size) in sizes() {
        if left <= bytes {
            break;
        }
        left -= size;
        first = revision + 1;
    }
    let lost = history.verify_from(first);
    first.max(lost + 1).max(history.oldest_here())
}
