//! Decides from each measurement whether connections must be closed to free memory.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_sync::Published;
use tokio::sync::Notify;

use crate::settings::MemoryTable;

/// From this percentage of the memory on, the node closes connections even if their accounts are
/// within the allowance, because it is about to be killed. Its code needs some of the rest.
const CRITICAL_PERCENT: u64 = 93;
/// Such a round is repeated only if the memory has risen by one part in this many.
const RISE_PARTS: u64 = 200;
/// The allocator may need this long to return the memory of closed connections.
const RETURN_TIME: Duration = Duration::from_secs(3);

/// Why connections must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Clients hold more than their allowance.
    OfClients = 1,
    /// The memory is nearly used up and still rises. Something may hold memory without a charge.
    Critical = 2,
}

/// What the thread that measures and the task that closes connections tell each other.
#[derive(Debug, Default)]
pub(crate) struct Pressure {
    /// The lowest use since the last critical shortage.
    lowest_bytes: AtomicU64,
    /// The worst [`Shortage`] for which no connections have been closed yet; 0 for none.
    pending: AtomicU8,
    is_pending: Notify,
    /// What the recently closed connections held, and when the last one was closed.
    closed: Published<(u64, Moment)>,
}

impl Pressure {
    /// Takes a measurement: `used` bytes in all, of which clients hold `excess` beyond their allowance.
    pub(super) fn judge(&self, table: &MemoryTable, used: u64, excess: u64) {
        let lowest = self.lowest_bytes.fetch_min(used, Relaxed);
        let is_critical = used >= table.total / 100 * CRITICAL_PERCENT;
        let shortage = if is_critical && used > lowest + table.total / RISE_PARTS {
            self.lowest_bytes.store(used, Relaxed);
            Shortage::Critical
        } else if excess > 0 && table.is_enforced(used) {
            Shortage::OfClients
        } else {
            return;
        };
        self.pending.fetch_max(shortage as u8, Relaxed);
        self.is_pending.notify_one();
    }

    pub(super) fn take_shortage(&self) -> Option<Shortage> {
        let pending = self.pending.swap(0, Relaxed);
        [Shortage::OfClients, Shortage::Critical].into_iter().find(|it| *it as u8 == pending)
    }

    /// Waits until connections must be closed.
    pub(crate) async fn shortage(&self) -> Shortage {
        loop {
            self.is_pending.notified().await;
            if let Some(shortage) = self.take_shortage() {
                return shortage;
            }
        }
    }

    /// Notes that connections with this much memory were closed.
    pub(crate) fn note_closed(&self, bytes: u64, now: Moment) {
        self.closed.set((self.returning_bytes(now) + bytes, now));
    }

    /// Whether connections were closed within this time.
    pub(crate) fn has_closed_within(&self, time: Duration, now: Moment) -> bool {
        let (bytes, closed) = self.closed.copy();
        bytes > 0 && now.since(closed) < time
    }

    /// How many bytes are about to be returned by connections that were closed.
    pub(super) fn returning_bytes(&self, now: Moment) -> u64 {
        let (bytes, closed) = self.closed.copy();
        if now.since(closed) < RETURN_TIME { bytes } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_closed_for_an_excess_or_for_memory_that_rises_near_the_limit() {
        let table = MemoryTable::of(1_000 << 20, 0, 0);
        let pressure = Pressure::default();
        let judge = |mib: u64, excess| {
            pressure.judge(&table, mib << 20, excess);
            pressure.take_shortage()
        };
        assert_eq!([judge(740, 1), judge(920, 0)], [None, None]);
        assert_eq!(judge(750, 1), Some(Shortage::OfClients));
        assert_eq!(judge(950, 1), Some(Shortage::Critical));
        // Memory that stays high may be the data's, and more closing would not help.
        assert_eq!([judge(950, 0), judge(954, 0), judge(945, 0)], [None; 3]);
        assert_eq!(judge(951, 0), Some(Shortage::Critical));
    }

    #[test]
    fn closed_connections_count_as_returning_for_a_while() {
        let pressure = Pressure::default();
        let at = |seconds| Moment(0) + Duration::from_secs(seconds);
        pressure.note_closed(5, at(10));
        pressure.note_closed(7, at(12));
        assert_eq!([14, 15].map(|time| pressure.returning_bytes(at(time))), [12, 0]);
    }
}
