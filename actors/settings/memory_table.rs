//! Divides a node's memory. actors/budget/README.md shows this table with figures.

use quorate_core::capacity::Capacity;

const MIB: u64 = 1 << 20;

/// From this percentage of the memory on, clients may hold only what the table allows them.
const ENFORCED_PERCENT: u64 = 75;
/// Between these percentages, what clients may hold shrinks to [its least](MemoryTable::least).
const SHRINKS_FROM_PERCENT: u64 = 82;
const SHRINKS_TO_PERCENT: u64 = 90;

/// How many bytes each part of a node may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryTable {
    /// The node's whole memory.
    pub total: u64,
    /// What an idle node needs without any data.
    pub process: u64,
    /// The quota.
    pub data: u64,
    /// The history's memory.
    pub history: u64,
    /// The old versions that a running checkpoint keeps, and sled's cache.
    pub checkpoint: u64,
    /// The entries that are not applied yet, on their way to followers, or kept for them.
    pub log: u64,
    /// All that clients cause. See [`Pool`](crate::budget::Pool).
    pub clients: u64,
}

/// How many bytes are in use at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InUse {
    /// All that the kernel would charge; 0 if that is unknown.
    pub(crate) total: u64,
    pub(crate) data: u64,
    pub(crate) history: u64,
    pub(crate) connections: u64,
}

impl MemoryTable {
    /// The default table, given what the settings allow for sled's cache and the log. Clients get
    /// what the other rows leave of nine tenths. The last tenth is for the allocator's overhead.
    #[must_use]
    pub fn of(total: u64, cache_bytes: u64, log: u64) -> Self {
        let Capacity { quota_bytes: data, history_memory_bytes: history, .. } =
            Capacity::of_memory(total);
        let checkpoint = total / 8 + cache_bytes;
        let others = Self { total, process: 16 * MIB, data, history, checkpoint, log, clients: 0 };
        Self { clients: (total / 10 * 9).saturating_sub(others.sum()).max(total / 8), ..others }
    }

    /// The rows, with their names.
    #[must_use]
    pub fn rows(&self) -> [(&'static str, u64); 6] {
        [
            ("the process", self.process),
            ("the data", self.data),
            ("the history", self.history),
            ("a checkpoint", self.checkpoint),
            ("the log", self.log),
            ("clients", self.clients),
        ]
    }

    /// The sum of the rows.
    #[must_use]
    pub fn sum(&self) -> u64 {
        self.rows().iter().fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }

    /// The table after the node's memory has changed to `total`.
    pub(crate) fn resized(self, total: u64) -> Self {
        if total == self.total {
            return self;
        }
        let scaled = |bytes: u64| bytes / self.total.div_ceil(MIB).max(1) * total.div_ceil(MIB);
        Self { clients: scaled(self.clients), ..Self::of(total, 0, self.log) }
    }

    /// What clients may hold beyond their connections, however little memory is left.
    pub(crate) fn least(&self) -> u64 {
        self.clients.min(self.total / 4) / 4
    }

    /// What clients may hold now, beyond their connections. They may borrow what the data and the
    /// history do not use. Near the limit they get less, whatever has taken the memory.
    pub(crate) fn allowance(&self, used: InUse) -> u64 {
        let default = Capacity::of_memory(self.total);
        let rows =
            self.data.min(default.quota_bytes) + self.history.min(default.history_memory_bytes);
        let unused = rows.saturating_sub(used.data + used.history);
        let whole = self.clients.saturating_add(unused).saturating_sub(used.connections);
        let steps = SHRINKS_TO_PERCENT - SHRINKS_FROM_PERCENT;
        let left = SHRINKS_TO_PERCENT.saturating_sub(self.percent(used.total)).min(steps);
        self.least() + whole.saturating_sub(self.least()) / steps * left
    }

    /// How many bytes may be read from clients before the next measurement: a quarter of what is left
    /// of nine tenths. A request may take several times its size, and closing a connection takes time.
    pub(crate) fn input(&self, used_bytes: u64) -> u64 {
        ((self.total / 10 * 9).saturating_sub(used_bytes) / 4).max(self.total >> 10)
    }

    /// How many bytes long lists may take before the next measurement. Short ones always fit.
    pub(crate) fn headroom(&self, used_bytes: u64) -> u64 {
        (self.total / 10 * 9).saturating_sub(used_bytes).max(self.total / 100)
    }

    /// Whether the node closes connections if clients exceed their allowance.
    pub(crate) fn is_enforced(&self, used_bytes: u64) -> bool {
        self.percent(used_bytes) >= ENFORCED_PERCENT
    }

    /// Whether the node is near its limit, where the allowance shrinks.
    pub(crate) fn is_tight(&self, used_bytes: u64) -> bool {
        self.percent(used_bytes) > SHRINKS_FROM_PERCENT
    }

    fn percent(&self, bytes: u64) -> u64 {
        bytes / (self.total / 100).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_borrow_unused_room_and_get_less_near_the_limit() {
        let table = MemoryTable::of(256 * MIB, 2 * MIB, 16 * MIB);
        let allowed = |percent: u64, data: u64, connections: u64| {
            let total = 256 * MIB / 100 * percent;
            let (data, connections) = (data * MIB, connections * MIB);
            table.allowance(InUse { total, data, history: table.history, connections }) / MIB
        };
        assert_eq!([allowed(0, 80, 0), allowed(82, 99, 0), allowed(0, 80, 8)], [58, 58, 50]);
        assert_eq!([allowed(0, 0, 0), allowed(0, 60, 0)], [138, 78]);
        assert_eq!([86, 90, 120].map(|percent| allowed(percent, 80, 0)), [36, 14, 14]);
        assert_eq!(allowed(0, 80, 200), 14);
    }

    #[test]
    fn what_the_history_has_borrowed_is_not_lent_to_clients_too() {
        let table = MemoryTable::of(1 << 30, 8 * MIB, 56 * MIB);
        let allowed = |history| table.allowance(InUse { history, ..InUse::default() }) / MIB;
        assert_eq!(allowed(table.history) - allowed(table.history + 40 * MIB), 40);
    }

    #[test]
    fn a_quota_beyond_the_memory_lends_nothing() {
        let table = MemoryTable::of(256 * MIB, 2 * MIB, 16 * MIB);
        let generous = MemoryTable { data: 8 << 30, history: 8 << 30, ..table };
        assert_eq!(generous.allowance(InUse::default()), table.allowance(InUse::default()));
    }

    #[test]
    fn a_lowered_limit_lowers_the_row_of_the_clients() {
        let table = MemoryTable::of(1 << 30, 8 * MIB, 56 * MIB);
        assert_eq!(table.resized(1 << 30), table);
        assert_eq!(table.resized(256 * MIB).clients / MIB, table.clients / 4 / MIB);
    }
}
