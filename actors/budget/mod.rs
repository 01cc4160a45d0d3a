//! The resources that the clients of a node share and can use up. A caller that finds a budget busy
//! waits for its turn. Budgets are taken in the order of the fields of `Budgets`, so no two callers
//! wait for each other.
//!
//! Budgets decide whose turn it is. The memory that a turn stands for counts in the one [`Pool`].

mod answer_room;
mod connection_slots;
mod fair_queue;
mod fair_semaphore;
mod list_turns;
mod memory_pool;
mod nonblocking;
mod recent_work;
mod shared_values;
#[cfg(test)]
mod tests;

pub use answer_room::ROOM_INTERVAL;
pub use connection_slots::{ConnectionSlot, ConnectionSlots, Kind};
pub use fair_queue::Owner;
pub(crate) use fair_semaphore::Lending;
pub use fair_semaphore::{Budget, Turn};
pub(crate) use list_turns::ROUND;
pub use memory_pool::{
    Account, CONNECTION_BYTES, Charge, FULL_SOCKET_BYTES, Pool, Purpose, STREAM_BYTES, WATCH_BYTES,
    peak_of_charges,
};
pub use nonblocking::Share;
use nonblocking::Shares;
pub(crate) use recent_work::RecentWork;
pub use shared_values::{SharedCharge, SharedValue};

use crate::settings::Queues;

/// How many connections and sessions are kept beyond their limits, for operators.
pub const SPARE: usize = 16;

/// How many calls may wait for each one that runs.
const WAITING_PER_CALL: usize = 16;
/// The most calls without a valid token that run at a time.
const ANONYMOUS_CALLS: usize = 64;
/// The most lease renewals in progress. They are all applied with one advance of the cluster clock.
const RENEWALS: usize = 4_096;
/// The most large ranges that are read at a time, and the most transactions that hold some.
const LARGE_READS: usize = 8;
/// The most work that one write is charged for, in bytes touched. A connection may have two writes of
/// this size in progress.
pub(crate) const LONG_WRITE_BYTES: usize = 16 << 20;
/// Requests up to this size need no turn; the limit on calls bounds their total size.
pub const SMALL_REQUEST_BYTES: usize = 64 << 10;
/// Values up to this size are loaded from their files without a turn.
pub(crate) const SHORT_LOAD_BYTES: usize = 64 << 10;

/// A node's budgets.
#[derive(Debug)]
pub struct Budgets {
    /// Calls by HTTP and of etcd's API.
    pub(crate) calls: Budget,
    /// Such calls without a valid token, while the cluster requires one.
    pub(crate) anonymous: Budget,
    /// Renewals from the streams of etcd's API.
    pub renewals: Budget,
    /// The bytes of large requests, until they are executed.
    pub requests: Budget,
    /// The memory of long transactions, from before they are decoded until they are answered.
    pub(crate) decoded: Budget,
    /// Transactions that hold large ranges. Once admitted, one gets room for its further ranges at once,
    /// or two could wait for each other. So only their number limits how far they overdraw the pool.
    pub(crate) large_reads: Budget,
    /// The threads that read large ranges.
    pub(crate) readers: Budget,
    /// The bytes that long writes touch in the state machine, until they are answered.
    pub(crate) long_writes: Budget,
    /// The bytes of long values that were loaded from files, until they are sent. This orders the
    /// reads of the disk. An answer that has begun cannot wait for the pool, in which it holds room.
    pub(crate) loads: Budget,
    /// The size of the cache of events that are encoded once for many streams. It belongs to no
    /// connection, and nobody waits for it: beyond it, each stream encodes its own.
    shared_events: Shares,
}

impl Budgets {
    /// The budgets of a node with these bounds.
    #[must_use]
    pub fn of(queues: &Queues) -> Self {
        let calls = queues.http_requests;
        let bytes = usize::try_from(queues.arriving_bytes).unwrap_or(usize::MAX);
        let of_calls = |total: usize| {
            Budget::new(total, total.saturating_mul(WAITING_PER_CALL), "limits.http_requests")
        };
        // Other budgets need no limit on waiters: only calls and streams wait, which are limited.
        let of = |total, setting| Budget::new(total, usize::MAX, setting);
        Self {
            calls: of_calls(calls),
            anonymous: of_calls(ANONYMOUS_CALLS.min(calls)),
            renewals: of(RENEWALS, "limits.watches"),
            requests: of(bytes, "limits.arriving_bytes"),
            decoded: of(queues.list_bytes / 2, "runtime.memory_bytes"),
            large_reads: of(LARGE_READS, "limits.http_requests"),
            readers: of(LARGE_READS, "limits.http_requests"),
            long_writes: of(4 * LONG_WRITE_BYTES, "limits.http_requests"),
            loads: of(queues.list_bytes, "runtime.memory_bytes"),
            shared_events: Shares::of(bytes),
        }
    }

    /// The budget whose refusals name the node's memory, for calls that find no room in the pool.
    pub(crate) fn memory(&self) -> &Budget {
        &self.decoded
    }

    /// The right to keep this many bytes of encoded events for several streams, if there is room.
    #[must_use]
    pub fn share_events(&self, bytes: usize) -> Option<Share> {
        self.shared_events.take(bytes)
    }
}
