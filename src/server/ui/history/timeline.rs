//! Puts the events of all nodes on one clock: microseconds since 1970.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_actors::events::{Event, EventKind};
use quorate_protocol::types::NodeId;

use crate::ui::collector::NodeState;

/// A node counts as silent when its last report is this old, in microseconds.
const SILENT: u64 = 1_000_000;
/// The largest error of a clock offset that is corrected, in microseconds.
const SKEW: u64 = 50_000;

pub(super) struct Timeline<'a> {
    /// Oldest first.
    pub(super) records: Vec<Record<'a>>,
    /// For each node, the period that its own events describe. It is open-ended while it answers.
    pub(super) covered: BTreeMap<u64, Range<u64>>,
    pub(super) now: u64,
}

/// An event of a node, with its times on the common clock.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    pub(super) at: u64,
    pub(super) since: Option<u64>,
    pub(super) node: u64,
    pub(super) event: &'a Event,
}

impl Record<'_> {
    pub(super) fn is(&self, what: &EventKind) -> bool {
        self.event.what == *what
    }

    /// The node that this event shows to be the leader of its term.
    pub(super) fn leader(&self) -> Option<u64> {
        match self.event.what {
            EventKind::Leads => Some(self.node),
            EventKind::Follows if self.event.other != 0 => Some(self.event.other),
            _ => None,
        }
    }
}

impl<'a> Timeline<'a> {
    /// `now` is on the local clock, and `epoch` is that clock's zero.
    pub(super) fn new(states: &'a BTreeMap<NodeId, NodeState>, epoch: u64, now: u64) -> Self {
        let mut records = Vec::new();
        let mut covered = BTreeMap::new();
        for (id, state) in states {
            // The epoch is added first, because an event can be older than the local clock.
            let time = |at: u64| state.local_time(at.saturating_add(epoch));
            records.extend(state.events.iter().map(|event| Record {
                at: time(event.at),
                since: event.since.map(time),
                node: id.0,
                event,
            }));
            let end = silent_since(state, now).map_or(u64::MAX, time);
            let start = state.events.front().map_or(u64::MAX, |event| time(event.at));
            covered.insert(id.0, start..end);
        }
        records.sort_by_key(|record| record.at);
        causes_come_first(&mut records);
        Self { records, covered, now: epoch + now }
    }

    /// The records in `[from, to]`.
    pub(super) fn between(&self, from: u64, to: u64) -> &[Record<'a>] {
        let start = self.records.partition_point(|record| record.at < from);
        let end = self.records.partition_point(|record| record.at <= to);
        &self.records[start..end.max(start)]
    }
}

/// The time of a silent node's last report, on its own clock.
pub(super) fn silent_since(state: &NodeState, now: u64) -> Option<u64> {
    let last = state.report.as_ref()?.now;
    let is_old = now.saturating_sub(state.local_time(last)) > SILENT;
    (state.away.is_some() || is_old).then_some(last)
}

/// Moves each answer after its request. Clock offsets are only accurate to part of a round trip.
fn causes_come_first(records: &mut [Record]) {
    for index in 0..records.len() {
        let Record { at, event, .. } = records[index];
        let cause = match event.what {
            EventKind::WouldVote | EventKind::WouldNotVote => EventKind::AsksPreVotes,
            EventKind::Votes | EventKind::NoVote => EventKind::Campaigns,
            EventKind::Follows => EventKind::Leads,
            _ => continue,
        };
        let mut soon = records[index..].iter().take_while(|later| later.at - at <= SKEW);
        let found = soon.find(|later| {
            later.is(&cause) && later.node == event.other && later.event.term == event.term
        });
        records[index].at = found.map_or(at, |cause| cause.at + 1);
    }
    records.sort_by_key(|record| record.at);
}
