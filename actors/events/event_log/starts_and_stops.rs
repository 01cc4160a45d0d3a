//! Records the start and the stop of a node, and finds out how its last run ended.

use std::collections::BTreeMap;

use quorate_protocol::types::NodeId;

use super::{ALARM, EventLog, NODE, Record};

/// The event log of a node's earlier runs.
#[derive(Debug, Default)]
pub struct Earlier {
    /// The saved records.
    pub records: Vec<Record>,
    /// When the node was last known to run, in milliseconds since 1970.
    pub seen_ms: u64,
}

// Saved records have only a text, and a start reads these words in it. So they must never change.
const STARTED: &str = " has started, ";
pub(super) const BEGINS: &str = "begins";

/// A saved record of a start or a stop.
#[derive(Debug, PartialEq, Eq)]
enum Milestone {
    Started,
    /// Stored data needs this: a run of one version recorded no stop, and must not count as a crash.
    StartedWithoutStops,
    Stopping,
}

impl Milestone {
    fn of(node: NodeId, text: &str) -> Option<Self> {
        if text == stopping(node) {
            Some(Self::Stopping)
        } else if !text.contains(STARTED) {
            None
        } else if text.contains("version 0.5.0") {
            Some(Self::StartedWithoutStops)
        } else {
            Some(Self::Started)
        }
    }
}

pub(crate) fn started(node: NodeId, version: &str) -> String {
    format!("n{node}{STARTED}with version {version}.")
}

pub(crate) fn stopping(node: NodeId) -> String {
    format!("n{node} is stopping.")
}

impl EventLog {
    /// Continues the event log of the earlier runs.
    pub(crate) fn after(node: NodeId, Earlier { records, seen_ms }: Earlier) -> Self {
        let end_ms = records.iter().map(|it| it.time_ms.saturating_add(1)).fold(seen_ms, u64::max);
        let mut event_log = Self::default();
        records.iter().cloned().for_each(|record| event_log.keep(record));
        if has_crashed(node, &records) {
            let text =
                format!("n{node} ended without a recorded stop: a crash, a kill or a fatal error.");
            event_log.add(end_ms, NODE, &text);
        }
        let alarms = records.iter().filter(|record| record.kind == ALARM);
        let latest: BTreeMap<_, _> = alarms.filter_map(|it| it.text.split_once(' ')).collect();
        for (alarm, _) in latest.into_iter().filter(|(_, news)| news.starts_with(BEGINS)) {
            event_log.add(end_ms, ALARM, &format!("{alarm} was still on when the node ended."));
        }
        event_log
    }
}

fn has_crashed(node: NodeId, records: &[Record]) -> bool {
    let of_node = records.iter().filter(|it| it.kind == NODE);
    match of_node.rev().find_map(|it| Milestone::of(node, &it.text)) {
        Some(last) => last == Milestone::Started,
        // Newer records have pushed the start out.
        None => !records.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_records_are_understood() {
        let read = |text| Milestone::of(NodeId(2), text);
        assert_eq!(read("n2 has started, with version 0.8.0."), Some(Milestone::Started));
        assert_eq!(
            read("n2 has started, with version 0.5.0."),
            Some(Milestone::StartedWithoutStops)
        );
        assert_eq!(read("n2 is stopping."), Some(Milestone::Stopping));
        assert_eq!(read("n3 is stopping."), None);
    }
}
