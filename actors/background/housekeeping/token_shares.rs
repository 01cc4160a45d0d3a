//! Raises the alarm for a token that holds most of a resource, and frees what revoked tokens hold.

use std::time::Duration;

use quorate_core::health::Greed;
use quorate_core::wire::forward::Request;
use quorate_protocol::types::SessionId;
use quorate_state::kv::Command;

use crate::gateway::Gateway;
use crate::messages::reply::Reply;
use crate::node_status::NodeStatus;
use crate::runtime::clock::unix_ms;

/// The most sessions that are closed in one round, so that other writes wait little.
const CLOSED_AT_ONCE: usize = 2_048;

/// Up to one in this many of `limits.sessions` are left to expire. The writes that a revocation has
/// interrupted can be resolved only while their sessions last.
const FEW_SESSIONS: u64 = 32;

/// How long the alarm lasts after the node has closed connections to free memory.
const CLOSING_ALARM: Duration = Duration::from_secs(60);

pub(super) fn examine(gateway: &Gateway, node_status: &NodeStatus) {
    let cause = greed(gateway, node_status).or_else(|| closing(node_status));
    if node_status.findings.get().greed != cause {
        node_status.findings.update(|found| found.greed.clone_from(&cause));
    }
    gateway.client_stats.close_abandoned();
    if node_status.leads() {
        close_abandoned_sessions(gateway);
    }
}

fn closing(node_status: &NodeStatus) -> Option<String> {
    let text = "has closed connections within the last minute, because its memory ran short: quorate \
                events names them. Stop their programs, or give the node more memory";
    node_status
        .memory()
        .pressure
        .has_closed_within(CLOSING_ALARM, node_status.clock.now())
        .then(|| text.to_owned())
}

fn greed(
    Gateway { state, settings, slots, .. }: &Gateway,
    node_status: &NodeStatus,
) -> Option<String> {
    let (access, _) = state.access.get()?;
    let mut greed = Greed::among(&access);
    for (kind, shares) in slots.crowded() {
        let (what, setting) = kind.words();
        greed.count(&shares, slots.limit(kind), &format!("{what} ({setting})"));
    }
    let watches = settings.queues.watches.watches as u64;
    greed.count(&state.watches.get(), watches, "watches (limits.watches)");
    // The rest is the same on all nodes, so the leader reports it.
    if node_status.leads() {
        let state = state.read();
        greed.sessions(state.session_shares(), settings.queues.sessions);
        greed.space(&state, node_status.shared.quota_bytes(), node_status.shared.full());
        greed.history(state.history(), settings.room.policy.recent_ms, unix_ms());
    }
    greed.cause()
}

/// Uses the command of a client's `bye`, which every version reads. A repeated one does nothing.
fn close_abandoned_sessions(gateway: &Gateway) {
    let least = gateway.settings.queues.sessions / FEW_SESSIONS;
    let sessions = gateway.state.read().abandoned_sessions(least);
    let close = |session: SessionId| {
        Request::Propose(Command::CloseSession { session: session.get() }.encode())
    };
    gateway.local.execute(sessions.take(CLOSED_AT_ONCE).map(|it| (close(it), Reply::nobody())));
}
