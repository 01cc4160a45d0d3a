//! Reports where a node's memory is.

use super::report::{ClientRow, MemoryRow};
use crate::budget::Purpose;
use crate::node_status::NodeStatus;

pub(super) fn row<'a>(
    node_status: &NodeStatus,
    clients: impl Iterator<Item = &'a ClientRow>,
) -> MemoryRow {
    let holders = clients.filter(|row| row.rates.memory_bytes > 0);
    let largest = holders.max_by_key(|row| row.rates.memory_bytes);
    MemoryRow {
        largest: largest.map(|row| row.who.clone()),
        largest_bytes: largest.map_or(0, |row| row.rates.memory_bytes),
        ..MemoryRow::of(node_status)
    }
}

impl MemoryRow {
    /// The figures that name no client.
    pub(crate) fn of(node_status: &NodeStatus) -> Self {
        let (applied, pool) = (node_status.shared.applied_summary(), node_status.pool());
        Self {
            node: node_status.node().0,
            limit_bytes: node_status.memory_bytes(),
            used_bytes: node_status.memory().charged_bytes(),
            data_bytes: applied.summary.state_bytes,
            history_bytes: applied.history.memory_bytes,
            connections_bytes: pool.bytes(Purpose::Connections),
            streams_bytes: pool.bytes(Purpose::Streams),
            requests_bytes: pool.bytes(Purpose::Input) + pool.bytes(Purpose::Requests),
            replies_bytes: pool.bytes(Purpose::Lists) + pool.bytes(Purpose::Replies),
            sockets_bytes: node_status.memory().socket_bytes(),
            allowance_bytes: pool.allowance(),
            ..Self::default()
        }
    }

    /// The parts of the memory, by name. `other` is the process, the log, a running checkpoint and
    /// the allocator's overhead.
    #[must_use]
    pub fn parts(&self) -> [(&'static str, u64); 8] {
        let mut parts = [
            ("data", self.data_bytes),
            ("history", self.history_bytes),
            ("connections", self.connections_bytes),
            ("streams", self.streams_bytes),
            ("requests", self.requests_bytes),
            ("replies", self.replies_bytes),
            ("sockets", self.sockets_bytes),
            ("other", 0),
        ];
        parts[7].1 = self.used_bytes.saturating_sub(parts.iter().map(|(_, bytes)| bytes).sum());
        parts
    }
}
