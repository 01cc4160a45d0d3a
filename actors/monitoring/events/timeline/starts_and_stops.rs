//! Records the start and the stop of a node, and finds out how its last run ended.

use std::collections::BTreeMap;

use quorate_protocol::types::NodeId;

use super::{ALARM, NODE, Record, Timeline};

/// The timeline of a node's earlier runs.
#[derive(Debug, Default)]
pub struct Earlier {
    /// The saved records.
    pub records: Vec<Record>,
    /// When the node was last known to run, in milliseconds since 1970.
    pub seen_ms: u64,
}

pub(crate) fn started(node: NodeId, version: &str) -> String {
    format!("n{node} has started, with version {version}.")
}

pub(crate) fn stopping(node: NodeId) -> String {
    format!("n{node} is stopping.")
}

impl Timeline {
    /// Continues the timeline of the earlier runs.
    pub(crate) fn after(node: NodeId, Earlier { records, seen_ms }: Earlier) -> Self {
        let end_ms = records.iter().map(|it| it.time_ms.saturating_add(1)).fold(seen_ms, u64::max);
        let mut timeline = Self::default();
        records.iter().cloned().for_each(|record| timeline.keep(record));
        if has_crashed(node, &records) {
            let text =
                format!("n{node} ended without a recorded stop: a crash, a kill or a fatal error.");
            timeline.add(end_ms, NODE, &text);
        }
        let alarms = records.iter().filter(|record| record.kind == ALARM);
        let latest: BTreeMap<_, _> = alarms.filter_map(|it| it.text.split_once(' ')).collect();
        for (alarm, _) in latest.into_iter().filter(|(_, news)| news.starts_with("begins")) {
            timeline.add(end_ms, ALARM, &format!("{alarm} was still on when the node ended."));
        }
        timeline
    }
}

fn has_crashed(node: NodeId, records: &[Record]) -> bool {
    let stop = stopping(node);
    let mut texts = records.iter().filter(|it| it.kind == NODE).map(|it| &it.text);
    match texts.rfind(|text| **text == stop || text.contains(" has started, ")) {
        // Version 0.5.0 records no stop.
        Some(last) => *last != stop && !last.contains("version 0.5.0"),
        // Newer records have pushed the start out.
        None => !records.is_empty(),
    }
}
