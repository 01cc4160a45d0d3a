//! Counts what the Raft connections to each peer carry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use prometheus_client::metrics::counter::Counter;
use quorate_protocol::types::NodeId;
use quorate_sync::Published;

use crate::runtime::histogram::Histogram;

/// The counters of all peers.
#[derive(Debug, Default)]
pub struct Traffic(Published<BTreeMap<NodeId, PeerTraffic>>);

/// The counters of one peer, which clones share.
#[derive(Clone, Debug)]
pub struct PeerTraffic {
    /// Bytes of Raft messages to the peer.
    pub sent_bytes: Counter,
    /// Bytes of Raft messages from the peer.
    pub received_bytes: Counter,
    /// Connections to the peer that broke, or could not be opened.
    pub failures: Counter,
    /// Whether the peer's machine refused the latest connection, so that no node runs there.
    pub is_down: Arc<AtomicBool>,
    /// The round trips of pings.
    pub round_trip_seconds: Histogram,
}

impl Traffic {
    /// The counters of this peer.
    pub fn of(&self, peer: NodeId) -> PeerTraffic {
        let new = || PeerTraffic {
            sent_bytes: Counter::default(),
            received_bytes: Counter::default(),
            failures: Counter::default(),
            is_down: Arc::default(),
            round_trip_seconds: Histogram::doubling(0.000_1),
        };
        let known = self.0.get().get(&peer).cloned();
        known.unwrap_or_else(|| self.0.update(|all| all.entry(peer).or_insert_with(new).clone()))
    }
}
