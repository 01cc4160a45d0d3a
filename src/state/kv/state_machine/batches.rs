//! Applies many entries within a bound on memory. A node, its start, a rebuild, `recover` and the replay
//! of an archive all use this loop, because a committed entry can be neither cut nor refused.
//!
//! An entry needs little more memory than it has bytes, since appends share their values. What could
//! pile up is the old values in the history. So after each few entries the loop drops evicted changes,
//! and moves replaced values to files. If the disk has no room for them, they may use the memory that the
//! quota and the history leave free. Beyond that, this node gives them up. Waiting is no way out: the
//! entry that shortens the history comes later in the log.

use quorate_protocol::store::StoreError;
use quorate_protocol::types::Entry;
use quorate_protocol::wire::client::OpResult;

use super::{StateMachine, decode};
use crate::kv::command::Command;
use crate::kv::key_map::PREFETCH_MIN_KEYS_FOR_WRITES;
use crate::kv::value::spill::Spill;
use crate::kv::work::BRIEF_WORK;

/// How many entries are decoded and prefetched together. It is small enough that their keys stay in
/// the CPU's first-level cache until they are applied.
pub(in crate::kv) const AHEAD: usize = 64;

/// A batch is cut once it has replaced this many bytes of values. A short delete can replace many.
const REPLACED_BYTES: usize = 4 << 20;

/// Every node has this much memory for old values, however low an operator has set the quota.
const SPARE_MEMORY_BYTES: u64 = 32 << 20;

/// What an entry has done.
#[derive(Debug)]
pub struct Executed {
    /// The result of its command, if it has one.
    pub result: Option<OpResult>,
    /// How many bytes it has touched. Replicas need not agree on this.
    pub work: u64,
}

/// Applies entries to a state whose files must not change.
#[derive(Debug)]
pub struct Replay(Spill);

impl Default for Replay {
    fn default() -> Self {
        Self(Spill::without_files())
    }
}

impl Replay {
    /// Applies the next entry.
    ///
    /// # Panics
    /// See [`StateMachine::apply`].
    pub fn apply(&mut self, state: &mut StateMachine, entry: &Entry) {
        self.apply_and(state, entry, &mut |_| ());
    }

    /// Like [`apply`](Self::apply), and calls `inspect` while all changes of the entry are in memory.
    ///
    /// # Panics
    /// See [`StateMachine::apply`].
    pub fn apply_and(
        &mut self,
        state: &mut StateMachine,
        entry: &Entry,
        inspect: &mut dyn FnMut(&StateMachine),
    ) {
        state.apply(entry);
        inspect(state);
        state.shed_old_values(&mut self.0, 0).expect("nothing is written without room");
    }
}

impl StateMachine {
    /// Applies entries, and calls `done` with each before the next. Writes at most `room` bytes of
    /// replaced values to `spill`, and returns how many.
    ///
    /// # Errors
    /// If the disk fails. All entries are applied all the same.
    ///
    /// # Panics
    /// See [`apply`](Self::apply).
    pub fn apply_all(
        &mut self,
        entries: &[Entry],
        spill: &mut Spill,
        room: u64,
        mut done: impl FnMut(&Entry, Executed),
    ) -> Result<usize, StoreError> {
        let mut written = Ok(0);
        for mut part in entries.chunks(AHEAD) {
            while !part.is_empty() {
                let applied = self.apply_until(part, |_, _| false, &mut done);
                part = part.split_at(applied).1;
                let left = written.as_ref().map_or(0, |sum| room.saturating_sub(*sum as u64));
                let added = self.shed_old_values(spill, left);
                written = written.and_then(|sum| Ok(sum + added?));
            }
        }
        written
    }

    /// Drops evicted changes, and writes at most `room` bytes of replaced values. Returns how many.
    fn shed_old_values(&mut self, spill: &mut Spill, room: u64) -> Result<usize, StoreError> {
        if !self.history().is_open() {
            self.trim_history();
        }
        let added = spill.add(self.take_replaced(), room);
        self.bound_old_values(spill);
        added
    }

    /// Applies the first entries, for as long as readers can wait. It stops after a little work, before an
    /// entry that may take long, or when `has_time` returns false. Returns how many it has applied.
    ///
    /// The caller then passes the [replaced values](Self::take_replaced) to its `Spill`, and
    /// [bounds](Self::bound_old_values) them.
    pub fn apply_brief(
        &mut self,
        entries: &[Entry],
        has_time: impl Fn() -> bool,
        done: impl FnMut(&Entry, Executed),
    ) -> usize {
        let most_work = self.data.work().total() + BRIEF_WORK;
        let stops = |state: &Self, command: &Command| {
            let is_long = || {
                !has_time() || state.cost_estimate().takes_long(command, state.sessions.clock_ms())
            };
            // Most entries write a single key, and are not worth a look at the clock.
            state.data.work().total() > most_work || (command.key().is_none() && is_long())
        };
        self.apply_until(entries, stops, done)
    }

    /// Whether the values that wait for room on the disk need more memory than there is for them.
    #[must_use]
    pub fn has_too_many_old_values(&self, spill: &Spill) -> bool {
        spill.is_stuck() && spill.bytes() > self.memory_for_old_values()
    }

    /// If there are [too many](Self::has_too_many_old_values) old values, gives them up. That shortens
    /// the history that this node can read, and changes no result.
    pub fn bound_old_values(&mut self, spill: &mut Spill) {
        if self.has_too_many_old_values(spill) {
            self.changes.history.give_up_unwritten();
            spill.clear();
        }
    }

    /// What the data leaves of the quota, so that a delete of any size can be undone, and the history's
    /// own share.
    fn memory_for_old_values(&self) -> u64 {
        let Some(limits) = self.history().retention() else { return u64::MAX };
        let free = limits.quota_bytes.saturating_sub(self.totals().account().total());
        let least = self.history().shared_bound().unwrap_or(0).min(SPARE_MEMORY_BYTES);
        free.saturating_add(limits.memory_bytes.min(limits.quota_bytes / 2)).max(least)
    }

    fn apply_until(
        &mut self,
        entries: &[Entry],
        stops: impl Fn(&Self, &Command) -> bool,
        mut done: impl FnMut(&Entry, Executed),
    ) -> usize {
        let mut applied = 0;
        let mut commands = Vec::with_capacity(AHEAD.min(entries.len()));
        for entries in entries.chunks(AHEAD) {
            commands.extend(entries.iter().map(decode));
            if self.data.map().len() >= PREFETCH_MIN_KEYS_FOR_WRITES {
                let decoded = commands.iter().filter_map(|command| command.as_ref()?.as_ref().ok());
                self.data.fetch(decoded.filter_map(Command::key));
            }
            for (entry, command) in entries.iter().zip(commands.drain(..)) {
                let has_replaced_much = self.changes.history.replaced.bytes() > REPLACED_BYTES;
                if has_replaced_much || matches!(&command, Some(Ok(it)) if stops(self, it)) {
                    return applied;
                }
                let before = self.data.work().total();
                let result = self.apply_decoded(entry, command);
                done(entry, Executed { result, work: self.data.work().total() - before });
                applied += 1;
            }
        }
        applied
    }
}
