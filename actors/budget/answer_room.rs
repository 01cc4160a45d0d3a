//! Decides whether a connection has room for more answers.
//!
//! Long lists get half of the clients' allowance, and all other answers a quarter. So clients that
//! read slowly are slowed long before the node would have to close connections, and a long list
//! holds up no other call. A connection that holds little always has room, so others cannot stop it.

use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::memory_pool::{Account, Purpose};

/// How often a connection that lacks room looks again. Room may come from any thread.
pub const ROOM_INTERVAL: Duration = Duration::from_millis(25);
/// A connection has room while it holds less than this. A larger list is a long one.
const LITTLE_BYTES: u64 = 512 << 10;

/// The calls of one connection that wait for room, in the order of their arrival. Otherwise a call
/// could wait for ever, or until its session has given it up.
#[derive(Debug)]
pub(super) struct WaitQueues {
    lists: Semaphore,
    replies: Semaphore,
}

impl Default for WaitQueues {
    fn default() -> Self {
        Self { lists: Semaphore::new(1), replies: Semaphore::new(1) }
    }
}

impl WaitQueues {
    fn of(&self, purpose: Purpose) -> &Semaphore {
        if purpose == Purpose::Lists { &self.lists } else { &self.replies }
    }
}

impl Purpose {
    /// What the entries of an answer count as.
    pub(crate) fn of_list(bytes: u64) -> Self {
        if bytes > LITTLE_BYTES { Self::Lists } else { Self::Replies }
    }
}

impl Account {
    /// What the connection's answers keep alive, and are expected to.
    pub(crate) fn answer_bytes(&self) -> u64 {
        self.bytes(Purpose::Lists) + self.bytes(Purpose::Replies)
    }

    /// Whether another request of the connection may be read. Its replies must be smaller than what
    /// is left for replies, so a greedy connection leaves half of that to the others.
    pub(crate) fn has_room(&self) -> bool {
        let own = self.bytes(Purpose::Replies);
        own < LITTLE_BYTES
            || own + self.pool().bytes(Purpose::Replies) < self.pool().allowance() / 4
    }

    /// Waits until a new call may start.
    pub async fn room(&self) {
        if self.has_waiters(Purpose::Replies) || !self.has_room() {
            // Boxed, so that the future of every call stays small.
            Box::pin(self.wait_in_queue(Purpose::Replies, || self.has_room())).await;
        }
    }

    /// Whether calls wait for room for this purpose. A new one must not overtake them.
    pub(crate) fn has_waiters(&self, purpose: Purpose) -> bool {
        self.wait_queues.of(purpose).available_permits() == 0
    }

    pub(crate) async fn wait_in_queue(&self, purpose: Purpose, has_room: impl Fn() -> bool) {
        let _first = self.wait_queues.of(purpose).acquire().await;
        while !has_room() {
            sleep(ROOM_INTERVAL).await;
        }
    }

    /// Whether a list of this size may be built now. A connection that waits must keep asking.
    pub(crate) fn has_room_for_list(&self, bytes: u64) -> bool {
        let is_long = Purpose::of_list(bytes) == Purpose::Lists;
        if is_long { self.asks_for_long_list(bytes) } else { self.has_room() }
    }

    /// How many bytes must be freed for a long list. It must leave room for another, so that shorter
    /// lists go on while the longest wait. Any size fits while few lists are held.
    pub(super) fn lacks_for_list(&self, bytes: u64) -> u64 {
        let allowance = self.pool().allowance();
        let needed = bytes.saturating_mul(2).min(allowance / 8 * 3);
        let held = self.bytes(Purpose::Lists) + self.pool().bytes(Purpose::Lists);
        (held + needed).saturating_sub(allowance / 2)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;
    use crate::budget::Pool;

    const MIB: u64 = 1 << 20;

    fn accounts() -> [Arc<Account>; 2] {
        let pool = Arc::new(Pool::default());
        pool.resize(80 * MIB, 0, false);
        [Account::of(&pool), Account::of(&pool)]
    }

    #[test]
    fn a_greedy_connection_loses_its_room_first_and_a_modest_one_never() {
        let [greedy, modest] = accounts();
        let [much, little] = [&greedy, &modest].map(|it| it.charge(Purpose::Replies, 0));
        let rooms = |of_greedy, of_modest| {
            much.set(of_greedy);
            little.set(of_modest);
            [greedy.has_room(), modest.has_room()]
        };
        assert_eq!(rooms(9 * MIB, MIB), [true, true]);
        assert_eq!(rooms(10 * MIB, MIB), [false, true]);
        assert_eq!(rooms(900 * MIB, MIB), [false, false]);
        assert_eq!(rooms(900 * MIB, MIB / 4), [false, true]);
    }

    #[tokio::test]
    async fn a_new_call_does_not_overtake_one_that_waits() {
        let [account, _] = accounts();
        let unsent = account.charge(Purpose::Replies, 50 * MIB);
        let mut early = pin!(account.room());
        assert!(early.as_mut().now_or_never().is_none());
        drop(unsent);
        let mut late = pin!(account.room());
        assert!(late.as_mut().now_or_never().is_none());
        early.await;
        assert!(late.now_or_never().is_some());
    }

    #[test]
    fn the_longest_lists_wait_first_and_any_list_fits_among_few() {
        let [slow, other] = accounts();
        let held = slow.charge(Purpose::Lists, 0);
        let fits = |held_mib: u64| {
            held.set(held_mib * MIB);
            [MIB / 4, 4 * MIB, 500 * MIB].map(|bytes| other.has_room_for_list(bytes))
        };
        assert_eq!(fits(10), [true, true, true]);
        assert_eq!(fits(11), [true, true, false]);
        assert_eq!(fits(500), [true, false, false]);
        assert!(slow.has_room());
    }
}
