//! Tracks which records changed since the last checkpoint, so that the next one writes only those.
//!
//! The new contents are not tracked: [`Changes::records`] reads them from a clone of the state. A
//! written key is tracked by its slot number, and a removed key by its name.
//!
//! Each record is tracked once, and further changes to it cost one comparison. For a key, its
//! revision shows whether it was already written since the last checkpoint. Sessions, leases and
//! replies store the *period* of their last change. A period is the time between two checkpoints.
//!
//! Replies change most often, and most are created and dropped within one period. So new replies
//! are not tracked. They are found later in the changed sessions, by their period.

use std::sync::Arc;

use quorate_protocol::types::{LeaseId, SessionId};

use super::history::History;
use super::key_map::Slot;
use super::key_map::small_bytes::SmallBytes;

/// The slot list is deduplicated when its length exceeds twice the number of distinct slots plus
/// this number. Duplicates come from keys that are created and deleted repeatedly.
const SLACK: usize = 1 << 16;

/// The set of records that were written or deleted since the last checkpoint.
#[derive(Debug)]
pub struct Changes {
    /// The current period, counted from 1. Records with a lower period are in the last checkpoint.
    pub(super) period: u64,
    /// The store's revision at the last checkpoint.
    since_revision: u64,
    /// The slots of written keys.
    pub(super) slots: Vec<Slot>,
    distinct_slots: usize,
    /// Removed keys that the last checkpoint contains. They may have been created again.
    pub(super) removed: Vec<SmallBytes>,
    pub(super) sessions: Vec<SessionId>,
    pub(super) leases: Vec<LeaseId>,
    /// Dropped replies that the last checkpoint contains, as (session, id).
    pub(super) gone: Vec<(SessionId, u64)>,
    /// How many cached replies were added in this period.
    new_replies: u64,
    /// Recent changes to keys, for watches and reads of old revisions. A checkpoint does not reset
    /// it.
    pub(super) history: History,
    /// The numbers `[first, end)` of the history chunks in the last checkpoint.
    pub(super) parts: (u64, u64),
    /// Has one owner for the state, and one for each copy or checkpoint that shares its keys.
    pub(super) sharers: Arc<()>,
}

impl Changes {
    /// Starts tracking after a checkpoint at `revision`.
    pub(super) fn since(revision: u64) -> Self {
        Self::of_period(1, revision)
    }

    /// Starts tracking after a checkpoint at `revision` that contains `history`.
    pub(super) fn with_history(revision: u64, history: History) -> Self {
        let parts = history.chunk_numbers();
        Self { history, parts, ..Self::since(revision) }
    }

    fn of_period(period: u64, since_revision: u64) -> Self {
        Self {
            period,
            since_revision,
            slots: Vec::new(),
            distinct_slots: 0,
            removed: Vec::new(),
            sessions: Vec::new(),
            leases: Vec::new(),
            gone: Vec::new(),
            new_replies: 0,
            history: History::default(),
            parts: (0, 0),
            sharers: Arc::default(),
        }
    }

    fn next_period(&self, revision: u64) -> Self {
        Self { sharers: Arc::clone(&self.sharers), ..Self::of_period(self.period + 1, revision) }
    }

    /// Starts tracking for a clone of the state at `revision`. Only the history is carried over.
    pub(super) fn of_copy(&self, revision: u64) -> Self {
        let history = self.history.clone();
        let parts = history.chunk_numbers();
        Self { history, parts, ..self.next_period(revision) }
    }

    /// Returns the tracked changes, and starts a new period at `revision`.
    pub(super) fn take(&mut self, revision: u64) -> Self {
        let history = std::mem::take(&mut self.history);
        let parts = history.chunk_numbers();
        let next = Self { history, parts, ..self.next_period(revision) };
        std::mem::replace(self, next)
    }

    /// Tracks a write to the key in `slot`. `last_written` is the revision of its previous write,
    /// or 0 for a new key.
    pub(super) fn written(&mut self, slot: Slot, last_written: u64) {
        if last_written > self.since_revision {
            return;
        }
        self.slots.push(slot);
        if self.slots.len() > 2 * self.distinct_slots + SLACK {
            self.slots.sort_unstable();
            self.slots.dedup();
            self.distinct_slots = self.slots.len();
        }
    }

    /// Tracks the removal of a key that was created at revision `created`.
    pub(super) fn removed(&mut self, key: &SmallBytes, created: u64) {
        if created <= self.since_revision {
            self.removed.push(key.clone());
        }
    }

    /// How many removed keys are tracked.
    pub(super) fn removed_keys(&self) -> usize {
        self.removed.len()
    }

    /// Forgets all removals after the first `since`, because a transaction rolled them back.
    pub(super) fn not_removed(&mut self, since: usize) {
        self.removed.truncate(since);
    }

    /// Tracks a changed or ended session that last changed in `period`. Returns the current period.
    pub(super) fn session(&mut self, session: SessionId, period: u64) -> u64 {
        if period != self.period {
            self.sessions.push(session);
        }
        self.period
    }

    /// Tracks a changed or ended lease that last changed in `period`. Returns the current period.
    pub(super) fn lease(&mut self, lease: LeaseId, period: u64) -> u64 {
        if period != self.period {
            self.leases.push(lease);
        }
        self.period
    }

    /// Counts a newly cached reply. Returns the current period.
    pub(super) fn reply(&mut self) -> u64 {
        self.new_replies += 1;
        self.period
    }

    /// Tracks a dropped reply that was cached in `period`.
    pub(super) fn reply_gone(&mut self, session: SessionId, id: u64, period: u64) {
        if period == self.period {
            self.new_replies -= 1;
        } else {
            self.gone.push((session, id));
        }
    }

    /// Prepares the changes of a checkpoint that was not saved to wait for the next one. They then
    /// no longer count as a copy of the state.
    #[must_use]
    pub fn postponed(mut self) -> Self {
        self.slots.sort_unstable();
        self.slots.dedup();
        self.sessions.sort_unstable();
        self.sessions.dedup();
        self.leases.sort_unstable();
        self.leases.dedup();
        Self { sharers: Arc::default(), ..self }
    }

    /// The changes of both periods, where `later` was taken next after these.
    #[must_use]
    pub fn followed_by(mut self, later: Self) -> Self {
        self.slots.extend(later.slots);
        self.removed.extend(later.removed);
        self.sessions.extend(later.sessions);
        self.leases.extend(later.leases);
        self.gone.extend(later.gone);
        self.new_replies += later.new_replies;
        Self { sharers: later.sharers, ..self }
    }

    /// How many records are tracked, possibly including duplicates.
    #[must_use]
    pub fn noted(&self) -> u64 {
        let keys = self.slots.len() + self.removed.len();
        (keys + self.sessions.len() + self.leases.len() + self.gone.len()) as u64 + self.new_replies
    }
}
