//! Opens a new connection to each connected peer now and then. An open connection survives wrong
//! certificates, a changed secret or a new firewall rule, so it does not show that the next will work.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_protocol::types::{Member, NodeId};
use tokio::time::{sleep, timeout};

use super::dial_address::Dialler;
use super::link::{LONGEST_HANDSHAKE, connect};
use crate::node_status::NodeStatus;

/// The time between two checks while all succeed.
const INTERVAL: Duration = Duration::from_secs(10);
/// The time after a failure, or after a change of this node's files.
const PAUSE: Duration = Duration::from_secs(1);
/// The alarm needs this many failures in a row.
const FAILURES: u32 = 3;

/// Checks the connections for as long as the node runs.
pub(crate) async fn keep_checking(dialler: Dialler) {
    let findings = &dialler.node_status.findings;
    let mut failures: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut last = Instant::now();
    loop {
        sleep(PAUSE).await;
        if !findings.take_files_changed() && failures.is_empty() && last.elapsed() < INTERVAL {
            continue;
        }
        last = Instant::now();
        let peers = connected(&dialler.node_status);
        let failed = join_all(peers.into_iter().map(|peer| try_peer(&dialler, peer))).await;
        let still = connected(&dialler.node_status);
        let failed = failed.into_iter().flatten();
        let mut failed: BTreeMap<_, _> =
            failed.filter(|(id, _)| still.iter().any(|it| it.id == *id)).collect();
        failures = failed.keys().map(|id| (*id, failures.get(id).map_or(1, |it| it + 1))).collect();
        failed.retain(|id, _| failures[id] >= FAILURES);
        findings.update(|found| found.unreachable.clone_from(&failed));
    }
}

/// The other members that have an open connection.
fn connected(node_status: &NodeStatus) -> Vec<Member> {
    if node_status.first_start.is_closed() {
        return Vec::new();
    }
    let answering = node_status.peers.round_trips.all();
    let members = node_status.membership().1.members.into_iter();
    members.filter(|member| answering.iter().any(|(id, _)| *id == member.id)).collect()
}

/// Returns the peer and the reason, if no new connection can be made.
async fn try_peer(dialler: &Dialler, peer: Member) -> Option<(NodeId, String)> {
    match connect(&mut dialler.report(peer.id, peer.peer), LONGEST_HANDSHAKE).await {
        Ok(mut socket) => {
            drop(timeout(PAUSE, socket.close(None)).await);
            None
        }
        Err(error) => Some((peer.id, error.why)),
    }
}
