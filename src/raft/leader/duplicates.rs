//! Recognizes a write that this leader has already appended, so that it is replicated only once.
//!
//! This only saves work. A repeat that is not recognized is appended, and its session keeps it from
//! being executed twice.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::log::applying::Applying;
use crate::types::{Index, Moment, Ticket, WriteId};

/// How long the applied writes of an idle session are remembered, at least.
const IDLE: Duration = Duration::from_secs(30);
/// The most applied writes that are remembered for a session that acknowledges none.
const MOST_WRITES: usize = 1_024;
/// Idle sessions are forgotten sooner if this many new ones have written.
const MOST_NEW_SESSIONS: usize = 16_384;

/// A command to append, with its request's ticket. Without an id, it is never taken for a repeat.
pub type Proposal = (Ticket, Bytes, Option<WriteId>);

/// The writes of one term.
#[derive(Clone, Debug, Default)]
pub(crate) struct Duplicates {
    /// The id and index of the writes of each session and token, ordered by id.
    appended: BTreeMap<(u64, u64), VecDeque<(u64, Index)>>,
    /// The repeats, by the index of their first copy.
    waiting: BTreeMap<(Index, Ticket), Bytes>,
    waiting_bytes: usize,
    last_sweep: Sweep,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sweep {
    at: Moment,
    applied: Index,
    sessions: usize,
}

impl Duplicates {
    /// Returns the index of the write's first copy. If there is none, records `next` as that index.
    pub(super) fn find_or_add(
        &mut self,
        write: WriteId,
        next: Index,
        applied: Index,
    ) -> Option<Index> {
        let writes = self.appended.entry((write.session, write.token)).or_default();
        while let Some(&(id, index)) = writes.front()
            && index <= applied
            && (id <= write.acked || writes.len() > MOST_WRITES)
        {
            writes.pop_front();
        }
        if writes.back().is_none_or(|(newest, _)| *newest < write.id) {
            writes.push_back((write.id, next));
            return None;
        }
        match writes.binary_search_by_key(&write.id, |(id, _)| *id) {
            Ok(place) => writes.get(place).map(|(_, index)| *index),
            Err(place) => {
                writes.insert(place, (write.id, next));
                None
            }
        }
    }

    /// Keeps a repeat until the entry at `first` is handed to the state machine.
    pub(crate) fn wait(&mut self, first: Index, ticket: Ticket, command: Bytes) {
        self.waiting_bytes += command.len();
        self.waiting.insert((first, ticket), command);
    }

    /// Adds the waiting repeats to `writes`, and sorts the result in the order of proposal.
    pub(super) fn add_to(&self, writes: &mut VecDeque<(Index, Ticket)>) {
        if !self.waiting.is_empty() {
            writes.extend(self.waiting.keys());
            writes.make_contiguous().sort_by_key(|(_, ticket)| *ticket);
        }
    }

    /// Forgets the sessions whose writes were all applied at the previous sweep.
    fn sweep_when_due(&mut self, now: Moment, applied: Index) {
        let last = self.last_sweep;
        if now.since(last.at) >= IDLE || self.appended.len() > last.sessions + MOST_NEW_SESSIONS {
            self.appended.retain(|_, writes| writes.iter().any(|(_, index)| *index > last.applied));
            self.last_sweep = Sweep { at: now, applied, sessions: self.appended.len() };
        }
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Takes the repeats whose first copy was handed to the state machine.
    pub(super) fn release(&mut self, now: Moment, applying: &Applying) -> Vec<(Ticket, Bytes)> {
        self.sweep_when_due(now, applying.applied());
        let mut released = Vec::new();
        while let Some(oldest) = self.waiting.first_entry()
            && oldest.key().0 <= applying.handed()
        {
            let ((_, ticket), command) = oldest.remove_entry();
            self.waiting_bytes -= command.len();
            released.push((ticket, command));
        }
        released
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: WriteId = WriteId { token: 0, session: 7, id: 5, acked: 0 };

    #[test]
    fn a_repeat_has_the_same_token_session_and_id() {
        let writes = [
            WRITE,
            WriteId { token: 1, ..WRITE },
            WriteId { session: 8, ..WRITE },
            WriteId { id: 4, ..WRITE },
            WriteId { id: 6, acked: 5, ..WRITE },
        ];
        let mut repeats = Duplicates::default();
        for (index, write) in (1..).zip(writes) {
            assert_eq!(repeats.find_or_add(write, Index(index), Index(0)), None);
        }
        for (index, write) in (1..).zip(writes) {
            assert_eq!(repeats.find_or_add(write, Index(9), Index(0)), Some(Index(index)));
        }
    }

    #[test]
    fn memory_is_bounded_for_clients_that_acknowledge_nothing_or_vanish() {
        let mut repeats = Duplicates::default();
        for id in 1..=5_000 {
            repeats.find_or_add(WriteId { id, ..WRITE }, Index(id), Index(id - 1));
        }
        repeats.sweep_when_due(Moment(0) + IDLE, Index(5_000));
        assert_eq!(repeats.appended[&(7, 0)].len(), MOST_WRITES + 1);
        repeats.sweep_when_due(Moment(0) + IDLE * 2, Index(5_000));
        assert!(repeats.appended.is_empty());
    }

    #[test]
    fn a_flood_of_sessions_is_swept_before_the_time() {
        let mut repeats = Duplicates::default();
        let swept = (1..20_000).find(|session| {
            repeats.find_or_add(WriteId { session: *session, ..WRITE }, Index(0), Index(0));
            repeats.sweep_when_due(Moment(0), Index(0));
            repeats.appended.is_empty()
        });
        assert_eq!(swept, Some(16_385));
    }
}
