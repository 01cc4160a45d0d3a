//! What the page shows at each node: the leader's crown, how long the node is silent, and the state
//! of its disk and links.

use quorate_actors::peer_actor::dial_errors::Cause;
use quorate_actors::runtime::clock::millis;
use quorate_core::health::election_timeout;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{DISK_HANGS, LOW_SPACE, SLOW_DISK, Status};
use serde_json::{Value, json};

use super::collector::{NodeState, Nodes, PAUSE};
use super::report::Report;

/// Adds the signs of node `id` to its fields.
pub(super) fn add(fields: &mut Value, id: NodeId, states: &Nodes, crown: Option<NodeId>) {
    let Some(state) = states.get(&id) else { return };
    if crown == Some(id) {
        fields["crowned"] = json!(true);
    } else if fields["role"] == "leader" {
        fields["role"] = json!("ex-leader");
    }
    if is_down(state) {
        fields["down"] = json!(true);
    }
    if let Some(ms) = state.silent_ms {
        fields["silent"] = json!(rounded(ms));
    }
    if let Some(report) = state.current() {
        fields["disk"] = json!(disk(report));
        fields["unlinked"] = json!(report.status.disconnected);
    } else if states.values().any(|reporter| confirms(reporter, id, state)) {
        fields["vouched"] = json!(true);
    }
}

/// Whether a node refuses connections. One that is only silent may run, and be cut off.
pub(super) fn is_down(state: &NodeState) -> bool {
    state.away.as_ref().is_some_and(|it| matches!(it.cause, Cause::NothingListens | Cause::Dropped))
}

/// Rounds a growing time down, so that a long one needs only one update a second.
pub(super) fn rounded(ms: u64) -> u64 {
    let unit = if ms < 10_000 { 100 } else { 1_000 };
    ms / unit * unit
}

fn disk(report: &Report) -> Option<&'static str> {
    let signs = [(DISK_HANGS, "hangs"), (LOW_SPACE, "full"), (SLOW_DISK, "slow")];
    signs.into_iter().find(|(alarm, _)| report.status.has_alarm(alarm)).map(|(_, sign)| sign)
}

/// Whether `reporter` has heard from node `id` since `id` stopped answering this node.
fn confirms(reporter: &NodeState, id: NodeId, silent: &NodeState) -> bool {
    let Some(Report { status, .. }) = reporter.current() else { return false };
    contact_ms(status, id).is_some_and(|ms| {
        let is_newer =
            reporter.last_seen.age_ms() + ms + millis(PAUSE * 2) < silent.last_seen.age_ms();
        is_newer && ms < millis(election_timeout(status))
    })
}

/// The time since the node with this status heard from `id`, which is its leader or one of its
/// followers.
fn contact_ms(status: &Status, id: NodeId) -> Option<u64> {
    if status.leader.as_ref().is_some_and(|leader| leader.id == id) {
        return status.leader_contact_ms;
    }
    let peer = status.peers.iter().find(|peer| peer.id == id.0 && peer.connected)?;
    // A new leader resets each follower's contact time without having heard from it, so require a
    // match index.
    (peer.match_index > 0).then_some(peer.last_contact_ms)
}
