//! The storage that holds checkpoints, and copies of the records that an incremental one writes.
//!
//! While a clone of the state exists, each write copies the memory that it shares with the clone:
//! more than a kilobyte per put with a million keys. So a checkpoint copies out the changed
//! records, which takes milliseconds, and drops the clone before it writes to disk.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{LeaseId, SessionId};

use crate::kv::Mismatch;
use crate::kv::dirty_records::Changes;
use crate::kv::history::History;
use crate::kv::history::encoding::StoredChunk;
use crate::kv::item::Item;
use crate::kv::key_map::Slot;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::record::{self, Record};
use crate::kv::sessions::replies::Reply;
use crate::kv::state_machine::StateMachine;
use crate::kv::value::encoding::Form;
use crate::kv::value::files::LargeValues;

/// Why a checkpoint was not saved. The previous one is still current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotSaved {
    /// The state does not match its hashes.
    Memory(Mismatch),
    /// The disk failed.
    Disk(StoreError),
}

impl From<StoreError> for NotSaved {
    fn from(error: StoreError) -> Self {
        Self::Disk(error)
    }
}

impl From<Mismatch> for NotSaved {
    fn from(cause: Mismatch) -> Self {
        Self::Memory(cause)
    }
}

/// Stores a node's single checkpoint: its state as of one log entry.
pub trait CheckpointStore: Send {
    /// Replaces the checkpoint atomically: after a crash, either the old or the new one exists. The
    /// new one is durable when this returns.
    ///
    /// `changes` must cover everything since the last `save`, and only those records are written.
    /// With `None` the whole state is written, as for a first checkpoint or a received snapshot.
    /// Implementations drop `state` as early as possible, because writes cost more while a clone
    /// exists.
    ///
    /// # Errors
    /// If the state is damaged, or the disk fails. The next call then writes the whole state.
    fn save(&mut self, state: StateMachine, changes: Option<Changes>) -> Result<(), NotSaved>;

    /// Reads the checkpoint again, and leaves its large values in their files. The state is empty if
    /// there is no checkpoint.
    ///
    /// # Errors
    /// Says why it cannot be read.
    fn load(&mut self) -> Result<StateMachine, String>;

    /// Whether the checkpoint's database is known to be damaged. The next `save` replaces it.
    fn is_damaged(&self) -> bool;

    /// Estimates how many bytes of free disk space `save` needs.
    fn room(&self, state: &StateMachine, changes: Option<&Changes>) -> u64;

    /// The checkpoint's size on disk, in bytes.
    fn bytes(&self) -> u64;

    /// How long the last `save` spent on writing values to files.
    fn values_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Sets how much extra free disk space the next `save` may use in order to reclaim more space.
    fn offer_room(&mut self, _bytes: u64) {}

    /// Frees the value files that are not used by the checkpoint or by any state.
    ///
    /// # Errors
    /// If the disk fails.
    fn tidy(&mut self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// The change to one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The record was created or updated.
    Now(Record),
    /// The record with this name was deleted.
    Gone(Bytes),
}

/// The changed records, each listed once, in no particular order.
#[derive(Debug)]
pub struct Changed {
    /// Changed keys, not yet encoded. Short values all fit in this one allocation, and long values
    /// are shared with the state.
    keys: Vec<(SmallBytes, Item)>,
    /// Removed keys. Long keys share their memory with the history, so their record names are built
    /// later, one at a time.
    removed: Vec<SmallBytes>,
    /// Changed replies as (session, id, reply), not yet encoded, so that long values stay shared.
    replies: Vec<(SessionId, u64, Option<Reply>)>,
    /// Changed history chunks. They are shared with the state, and encoded one at a time.
    parts: Vec<(u64, Option<StoredChunk>)>,
    others: Vec<Change>,
    form: Form,
    /// Keeps a [pass](crate::kv::Repack) from doubling these keys.
    sharer: Arc<()>,
}

impl Changes {
    /// Estimates the bytes of history that the checkpoint must write in addition to other records.
    #[must_use]
    pub fn history_bytes(&self, state: &StateMachine) -> u64 {
        state.history().bytes_from(self.parts.1.saturating_sub(1))
    }

    /// The size of the large values that the checkpoint must write to files, before its records.
    /// Replaced values are among them if the disk had no room for them earlier.
    #[must_use]
    pub fn unwritten_value_bytes(&self, state: &StateMachine) -> u64 {
        let (map, history) = (state.data().map(), state.history());
        if history.checkpoint_form() != Form::Placed {
            return 0;
        }
        let mut slots = self.slots.clone();
        slots.sort_unstable();
        slots.dedup();
        let current = slots.into_iter().filter_map(|slot| map.at(slot));
        let parts = self.changed_parts(history).into_iter();
        let chunks: Vec<_> = parts.filter_map(|part| history.chunk(part)).collect();
        let replaced = chunks.iter().flat_map(StoredChunk::values);
        LargeValues::from_iter(replaced.chain(current.map(|(_, item)| &item.value)))
            .unwritten_bytes()
    }

