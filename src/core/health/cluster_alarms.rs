//! The alarms of several nodes together, the most urgent first.

use std::collections::BTreeMap;

use super::advice::without_directory;
use super::alarms::alarms_where;
use super::names;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{DIRECTORY_LOST, Status};

/// Explains all alarms. Lost directories come first, because the remedy for other alarms may be a
/// restart, which would end the copy in memory.
#[must_use]
pub fn all_alarms(reports: &[&Status]) -> Vec<String> {
    let urgent = without_directory(reports).into_iter().filter_map(memory_alarm);
    urgent.chain(lesser_alarms(reports)).collect()
}

/// Explains why a node must not be stopped, if it has lost its directory.
#[must_use]
pub fn memory_alarm(report: &Status) -> Option<String> {
    alarms_where(report, |name| name == Some(DIRECTORY_LOST)).pop()
}

/// Explains the other alarms, and the faults that show only when reports are compared.
#[must_use]
pub fn lesser_alarms(reports: &[&Status]) -> Vec<String> {
    let own = reports.iter().flat_map(|it| alarms_where(it, |name| name != Some(DIRECTORY_LOST)));
    own.chain(unequal_timeouts(reports)).collect()
}

/// A node with a shorter timeout than the others calls elections that they see no need for.
fn unequal_timeouts(reports: &[&Status]) -> Option<String> {
    let first = reports.iter().find(|it| !it.is_blank())?;
    let is_member = |id: u64| first.members.iter().any(|it| it.id.0 == id);
    let mut nodes: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
    for report in reports.iter().filter(|it| is_member(it.node)) {
        if let Some(ms) = report.election_timeout_ms {
            nodes.entry(ms).or_default().push(NodeId(report.node));
        }
    }
    let each: Vec<String> =
        nodes.into_iter().map(|(ms, ids)| format!("{ms} on {}", names(ids))).collect();
    (each.len() > 1).then(|| {
        format!(
            "raft.election_timeout_ms is {}: make it equal, and restart the changed nodes one at a \
             time",
            each.join(", but ")
        )
    })
}
