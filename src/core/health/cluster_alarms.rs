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
    own.chain(unequal_settings(reports, |key| !awaits_restart(reports, key))).collect()
}

/// Names the settings that only some members have taken from their changed files. That is no alarm,
/// because each rolling restart passes through this state.
#[must_use]
pub fn half_applied_settings(reports: &[&Status]) -> Vec<String> {
    unequal_settings(reports, |key| awaits_restart(reports, key))
}

/// Whether a node's file has a new value for this key, or for one in this section.
fn awaits_restart(reports: &[&Status], key: &str) -> bool {
    let mut rests = reports.iter().flat_map(|it| &it.awaits_restart).map(|it| it.strip_prefix(key));
    rests.any(|rest| rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
}

/// Names each setting on which members disagree. A node is compared only in the keys that it
/// reports, because another version may not know a key.
fn unequal_settings(reports: &[&Status], is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let Some(first) = reports.iter().find(|it| !it.is_blank()) else { return Vec::new() };
    let is_member = |id: u64| first.members.iter().any(|it| it.id.0 == id);
    let mut keys: BTreeMap<&str, BTreeMap<&str, Vec<NodeId>>> = BTreeMap::new();
    for report in reports.iter().filter(|it| is_member(it.node)) {
        for (key, value) in &report.settings {
            keys.entry(key).or_default().entry(value).or_default().push(NodeId(report.node));
        }
    }
    let describe = |(key, values): (&str, BTreeMap<&str, Vec<NodeId>>)| {
        let mut groups: Vec<_> = values.into_iter().map(|(value, ids)| (ids, value)).collect();
        groups.sort();
        let each: Vec<String> =
            groups.into_iter().map(|(ids, value)| format!("{value} on {}", names(ids))).collect();
        format!(
            "{key} is {}: make it equal, and restart the changed nodes one at a time",
            each.join(", but ")
        )
    };
    keys.into_iter()
        .filter(|(key, values)| values.len() > 1 && is_wanted(key))
        .map(describe)
        .collect()
}