    /// The numbers of the history chunks that were added or dropped. Includes the checkpoint's last
    /// chunk, which may have grown.
    fn changed_parts(&self, now: &History) -> Vec<u64> {
        let (first, end) = self.parts;
        let (now_first, now_end) = now.chunk_numbers();
        let gone = first..now_first.min(end);
        gone.chain(end.saturating_sub(1).max(now_first)..now_end).collect()
    }

    /// Copies the changed records, including the header. `state` must be from the moment when these
    /// changes were taken, and can be dropped afterwards.
    #[must_use]
    pub fn records(mut self, state: &StateMachine) -> Changed {
        self.slots.sort_unstable();
        self.slots.dedup();
        self.sessions.sort_unstable();
        self.sessions.dedup();
        self.leases.sort_unstable();
        self.leases.dedup();
        let parts = self.changed_parts(state.history());
        let mut replies = self.gone;
        for session in &self.sessions {
            replies.extend(state.sessions().replies_since(*session, self.period));
        }
        replies.sort_unstable();
        replies.dedup();
        let named = (&self.sessions[..], &self.leases[..], &parts[..]);
        Changed::of(state, &self.slots, self.removed, named, &replies)
    }
}

impl Changed {
    /// Copies the given keys, sessions, leases, history chunks and replies out of `state`.
    fn of(
        state: &StateMachine,
        slots: &[Slot],
        mut removed: Vec<SmallBytes>,
        (sessions, leases, parts): (&[SessionId], &[LeaseId], &[u64]),
        replies: &[(SessionId, u64)],
    ) -> Self {
        let mut keys = Vec::with_capacity(slots.len());
        let map = state.data().map();
        let there = slots.iter().filter_map(|slot| map.at(*slot));
        keys.extend(there.map(|(key, record)| (key.clone(), record.clone())));
        let header = std::iter::once(record::header_name());
        // A key that was removed and created again is already listed in `slots`.
        removed.retain(|key| map.get(key).is_none());
        let sessions = sessions.iter().map(|id| record::session_name(*id));
        let leases = leases.iter().map(|number| record::lease_name(*number));
        let parts = parts.iter().map(|part| (*part, state.history().chunk(*part)));
        let names = header.chain(sessions).chain(leases);
        let others = names.map(|name| match state.record(&name) {
            Some(record) => Change::Now(record),
            None => Change::Gone(name),
        });
        let others = others.collect();
        let reply =
            |(of, id): &(SessionId, u64)| (*of, *id, state.sessions().reply(*of, *id).cloned());
        let replies = replies.iter().map(reply).collect();
        let form = state.history().checkpoint_form();
        let sharer = state.sharer();
        Self { keys, removed, replies, parts: parts.collect(), others, form, sharer }
    }

    /// The values to write to files before the records are encoded; see
    /// [`StateMachine::checkpoint_values`].
    #[must_use]
    pub fn values(&self) -> LargeValues {
        if self.form != Form::Placed {
            return LargeValues::default();
        }
        let current = self.keys.iter().map(|(_, item)| &item.value);
        let chunks = || self.parts.iter().filter_map(|(_, chunk)| chunk.as_ref());
        LargeValues::from_iter(current.chain(chunks().flat_map(StoredChunk::values)))
            .with_prefixes(chunks().flat_map(StoredChunk::prefixes))
    }

    /// Checks the keys and the history against their hashes, once the [values](Self::values) are
    /// written. [`StateMachine::verify_totals`] checks the other records.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify(&self) -> Result<(), Mismatch> {
        self.keys.iter().try_for_each(|(key, item)| item.verify(key, Some(self.form)))?;
        let mut chunks = self.parts.iter().filter_map(|(_, chunk)| chunk.as_ref());
        chunks.try_for_each(|chunk| chunk.verify(Some(self.form)))
    }
}

impl IntoIterator for Changed {
    type Item = Change;
    type IntoIter = Box<dyn Iterator<Item = Change>>;

    fn into_iter(self) -> Self::IntoIter {
        let form = self.form;
        let keys = self.keys.into_iter().map(move |(key, record)| {
            let name = record::key_name(&key);
            let value = record.encode(form);
            Change::Now(Record { name, value })
        });
        let replies = self.replies.into_iter().map(|(of, id, reply)| {
            let name = record::reply_name(of, id);
            match reply {
                Some(reply) => Change::Now(Record { name, value: reply.encode() }),
                None => Change::Gone(name),
            }
        });
        let parts = self.parts.into_iter().map(move |(part, chunk)| {
            let _until_the_end = &self.sharer;
            let name = record::history_name(part);
            match chunk {
                Some(chunk) => Change::Now(Record { name, value: chunk.encode(form) }),
                None => Change::Gone(name),
            }
        });
        let removed = self.removed.into_iter().map(|key| Change::Gone(record::key_name(&key)));
        Box::new(self.others.into_iter().chain(removed).chain(keys).chain(replies).chain(parts))
    }
}
