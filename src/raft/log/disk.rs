//! Hands the changes of the log, the term and the vote to the disk.
//!
//! Each drain hands out at most one [`Persist`]. Its entries, term and vote count only once
//! `Input::Persisted` has come back.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::effects::Persist;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{HardState, Index, Moment, Position};
use crate::write_delay::FASTER_BY;

/// Tracks the writes that were handed to the disk.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    next_seq: u64,
    /// The hard state that was last handed out, and the one that is known to be durable.
    handed: HardState,
    durable: HardState,
    /// The last entry that was handed out.
    handed_last: Index,
    /// What the next write does before it appends. They are named as in [`Persist`].
    reset: Option<Position>,
    truncate_from: Option<Index>,
    outstanding: VecDeque<Outstanding>,
    /// When the disk last completed a write, or this process resumed after a pause.
    answered: Moment,
}

/// A `Persist` that is not durable yet.
#[derive(Clone, Debug)]
struct Outstanding {
    seq: u64,
    since: Moment,
    hard_state: HardState,
    /// The last entry that this write makes durable. A truncation lowers it, so that a late
    /// completion never marks the replacement entries as durable.
    last: Index,
    /// How long it took until another voter was known to have these entries.
    others_took: Option<Duration>,
}

/// A `Persist` that has become durable.
pub(crate) struct Completed {
    /// The log is durable up to here.
    pub(crate) last: Index,
    /// How long the write took, if it changed the term or the vote.
    pub(crate) hard_state_took: Option<Duration>,
}

impl Disk {
    /// A disk on which `hard_state` and the entries up to `last` are durable.
    pub(crate) fn new(hard_state: HardState, last: Index, now: Moment) -> Self {
        Self {
            next_seq: 1,
            handed: hard_state,
            durable: hard_state,
            handed_last: last,
            reset: None,
            truncate_from: None,
            outstanding: VecDeque::new(),
            answered: now,
        }
    }

    /// Collects the changes since the last drain, and the messages that wait for them to be
    /// durable.
    pub(crate) fn persist(
        &mut self,
        now: Moment,
        state: &RaftState,
        out: &mut Outbox,
    ) -> Option<Persist> {
        let (hard_state, last) = (state.hard_state(), state.last_index());
        let then = out.take_held();
        let is_changed = hard_state != self.handed;
        let removes = self.truncate_from.is_some() || self.reset.is_some();
        if then.is_empty() && !removes && !is_changed && last == self.handed_last {
            return None;
        }
        let entries = state.log().slice(self.handed_last, last, usize::MAX, usize::MAX);
        let seq = self.next_seq;
        self.next_seq += 1;
        self.handed = hard_state;
        self.handed_last = last;
        let write = Outstanding { seq, since: now, hard_state, last, others_took: None };
        self.outstanding.push_back(write);
        Some(Persist {
            seq,
            hard_state: is_changed.then_some(hard_state),
            reset: self.reset.take(),
            truncate_from: self.truncate_from.take(),
            entries,
            then,
        })
    }

    /// Takes the oldest write, if it is among those up to `seq`, which are durable.
    pub(crate) fn complete_oldest(&mut self, now: Moment, seq: u64) -> Option<Completed> {
        self.answered = now;
        if self.outstanding.front()?.seq > seq {
            return None;
        }
        let done = self.outstanding.pop_front()?;
        let hard_state_took = (self.durable != done.hard_state).then(|| now.since(done.since));
        self.durable = done.hard_state;
        Some(Completed { last: done.last, hard_state_took })
    }

    /// Removes the entries from this index on. Outstanding writes count only up to there.
    pub(crate) fn truncate(&mut self, from: Index) {
        self.limit_outstanding(from.previous());
        if from <= self.handed_last {
            self.handed_last = from.previous();
            self.truncate_from = Some(self.truncate_from.map_or(from, |earlier| earlier.min(from)));
        }
    }

    /// Restarts the log after `base`, which is durable. Outstanding writes count only up to `base`.
    pub(crate) fn reset(&mut self, base: Position) {
        self.limit_outstanding(base.index);
        self.handed_last = base.index;
        self.truncate_from = None;
        self.reset = Some(base);
    }

    fn limit_outstanding(&mut self, last: Index) {
        for write in &mut self.outstanding {
            write.last = write.last.min(last);
        }
    }

    /// The term and vote that are known to be durable.
    pub(crate) fn durable(&self) -> HardState {
        self.durable
    }

    /// Whether `hard_state` is durable, and no other one is being written.
    pub(crate) fn holds(&self, hard_state: HardState) -> bool {
        self.handed == self.durable && self.handed == hard_state
    }

    pub(crate) fn handed_last(&self) -> Index {
        self.handed_last
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.outstanding.is_empty()
    }

    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        (self.handed, self.durable, self.handed_last, self.outstanding.len()).hash(into);
        for write in &self.outstanding {
            (write.hard_state, write.last).hash(into);
        }
    }

    // ---- how fast the disk is ----

    /// Leaves out a pause of this process, during which the disk could not have answered.
    pub(crate) fn resume(&mut self, now: Moment) {
        self.answered = now;
    }

    pub(crate) fn since_answer(&self, now: Moment) -> Duration {
        now.since(self.answered)
    }

    /// How long the oldest pending `Persist` has been waiting.
    pub(crate) fn longest_wait(&self, now: Moment) -> Duration {
        self.outstanding.front().map_or(Duration::ZERO, |oldest| now.since(oldest.since))
    }

    /// Since when the disk has had pending writes without completing one.
    pub(crate) fn silent_since(&self) -> Option<Moment> {
        let oldest = self.outstanding.front()?;
        Some(oldest.since.max(self.answered))
    }

    /// How long the disk has had pending writes without completing one.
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

    /// How long the other voters need to store an entry; `None` if no voter has stored the first
    /// entry after `durable`. If they still lack a later entry, its wait counts too: they may have
    /// become slow as well.
    fn others_need(&self, now: Moment, durable: Index) -> Option<Duration> {
        let first = self.outstanding.partition_point(|write| write.last <= durable);
        let took = self.outstanding.get(first)?.others_took?;
        let known = self.outstanding.partition_point(|write| write.others_took.is_some());
        Some(self.outstanding.get(known).map_or(took, |write| took.max(now.since(write.since))))
    }

    /// Whether the disk has been silent for at least `least`, and for far longer than another node
    /// needed to store the entries after `durable`.
    pub(crate) fn is_outrun(&self, now: Moment, durable: Index, least: Duration) -> bool {
        let silent = self.silence(now);
        silent >= least
            && self.others_need(now, durable).is_some_and(|needed| silent >= needed * FASTER_BY)
    }
}
