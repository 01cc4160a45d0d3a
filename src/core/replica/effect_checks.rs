//! Asserts that Raft's effects continue each other, before a disk or the state acts on them.
//!
//! Raft asserts these rules on its own state, where it makes the effects. The log asserts them again
//! where it [stages](crate::wal::Terms) a write, and a start where it [reads](crate::wal::Replay)
//! one. So a bug must get past two independent checks before it can damage data.
//!
//! Only positions and terms are looked at, never a command. So no request can make a check fail, and
//! an entry that is in order on one node cannot stop the others.

use quorate_protocol::types::{Entry, HardState, Index, Position, Term};
use quorate_raft::{Effects, Input, Persist};

use crate::wal::assert_contiguous;

/// What Raft has handed out so far.
pub(super) struct EffectChecks {
    /// The sequence number of the last write.
    seq: u64,
    hard_state: HardState,
    /// The end of the log on disk; `None` before the first write that moves it. After a truncation
    /// its term is only a lower bound.
    written: Option<Position>,
    /// The last entry of the state, once it has applied all that it was given; `None` before the
    /// first entry or snapshot.
    applied: Option<Position>,
    /// The last entry that was applied from the log, or trimmed. It can never be replaced.
    settled: Index,
}

impl EffectChecks {
    /// For a node that starts in this term.
    pub(super) fn new(term: Term) -> Self {
        let hard_state = HardState { term, vote: None };
        Self { seq: 0, hard_state, written: None, applied: None, settled: Index(0) }
    }

    /// Call it before Raft gets an input.
    pub(super) fn receive(&mut self, input: &Input) {
        if let Input::Persisted { seq } = input {
            assert!(*seq <= self.seq, "write {seq} is durable, but was never handed out");
        }
        if let Input::Installed { position, .. } = input {
            self.applied = Some(*position);
        }
    }

    /// Call it before the effects of a drain are carried out.
    pub(super) fn hand_out(&mut self, effects: &Effects) {
        if let Some(persist) = &effects.persist {
            self.check_write(persist);
        }
        if let Some(apply) = &effects.apply {
            self.check_apply(&apply.entries);
        }
        if let Some(through) = effects.trim {
            self.check_trim(through);
        }
    }

    fn check_write(&mut self, persist: &Persist) {
        assert!(persist.seq == self.seq + 1, "write {} follows write {}", persist.seq, self.seq);
        self.seq = persist.seq;
        if let Some(hard_state) = persist.hard_state {
            self.check_hard_state(hard_state);
        }
        self.written = persist.reset.or(self.written);
        if let Some(from) = persist.truncate_from {
            self.check_truncation(from);
        }
        self.written = end_after(self.written, &persist.entries);
        if let Some(last) = self.written {
            let term = self.hard_state.term;
            assert!(last.term <= term, "{last} is newer than the saved term {term}");
        }
    }

    fn check_hard_state(&mut self, new: HardState) {
        let old = self.hard_state;
        assert!(new.term >= old.term, "the saved term falls from {} to {}", old.term, new.term);
        if new.term == old.term && old.vote.is_some() {
            assert!(new.vote == old.vote, "the saved vote changes in term {}", new.term);
        }
        self.hard_state = new;
    }

    fn check_truncation(&mut self, from: Index) {
        assert!(from > self.settled, "truncation at {from}, which was applied or trimmed");
        if let Some(last) = self.written {
            assert!(from <= last.index, "truncation at {from}, after the log's end {last}");
        }
        self.written = Some(Position { term: Term(0), index: from.previous() });
    }

    fn check_apply(&mut self, entries: &[Entry]) {
        self.applied = end_after(self.applied, entries);
        if let Some(last) = entries.last() {
            self.settled = self.settled.max(last.index);
        }
    }

    fn check_trim(&mut self, through: Index) {
        if let Some(applied) = self.applied {
            assert!(through <= applied.index, "trim through {through}, beyond the state {applied}");
        }
        self.settled = self.settled.max(through);
    }
}

/// Asserts that `entries` continue `end`, if that is known, and each other. Returns the new end.
fn end_after(end: Option<Position>, entries: &[Entry]) -> Option<Position> {
    match (end, entries) {
        (Some(end), entries) => Some(assert_contiguous(end, entries)),
        (None, [first, rest @ ..]) => Some(assert_contiguous(first.position(), rest)),
        (None, []) => None,
    }
}
