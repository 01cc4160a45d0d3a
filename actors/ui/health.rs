//! The line at the top of the page: the cluster's health as this node sees it.

use std::collections::BTreeMap;

use quorate_core::health::{Condition, Health, Verdict, assess, names, quorum};
use quorate_core::types::NodeId;
use quorate_core::wire::client::Status;
use serde_json::{Value, json};

use super::collector::NodeState;
use crate::shared::space::LOW_SPACE;
use crate::shared::view::View;

type Nodes = BTreeMap<NodeId, NodeState>;

/// Returns the verdict, its severity and an explanation.
pub(super) fn headline(states: &Nodes, view: &View) -> Value {
    let reports = reports(states, view);
    let health = assess(&reports.iter().collect::<Vec<_>>());
    let is_asking = view.members().iter().any(|member| !states.contains_key(&member.id));
    let is_full = |it: &Status| it.role == "leader" && it.alarms.iter().any(|it| it == LOW_SPACE);
    let sentence = sentence(health.clone());
    match health.verdict {
        Verdict::Split => json!(["two clusters", "bad", health.split]),
        _ if reports.iter().any(is_full) => {
            json!(["no writes", "bad", format!("the leader is short of disk space; {sentence}")])
        }
        Verdict::Healthy => json!(["healthy", "good", sentence]),
        Verdict::Degraded => json!(["degraded", "warn", sentence]),
        Verdict::Stalled => json!(["stalled", "bad", sentence]),
        _ if is_asking => json!(["unknown", "warn", "the other nodes are being asked"]),
        Verdict::Unknown => json!(["unknown", "warn", health.summary()]),
        Verdict::NoLeader => json!(["no leader", "warn", "the voters are electing one"]),
        Verdict::NoQuorum => without_quorum(&health, states, view.node()),
    }
}

/// The line is short, so the members that do not answer are named together, at its end.
fn sentence(mut health: Health) -> String {
    let away = health.members.extract_if(.., |it| it.condition == Condition::Unreachable);
    let away = names(away.map(|it| it.member.id));
    let mut parts = vec![health.summary()];
    parts.extend(health.faults());
    if !away.is_empty() {
        parts.push(format!("{away} away"));
    }
    parts.join("; ")
}

fn reports(states: &Nodes, view: &View) -> Vec<Status> {
    let current = states.values().filter(|state| state.away.is_none());
    let latest = current.filter_map(|state| state.report.as_ref());
    let mut reports: Vec<Status> = latest.map(|report| report.status.clone()).collect();
    // Older versions do not report the members.
    for report in reports.iter_mut().filter(|report| report.members.is_empty()) {
        report.members = view.members();
    }
    reports
}

/// Nodes count as down only if they refuse connections. Silent nodes may have a quorum of their
/// own.
fn without_quorum(health: &Health, states: &Nodes, own: NodeId) -> Value {
    if health.members.is_empty() {
        return json!(["unknown", "warn", format!("n{own} has not joined a cluster yet")]);
    }
    let away =
        health.members.iter().filter(|it| it.votes && it.condition == Condition::Unreachable);
    let away: Vec<NodeId> = away.map(|it| it.member.id).collect();
    let why = |id| states.get(id).and_then(|state| state.away.as_deref());
    let named = names(away.iter().copied());
    if away.iter().all(|id| why(id) == Some("connection refused")) {
        let needed = quorum(health.voters);
        let sentence = format!("{}, {needed} are needed: start {named}", health.summary());
        return json!(["no quorum", "bad", sentence]);
    }
    let sentence = format!("n{own} does not reach {named}: they may be down, or serve without it");
    json!(["cut off", "bad", sentence])
}
