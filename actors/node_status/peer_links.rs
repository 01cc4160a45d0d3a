//! The round trip to each peer, and the means to send on the connections that peers have dialled.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::wire::peer::encode_message;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::RoundTrip;
use quorate_raft::Message;
use quorate_sync::Published;
use tokio::sync::watch;

use super::cluster_conflicts::Conflicts;
use super::duplicate_members::Duplicates;
use super::peer_traffic::Traffic;
use crate::runtime::sockets::websocket::Sender;

/// If a round trip takes at least this long, extra messages are sent to avoid a round trip.
const DISTANT: Duration = Duration::from_millis(1);

/// What a node knows of its connections to other nodes.
#[derive(Debug, Default)]
pub struct PeerLinks {
    /// The round trips to the peers.
    pub round_trips: RoundTrips,
    /// What the connections have carried.
    pub traffic: Traffic,
    /// The reverse direction of each incoming Raft connection.
    pub return_paths: ReturnPaths,
    /// The peers that belong to another cluster, or to another bootstrap of this one.
    pub conflicts: Conflicts,
    /// The members that are connected twice.
    pub duplicates: Duplicates,
}

/// The current round trip to each peer; `None` if its last ping went unanswered.
#[derive(Debug, Default)]
pub struct RoundTrips(Published<BTreeMap<NodeId, Option<Duration>>>);

impl RoundTrips {
    /// All round trips, sorted by peer.
    pub fn all(&self) -> Vec<(NodeId, Duration)> {
        self.0.get().iter().filter_map(|(peer, time)| Some((*peer, (*time)?))).collect()
    }

    pub(crate) fn rows(&self) -> Vec<RoundTrip> {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.all().into_iter().map(|(id, time)| RoundTrip { id, micros: micros(time) }).collect()
    }

    pub(crate) fn is_distant(&self, peer: NodeId) -> bool {
        self.0.get().get(&peer).is_some_and(|time| *time >= Some(DISTANT))
    }

    pub(crate) fn set(&self, peer: NodeId, time: Duration) {
        self.0.update(|all| all.insert(peer, Some(time)));
    }

    /// The peers whose connection is open but carries nothing, as through a stalled proxy.
    pub(crate) fn silent(&self) -> Vec<NodeId> {
        self.0.get().iter().filter(|(_, time)| time.is_none()).map(|(peer, _)| *peer).collect()
    }

    pub(crate) fn set_silent(&self, peer: NodeId) {
        self.0.update(|all| all.insert(peer, None));
    }

    pub(crate) fn forget(&self, peer: NodeId) {
        self.0.update(|all| all.remove(&peer));
    }
}

/// The newest message for each peer. A new message replaces an earlier one that is not written yet.
#[derive(Debug, Default)]
pub struct ReturnPaths(Published<BTreeMap<NodeId, watch::Sender<Bytes>>>);

impl ReturnPaths {
    /// Sends a message if the peer is connected.
    pub(crate) fn send(&self, to: NodeId, message: &Message) {
        if let Some(path) = self.0.get().get(&to) {
            let mut frame = BytesMut::new();
            encode_message(&mut frame, message);
            path.send_replace(frame.freeze());
        }
    }

    /// Writes the peer's messages to its connection, until that closes.
    pub async fn serve(&self, peer: NodeId, sender: Sender) {
        let mut frames = self.0.update(|all| {
            all.retain(|_, path| !path.is_closed());
            all.entry(peer).or_default().subscribe()
        });
        while frames.changed().await.is_ok() {
            let frame = frames.borrow_and_update().clone();
            if sender.binary(&frame).await.is_err() {
                return;
            }
        }
    }
}
