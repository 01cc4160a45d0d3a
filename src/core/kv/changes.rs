//! What has changed since the last checkpoint, so that the next one writes no more than that.
//!
//! Noted is which records, not what became of them: whoever writes the checkpoint looks at a point
//! in time for what is there now ([`Changes::records`]). A key is noted as the number of its slot,
//! and by its name when it goes. Each is noted once, which costs a comparison for every further
//! change: a key's record tells by its revision whether it was written since the last checkpoint, a
//! session and a reply bear the number of the period between two checkpoints in which they last
//! changed. Replies are the most of what changes, and most of them come and go within one period. So
//! the new ones are not noted at all: they are those of this period that the noted sessions still
//! have.

use bytes::Bytes;

use super::history::History;
use super::keyed::Slot;

/// Slots are sorted out once there are so many beyond twice the distinct ones: of keys that come
/// and go all the time.
const SLACK: usize = 1 << 16;

/// Which records were written, or are gone.
#[derive(Debug)]
pub struct Changes {
    /// The number of the time since the last checkpoint, from 1. What bears a lower one is in that
    /// checkpoint.
    pub(super) period: u64,
    /// The store's revision at the last checkpoint.
    since_revision: u64,
    /// Where keys were written.
    pub(super) slots: Vec<Slot>,
    distinct_slots: usize,
    /// Keys that the last checkpoint holds, and that were removed. They may be there again.
    pub(super) removed: Vec<Bytes>,
    pub(super) sessions: Vec<u64>,
    pub(super) leases: Vec<u64>,
    /// Replies that the last checkpoint holds, and that are gone.
    pub(super) gone: Vec<(u64, u64)>,
    /// How many replies of this period there are.
    new_replies: u64,
    /// The changes themselves, for those who watch. It knows no checkpoints.
    pub(super) history: History,
    /// The numbers of the parts of the history that the last checkpoint holds: the first, and the one
    /// behind the last.
    pub(super) parts: (u64, u64),
}

impl Changes {
    /// Nothing yet, behind a checkpoint of a state of that revision.
    pub(super) fn since(revision: u64) -> Self {
        Self::of_period(1, revision)
    }

    /// The same, where the checkpoint holds that history.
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
        }
    }

    /// Those of a copy of the state, at that revision: what the original bears is not of them, but for
    /// the history.
    pub(super) fn of_copy(&self, revision: u64) -> Self {
        let history = self.history.clone();
        let parts = history.chunk_numbers();
        Self { history, parts, ..Self::of_period(self.period + 1, revision) }
    }

    /// What was noted, and nothing from now on, when the store is at that revision.
    pub(super) fn take(&mut self, revision: u64) -> Self {
        let history = std::mem::take(&mut self.history);
        let parts = history.chunk_numbers();
        let next = Self { history, parts, ..Self::of_period(self.period + 1, revision) };
        std::mem::replace(self, next)
    }

    /// The key in that slot is written, whose record was last written at that revision; 0 for
    /// none.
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

    /// A key is removed that was created at that revision.
    pub(super) fn removed(&mut self, key: &Bytes, created: u64) {
        if created <= self.since_revision {
            // A copy: the key is a part of a batch.
            self.removed.push(Bytes::copy_from_slice(key));
        }
    }

    /// How many removed keys are noted.
    pub(super) fn removed_keys(&self) -> usize {
        self.removed.len()
    }

    /// The keys that were removed since there were so many are there again, as they were.
    pub(super) fn not_removed(&mut self, since: usize) {
        self.removed.truncate(since);
    }

    /// A session changes, or is gone, that bears the period of its last change; its new one.
    pub(super) fn session(&mut self, session: u64, period: u64) -> u64 {
        if period != self.period {
            self.sessions.push(session);
        }
        self.period
    }

    /// The same for a lease.
    pub(super) fn lease(&mut self, lease: u64, period: u64) -> u64 {
        if period != self.period {
            self.leases.push(lease);
        }
        self.period
    }

    /// A reply is kept; the period that it is to bear.
    pub(super) fn reply(&mut self) -> u64 {
        self.new_replies += 1;
        self.period
    }

    /// A reply is forgotten that bears that period.
    pub(super) fn reply_gone(&mut self, session: u64, id: u64, period: u64) {
        if period == self.period {
            self.new_replies -= 1;
        } else {
            self.gone.push((session, id));
        }
    }

    /// How many records there are to look at; some of them may be the same.
    #[must_use]
    pub fn noted(&self) -> u64 {
        let keys = self.slots.len() + self.removed.len();
        (keys + self.sessions.len() + self.leases.len() + self.gone.len()) as u64 + self.new_replies
    }
}
