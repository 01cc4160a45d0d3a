//! Shows the round trips between the nodes, their priorities, and when the node with the highest
//! priority will take over as leader.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::{Status, Successor};

use super::NodeSurvey;

/// The round trip of each pair of nodes. If both ends have measured it, the longer one is shown.
pub(super) fn round_trips(survey: &NodeSurvey) -> Option<String> {
    let mut pairs: BTreeMap<[u64; 2], u64> = BTreeMap::new();
    for report in survey.reports() {
        for trip in report.round_trips.iter().filter(|it| !survey.is_down(it.id)) {
            let pair = [report.node.min(trip.id.0), report.node.max(trip.id.0)];
            let micros = pairs.entry(pair).or_default();
            *micros = trip.micros.max(*micros);
        }
    }
    let show = |([a, b], micros): ([u64; 2], u64)| format!("{a}-{b} {:.1} ms", micros as f64 / 1e3);
    let shown: Vec<String> = pairs.into_iter().map(show).collect();
    (!shown.is_empty()).then(|| format!("round trips  {}", shown.join(", ")))
}

/// The priority that each node reports; `None` if no node has one.
pub(super) fn priorities(survey: &NodeSurvey) -> Option<String> {
    let mut reports = Vec::from_iter(survey.reports());
    reports.sort_by_key(|report| report.node);
    reports.dedup_by_key(|report| report.node);
    let best = reports.iter().filter(|it| it.priority > 0).max_by_key(|it| it.priority)?;
    let show = |report: &&Status| format!("node {}: {}", report.node, report.priority);
    let shown: Vec<String> = reports.iter().map(show).collect();
    let leader = reports.iter().filter(|it| it.role == "leader").max_by_key(|it| it.term);
    let outranked = leader.filter(|leader| leader.priority < best.priority);
    let outlook = outranked.map(|leader| format!("; {}", outlook(leader, best)));
    Some(format!("priorities  {}{}", shown.join(", "), outlook.unwrap_or_default()))
}

fn outlook(leader: &Status, best: &Status) -> String {
    if let Some(Successor { id, wait_ms }) = leader.successor {
        format!("node {id} takes over in {} s", wait_ms.div_ceil(1_000))
    } else {
        let needs = "a vote, the whole log, disk space, no alarm and links to all voters";
        format!("node {} is not ready to take over: it needs {needs}", best.node)
    }
}
