//! Estimates how far away the other members and a client are.

use std::net::IpAddr;
use std::time::Duration;

use quorate_protocol::types::{Membership, NodeId};

use crate::node_status::NodeStatus;

/// With a shorter round trip to the leader, relaying costs more than it saves.
const FAR: Duration = Duration::from_millis(2);
/// Like `FAR`, for a loopback address, where a few milliseconds only mean that the machine is busy.
const FAR_ON_LOOPBACK: Duration = Duration::from_millis(15);

/// The voters that are far away, with their round trips.
pub(super) fn far_voters(
    node_status: &NodeStatus,
    members: &Membership,
) -> Vec<(NodeId, Duration)> {
    let mut all = node_status.peers.round_trips.all();
    all.retain(|(peer, time)| members.votes(*peer) && *time >= far_from(members, *peer));
    all
}

/// See [`Situation::distance`](quorate_core::tunnel::Situation::distance).
pub(super) fn to_leader(
    node_status: &NodeStatus,
    members: &Membership,
    leader: Option<NodeId>,
) -> Option<Duration> {
    match measured(node_status, leader) {
        Some((leader, time)) => (time >= far_from(members, leader)).then_some(time),
        None => far_voters(node_status, members).into_iter().map(|(_, time)| time).max(),
    }
}

/// Whether the leader is clearly close. It may have seemed far away while the machines were busy.
pub(super) fn is_close(
    node_status: &NodeStatus,
    members: &Membership,
    leader: Option<NodeId>,
) -> bool {
    measured(node_status, leader).is_some_and(|(leader, time)| time < far_from(members, leader) / 2)
}

/// Whether a client runs on this node's machine, while all other members run elsewhere. This test
/// is more reliable than timing a program that has just started.
pub(super) fn is_beside(members: &Membership, own: NodeId, client: IpAddr) -> bool {
    let client = client.to_canonical();
    let is_here = |ip: IpAddr| ip.is_loopback() || Some(ip) == address(members, own);
    is_here(client)
        && members.ids().all(|id| id == own || !address(members, id).is_some_and(is_here))
}

fn measured(node_status: &NodeStatus, peer: Option<NodeId>) -> Option<(NodeId, Duration)> {
    node_status.peers.round_trips.all().into_iter().find(|(id, _)| Some(*id) == peer)
}

fn far_from(members: &Membership, peer: NodeId) -> Duration {
    if address(members, peer).is_some_and(|ip| ip.is_loopback()) { FAR_ON_LOOPBACK } else { FAR }
}

/// A member's IP address, if it is known without a DNS look-up.
fn address(members: &Membership, id: NodeId) -> Option<IpAddr> {
    match members.member(id)?.peer.rsplit_once(':')?.0 {
        "localhost" => Some([127, 0, 0, 1].into()),
        host => host.trim_matches(['[', ']']).parse().ok(),
    }
}
