//! Keeps slow readers from starving a long list.
//!
//! Time passes in rounds. Of the connections that hold no long list and wait for one, the one that has
//! waited longest is next. If slow readers have its room, they are closed. If others keep taking the
//! room, they must wait. Either way it gets the turn: no other long list starts before its own.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use super::memory_pool::{Account, Pool, Purpose};

/// How often [`Pool::next_round`] must be called.
pub(crate) const ROUND: Duration = Duration::from_millis(250);
/// A connection that has not asked again for this many rounds no longer waits.
const GONE_ROUNDS: u64 = 4;
/// Nobody is closed for a list that has waited less long. A call by HTTP waits for 20 rounds.
const PATIENT_ROUNDS: u64 = 8;
/// A connection is slow if none of its long lists has begun or ended for this many rounds.
const SLOW_ROUNDS: u64 = 60;

/// The part that all connections share.
#[derive(Debug, Default)]
pub(super) struct ListTurns {
    round: AtomicU64,
    /// The last round in which a connection lacked room.
    asked_in: AtomicU64,
    /// The address of the account that has the turn; 0 for none.
    turn: AtomicUsize,
}

/// One connection's place.
#[derive(Debug, Default)]
pub(super) struct ListPlace {
    /// The round in which its long lists last changed, or in which it began to wait without one.
    since: AtomicU64,
    /// The size of the list that it waits for; 0 for none.
    wanted: AtomicU64,
    asked_in: AtomicU64,
}

impl Account {
    /// Whether a long list may be built now. A connection that waits must keep asking.
    pub(super) fn asks_for_long_list(&self, bytes: u64) -> bool {
        let (turns, place) = (&self.pool().list_turns, &self.list_place);
        let is_next = [0, self.address()].contains(&turns.turn.load(Relaxed));
        let may_start = is_next && self.lacks_for_list(bytes) == 0;
        if !may_start && self.bytes(Purpose::Lists) == 0 {
            let round = turns.round.load(Relaxed);
            if !self.waits_for_list(round) {
                place.since.store(round, Relaxed);
            }
            place.wanted.store(bytes, Relaxed);
            place.asked_in.store(round, Relaxed);
            turns.asked_in.store(round, Relaxed);
        }
        may_start
    }

    /// Notes that a long list of the connection has begun or ended.
    pub(super) fn note_list(&self) {
        let turns = &self.pool().list_turns;
        self.list_place.since.store(turns.round.load(Relaxed), Relaxed);
        self.list_place.wanted.store(0, Relaxed);
        _ = turns.turn.compare_exchange(self.address(), 0, Relaxed, Relaxed);
    }

    fn waits_for_list(&self, round: u64) -> bool {
        let ListPlace { wanted, asked_in, .. } = &self.list_place;
        wanted.load(Relaxed) > 0 && round <= asked_in.load(Relaxed) + GONE_ROUNDS
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

impl Pool {
    /// Gives the turn, if a connection needs it. Returns the connections that must be closed for it.
    pub(crate) fn next_round<T>(
        &self,
        connections: impl FnOnce() -> Vec<(Arc<Account>, T)>,
    ) -> Vec<T> {
        let turns = &self.list_turns;
        let round = turns.round.fetch_add(1, Relaxed) + 1;
        let is_asked = round <= turns.asked_in.load(Relaxed) + GONE_ROUNDS;
        let decided = is_asked.then(|| decide(round, connections())).flatten();
        let (turn, closed) = decided.unwrap_or_default();
        turns.turn.store(turn, Relaxed);
        closed
    }
}

/// Returns the address of the account that gets the turn, and the connections to close.
fn decide<T>(round: u64, mut connections: Vec<(Arc<Account>, T)>) -> Option<(usize, Vec<T>)> {
    let age = |account: &Account| round.saturating_sub(account.list_place.since.load(Relaxed));
    let waiting = connections.iter().map(|(it, _)| it).filter(|it| it.waits_for_list(round));
    let next = Arc::clone(waiting.max_by_key(|it| age(it)).filter(|it| age(it) >= PATIENT_ROUNDS)?);
    connections.retain(|(it, _)| it.bytes(Purpose::Lists) > 0 && age(it) >= SLOW_ROUNDS);
    // The oldest lists go last, because they are nearest to their end.
    connections.sort_by_cached_key(|(it, _)| Reverse(age(it)));
    let mut lacking = next.lacks_for_list(next.list_place.wanted.load(Relaxed));
    let mut closed = Vec::new();
    while lacking > 0 {
        let Some((slow, connection)) = connections.pop() else {
            return (age(&next) >= SLOW_ROUNDS).then(|| (next.address(), Vec::new()));
        };
        lacking = lacking.saturating_sub(slow.bytes(Purpose::Lists));
        closed.push(connection);
    }
    Some((next.address(), closed))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Long lists may take 40 MiB.
    fn accounts() -> [Arc<Account>; 4] {
        let pool = Arc::new(Pool::default());
        pool.resize(80 * MIB, 0, false);
        [(); 4].map(|()| Account::of(&pool))
    }

    /// Returns the numbers of the connections to close.
    fn round(all: &[Arc<Account>; 4]) -> Vec<usize> {
        all[0].pool().next_round(|| all.iter().cloned().zip(0..).collect())
    }

    #[test]
    fn slow_readers_are_closed_only_for_a_list_that_waits_and_it_gets_their_room() {
        let all = accounts();
        let _older = all[0].charge(Purpose::Lists, 18 * MIB);
        round(&all);
        let newer = all[1].charge(Purpose::Lists, 18 * MIB);
        assert!((0..2 * SLOW_ROUNDS).all(|_| round(&all).is_empty()));
        for _ in 1..PATIENT_ROUNDS {
            assert!(!all[2].has_room_for_list(4 * MIB) && round(&all).is_empty());
            assert!(!all[3].has_room_for_list(4 * MIB));
        }
        assert_eq!(round(&all), [1]);
        drop(newer);
        assert!(!all[3].has_room_for_list(4 * MIB) && all[2].has_room_for_list(4 * MIB));
        assert!(all[3].has_room_for_list(MIB / 4), "a short list needs no turn");
        let _started = all[2].charge(Purpose::Lists, 4 * MIB);
        assert!(all[3].has_room_for_list(4 * MIB));
    }

    #[test]
    fn readers_that_finish_their_lists_are_never_closed_but_take_turns() {
        let all = accounts();
        let reading = all[0].charge(Purpose::Lists, 0);
        for number in 0..SLOW_ROUNDS {
            reading.set(15 * MIB + number);
            assert!(all[1].has_room_for_list(MIB) && !all[2].has_room_for_list(20 * MIB));
            assert!(round(&all).is_empty());
        }
        assert!(!all[1].has_room_for_list(MIB));
        // The turn ends when its connection gives up.
        (0..=GONE_ROUNDS).for_each(|_| drop(round(&all)));
        assert!(all[1].has_room_for_list(MIB));
    }
}
