//! The line at the top of the page: how the cluster is, as far as this node can see.

use std::collections::BTreeMap;

use quorate_core::health::{Condition, Health, Verdict, assess, names, quorum};
use quorate_core::types::NodeId;
use quorate_core::wire::client::Status;
use serde_json::{Value, json};

use super::gallery::Frame;
use crate::shared::space::LOW_SPACE;
use crate::shared::view::View;

type Frames = BTreeMap<NodeId, Frame>;

/// A word, how bad that is, and a sentence.
pub(super) fn headline(frames: &Frames, view: &View) -> Value {
    let reports = reports(frames, view);
    let health = assess(&reports.iter().collect::<Vec<_>>());
    let is_asking = view.members().iter().any(|member| !frames.contains_key(&member.id));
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
        Verdict::NoQuorum => without_quorum(&health, frames, view.node()),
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

fn reports(frames: &Frames, view: &View) -> Vec<Status> {
    let current = frames.values().filter(|frame| frame.away.is_none());
    let portraits = current.filter_map(|frame| frame.portrait.as_ref());
    let mut reports: Vec<Status> = portraits.map(|portrait| portrait.status.clone()).collect();
    // Older versions do not report the members.
    for report in reports.iter_mut().filter(|report| report.members.is_empty()) {
        report.members = view.members();
    }
    reports
}

/// Nodes are called down only where their machines say so. Silent ones may serve without this one.
fn without_quorum(health: &Health, frames: &Frames, own: NodeId) -> Value {
    if health.members.is_empty() {
        return json!(["unknown", "warn", format!("n{own} has not joined a cluster yet")]);
    }
    let away =
        health.members.iter().filter(|it| it.votes && it.condition == Condition::Unreachable);
    let away: Vec<NodeId> = away.map(|it| it.member.id).collect();
    let why = |id| frames.get(id).and_then(|frame| frame.away.as_deref());
    let named = names(away.iter().copied());
    if away.iter().all(|id| why(id) == Some("connection refused")) {
        let needed = quorum(health.voters);
        let sentence = format!("{}, {needed} are needed: start {named}", health.summary());
        return json!(["no quorum", "bad", sentence]);
    }
    let sentence = format!("n{own} does not reach {named}: they may be down, or serve without it");
    json!(["cut off", "bad", sentence])
}
