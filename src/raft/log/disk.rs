//! The writes that a node has handed to its disk, and which of them are durable.
//!
//! Each drain hands out at most one [`Persist`]. Its entries, term and vote count only once
//! `Input::Persisted` has come back.

use std::collections::VecDeque;
use std::time::Duration;

use crate::effects::Persist;
use crate::node::{Node, Role};
use crate::notes::Note;
use crate::types::{HardState, Index, Moment};

/// Tracks the writes that were handed to the disk.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    next_seq: u64,
    /// The hard state that was last handed out, and the one that is known to be durable.
    pub(crate) handed: HardState,
    pub(crate) durable: HardState,
    /// The last entry that was handed out.
    pub(crate) handed_last: Index,
    pub(crate) outstanding: VecDeque<Outstanding>,
    /// When the disk last completed a write, or this process went on after standing still.
    pub(crate) answered: Moment,
}

/// A `Persist` that is not durable yet.
#[derive(Clone, Debug)]
pub(crate) struct Outstanding {
    seq: u64,
    since: Moment,
    pub(crate) hard_state: HardState,
    /// The last entry that this write makes durable. A truncation lowers it, so that a late
    /// completion never marks the replacement entries as durable.
    pub(crate) last: Index,
    /// How long it took until another voter was known to have these entries.
    others_took: Option<Duration>,
}

impl Disk {
    /// A disk on which `hard_state` and the entries up to `last` are durable.
    pub(crate) fn new(hard_state: HardState, last: Index, now: Moment) -> Self {
        Self {
            next_seq: 1,
            handed: hard_state,
            durable: hard_state,
            handed_last: last,
            outstanding: VecDeque::new(),
            answered: now,
        }
    }

    /// Whether `hard_state` is durable, and no other one is being written.
    pub(crate) fn holds(&self, hard_state: HardState) -> bool {
        self.handed == self.durable && self.handed == hard_state
    }

    /// Since when the disk has had pending writes without completing one.
    pub(crate) fn silent_since(&self) -> Option<Moment> {
        let oldest = self.outstanding.front()?;
        Some(oldest.since.max(self.answered))
    }

    /// For how long that has been so.
    pub(crate) fn silence(&self, now: Moment) -> Duration {
        self.silent_since().map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Notes that another voter has stored the entries up to `index`.
    pub(crate) fn note_stored_elsewhere(&mut self, now: Moment, index: Index) {
        let known = self.outstanding.partition_point(|write| write.others_took.is_some());
        for write in self.outstanding.range_mut(known..).take_while(|write| write.last <= index) {
            write.others_took = Some(now.since(write.since));
        }
    }

    /// How long the other voters need to store an entry; `None` if none has stored the first one
    /// after `durable`. A later entry that they still lack shows that they have become slow too.
    pub(crate) fn others_need(&self, now: Moment, durable: Index) -> Option<Duration> {
        let first = self.outstanding.partition_point(|write| write.last <= durable);
        let took = self.outstanding.get(first)?.others_took?;
        let known = self.outstanding.partition_point(|write| write.others_took.is_some());
        Some(self.outstanding.get(known).map_or(took, |write| took.max(now.since(write.since))))
    }

    /// Restarts the log after `base`, which is durable. Outstanding writes count only up to `base`.
    pub(super) fn reset(&mut self, base: Index) {
        self.handed_last = base;
        for outstanding in &mut self.outstanding {
            outstanding.last = outstanding.last.min(base);
        }
    }
}

impl Node {
    /// Collects the changes since the last drain, and the messages that wait for them to be
    /// durable.
    pub(crate) fn persist(&mut self, now: Moment) -> Option<Persist> {
        let last = self.log.last().index;
        let changed = self.hard_state != self.disk.handed;
        let nothing = self.out.then.is_empty()
            && self.out.truncate_from.is_none()
            && self.out.reset.is_none();
        if nothing && !changed && last == self.disk.handed_last {
            return None;
        }
        let entries = self.log.slice(self.disk.handed_last, last, usize::MAX, usize::MAX);
        let seq = self.disk.next_seq;
        self.disk.next_seq += 1;
        self.disk.handed = self.hard_state;
        self.disk.handed_last = last;
        let hard_state = self.hard_state;
        let write = Outstanding { seq, since: now, hard_state, last, others_took: None };
        self.disk.outstanding.push_back(write);
        Some(Persist {
            seq,
            hard_state: changed.then_some(hard_state),
            reset: self.out.reset.take(),
            truncate_from: self.out.truncate_from.take(),
            entries,
            then: std::mem::take(&mut self.out.then),
        })
    }

    /// Records that this `Persist` and all earlier ones are durable. Only now does a candidate
    /// count its own vote, or a leader its own copy of the entries.
    pub(crate) fn persisted(&mut self, now: Moment, seq: u64) {
        self.disk.answered = now;
        while self.disk.outstanding.front().is_some_and(|oldest| oldest.seq <= seq) {
            let done = self.disk.outstanding.pop_front().expect("the front was just looked at");
            if std::mem::replace(&mut self.disk.durable, done.hard_state) != done.hard_state {
                self.hard_state_stored(now, now.since(done.since));
            }
            self.log.set_durable(done.last);
        }
        match &self.role {
            Role::Candidate(_) => self.own_vote_durable(now),
            Role::Leader(_) => self.advance_commit(),
            Role::Follower | Role::PreCandidate(_) => {}
        }
    }

    /// Removes a conflicting tail. Never at or below the commit index.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(from > self.commit, "conflict at {from}, at or below the commit {}", self.commit);
        let count = self.log.truncate_from(from);
        for outstanding in &mut self.disk.outstanding {
            outstanding.last = outstanding.last.min(from.previous());
        }
        if from <= self.disk.handed_last {
            self.disk.handed_last = from.previous();
            self.out.truncate_from =
                Some(self.out.truncate_from.map_or(from, |earlier| earlier.min(from)));
        }
        self.note(Note::Truncated { from, count });
        self.adopt_membership();
    }

    /// How long the oldest pending `Persist` has been waiting.
    pub(crate) fn disk_waits(&self, now: Moment) -> Duration {
        self.disk.outstanding.front().map_or(Duration::ZERO, |oldest| now.since(oldest.since))
    }
}
