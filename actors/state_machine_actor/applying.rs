//! Changes the state so that its readers never wait long, and never see a state whose applied
//! summary is not published yet.

use quorate_core::corruption_check::{self, WIDEST_STRIDE};
use quorate_core::health::member_rows;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, Index, Payload};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Success};
use quorate_state::kv::{Executed, Replaced, StateMachine};

use super::StateMachineActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::runtime::fatal::disk_failed;
use crate::runtime::logging::trace;
use crate::runtime::time_slice::Slice;

/// The clock is read after this many entries, or this many bytes of them.
const PART_ENTRIES: usize = 128;
const PART_BYTES: usize = 1 << 20;

impl StateMachineActor {
    /// Applies entries and collects the answers to their requests. Entries that do not fit in a
    /// time slice are applied [aside](Self::aside). Returns the values that are left to
    /// [spill](Self::spill), and the copy of the state that readers used meanwhile.
    pub(super) fn apply(
        &self,
        entries: &[Entry],
        waiting: Vec<(Index, Reply)>,
        answers: &mut Answers,
    ) -> (Replaced, Option<StateMachine>) {
        let mut waiting = waiting.into_iter().peekable();
        let mut forwarded = self.forwarded.borrow_mut();
        // The results of a state that is known to be wrong answer nobody.
        let has_forwarded = forwarded.are_expected(self.parts.clock.now())
            && self.parts.shared.require_trust().is_ok();
        let mut done = |entry: &Entry, Executed { result, work }| {
            trace("applied", entry);
            self.state.work.record(entry.index, work);
            if let Some((index, reply)) = waiting.next_if(|(index, _)| *index <= entry.index) {
                assert!(index == entry.index, "a waiter of index {index} was left behind");
                let result = result.unwrap_or_else(|| without_command(&entry.payload));
                if let Err(failure) = &result {
                    self.report_refusal(failure);
                }
                answers.add(reply, Outcome { index, result });
            } else if has_forwarded && let Some(result) = result {
                forwarded.applied(entry, &result, answers);
            }
        };
        let (applied, replaced) = self
            .change(|state| (self.apply_briefly(state, entries, &mut done), state.take_replaced()));
        let Some(rest) = entries.get(applied..).filter(|rest| !rest.is_empty()) else {
            return (replaced, None);
        };
        self.spill(replaced);
        let ((), copy) = self.aside(|state| {
            for part in parts(rest) {
                let room = self.parts.space.room_to_spill();
                let written = state.apply_all(part, &mut self.spill.borrow_mut(), room, &mut done);
                self.count_spilled(written);
                self.record_hash(state);
            }
        });
        (Replaced::default(), Some(copy))
    }

    /// Moves replaced values to a file, as far as the disk has room.
    pub(super) fn spill(&self, replaced: Replaced) {
        let room = self.parts.space.room_to_spill();
        let spill = &mut self.spill.borrow_mut();
        self.count_spilled(spill.add(replaced, room));
        if self.state.read().has_too_many_old_values(spill) {
            self.change(|state| state.bound_old_values(spill));
        }
    }

    pub(super) fn count_spilled(&self, written: Result<usize, StoreError>) {
        match written {
            Ok(0) => {}
            Ok(written) => self.parts.space.spend(written as u64),
            // The values stay in memory, as far as that has room.
            Err(StoreError::Io { full: true, .. }) => self.parts.space.spend(u64::MAX),
            Err(error) => disk_failed(&error),
        }
    }

    /// Returns how many entries fitted in a slice of time.
    fn apply_briefly(
        &self,
        state: &mut StateMachine,
        entries: &[Entry],
        mut done: impl FnMut(&Entry, Executed),
    ) -> usize {
        let slice = Slice::start();
        let mut all = 0;
        for part in parts(entries) {
            let applied = state.apply_brief(part, || slice.has_time(), &mut done);
            all += applied;
            self.record_hash(state);
            if applied < part.len() || !slice.has_time() {
                break;
            }
        }
        all
    }

    /// Makes a brief change, while readers wait.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut StateMachine) -> T) -> T {
        let mut state = self.state.write();
        let result = change(&mut state);
        let counts = state.take_change_counts();
        self.metrics.written_keys.inc_by(counts.written);
        self.metrics.removed_keys.inc_by(counts.removed);
        if let Some(cause) = state.damage() {
            self.parts.scrub.note_damage(cause);
        }
        self.show(&state);
        result
    }

    /// Makes a long change, while readers use a copy of the state from before the change. Also
    /// returns that copy, because dropping it takes long too.
    pub(super) fn aside<T>(
        &self,
        change: impl FnOnce(&mut StateMachine) -> T,
    ) -> (T, StateMachine) {
        let copy = self.state.read().point_in_time();
        let mut state = std::mem::replace(&mut *self.state.write(), copy);
        let result = change(&mut state);
        (result, self.change(|copy| std::mem::replace(copy, state)))
    }

    fn record_hash(&self, state: &StateMachine) {
        let hash = state.hash();
        self.parts.shared.comparison.record(state.applied(), hash);
        if state.applied().0.is_multiple_of(WIDEST_STRIDE) {
            self.metrics.record_hash(state.applied(), hash);
        }
    }
}

/// Splits entries into short parts. A part ends at each index whose hash is recorded.
fn parts(entries: &[Entry]) -> impl Iterator<Item = &[Entry]> {
    let stride = corruption_check::stride(entries.len());
    let mut count = 0;
    let mut bytes = 0;
    entries.split_inclusive(move |entry| {
        count += 1;
        bytes += if let Payload::Command(command) = &entry.payload { command.len() } else { 0 };
        let ends =
            count == PART_ENTRIES || bytes >= PART_BYTES || entry.index.0.is_multiple_of(stride);
        if ends {
            count = 0;
            bytes = 0;
        }
        ends
    })
}

/// The result for a request that waits on an entry without a command.
fn without_command(payload: &Payload) -> OpResult {
    match payload {
        // The request was a membership change.
        Payload::Membership(membership) => Ok(Success::Members(member_rows(membership))),
        Payload::Noop | Payload::Command(_) => {
            Err(Failure::new(ErrorCode::Internal, "the entry has no command"))
        }
    }
}
