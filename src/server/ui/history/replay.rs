//! Builds the step-by-step replay of a failover. Users save replays as files, so fields may
//! be added but never changed.

use std::collections::BTreeMap;

use quorate_actors::events::{Event, EventKind};
use serde::Serialize;

use super::failover::{Cause, Failover, find};
use super::timeline::{Record, Timeline};
use quorate_actors::events::describe::sentence;

/// The most steps in a replay. A longer one loses its middle.
const LONGEST: usize = 60;
/// Equal events of several nodes within this many microseconds are one step.
const TOGETHER: u64 = 100_000;

/// A failover, or the first election.
#[derive(Debug, Serialize)]
pub(crate) struct Replay {
    /// The start, in milliseconds since 1970.
    began_ms: u64,
    /// The previous leader; 0 for none.
    old: u64,
    old_term: u64,
    /// The new leader.
    new: u64,
    term: u64,
    headline: String,
    summary: String,
    nodes: Vec<u64>,
    steps: Vec<Step>,
}

/// An event of one or more nodes.
#[derive(Debug, Default, Serialize)]
pub(super) struct Step {
    /// Microseconds since the beginning.
    pub(super) at: u64,
    nodes: Vec<u64>,
    what: EventKind,
    other: u64,
    term: u64,
    pub(super) text: String,
    /// The last index in each of the nodes' logs, where known.
    logs: BTreeMap<u64, u64>,
    voters: Option<u64>,
}

/// The replay of the election in `term`, or else of the last one.
pub(super) fn replay(timeline: &Timeline, term: Option<u64>) -> Option<Replay> {
    let is_wanted = |failover: &Failover| term.is_none_or(|term| term == failover.new.term);
    let failover = find(timeline).into_iter().rfind(is_wanted)?;
    let old = failover.old.map(|old| old.leader);
    // Either leader may have been removed from the members since.
    let mut nodes: Vec<u64> = timeline.covered.keys().copied().chain(old).collect();
    nodes.push(failover.new.leader);
    nodes.sort_unstable();
    nodes.dedup();
    Some(Replay {
        began_ms: failover.began / 1_000,
        old: old.unwrap_or(0),
        old_term: failover.old.map_or(0, |old| old.term),
        new: failover.new.leader,
        term: failover.new.term,
        headline: failover.headline(),
        summary: failover.summary(),
        nodes,
        steps: steps(timeline, &failover),
    })
}

pub(super) fn steps(timeline: &Timeline, failover: &Failover) -> Vec<Step> {
    let records = timeline.between(failover.began, failover.ended).iter();
    let records: Vec<&Record> = records.filter(|it| belongs(it.event, failover)).collect();
    let mut steps = Vec::from_iter(opening(failover));
    steps.extend(merge(&records, failover.began));
    if steps.len() > LONGEST {
        steps.drain(LONGEST / 2..steps.len() - LONGEST / 2);
    }
    steps
}

/// The step for the old leader's last message.
fn opening(failover: &Failover) -> Option<Step> {
    let other = failover.old?.leader;
    let what = EventKind::LastHeard;
    let text = match failover.cause {
        Cause::Closed | Cause::Silence => {
            sentence(&[], &Event { what: what.clone(), other, ..Event::default() })
        }
        Cause::LostQuorum => format!("The leader, n{other}, last hears from a majority."),
        _ => return None,
    };
    Some(Step { what, other, text, ..Step::default() })
}

/// Whether an event during a failover is part of it.
pub(super) fn belongs(event: &Event, failover: &Failover) -> bool {
    match &event.what {
        EventKind::Lost => {
            failover.cause == Cause::LostQuorum
                || failover.old.is_some_and(|old| old.leader == event.other)
        }
        EventKind::Leads | EventKind::Serves => event.term == failover.new.term,
        EventKind::Follows => event.other != 0 && event.term == failover.new.term,
        EventKind::StepsDown | EventKind::HandsOver | EventKind::TakesOver => true,
        EventKind::Starts => failover.old.is_some(),
        other => other.is_about_votes(),
    }
}

/// Turns records into steps. Of an event that a node repeats, only the first and last remain.
pub(super) fn merge(records: &[&Record], began: u64) -> Vec<Step> {
    let mut groups: Vec<Vec<&Record>> = Vec::new();
    for (index, record) in records.iter().enumerate() {
        let repeats = |it: &&Record| it.node == record.node && is_same(it.event, record.event);
        if records[..index].iter().rev().any(repeats) && records[index + 1..].iter().any(repeats) {
            continue;
        }
        let recent = groups.iter_mut().rev().take_while(|it| record.at - it[0].at <= TOGETHER);
        let mut equal = recent.filter(|it| is_same(it[0].event, record.event));
        match equal.find(|it| !it.iter().any(repeats) && !record.event.what.is_request()) {
            Some(group) => group.push(record),
            None => groups.push(vec![record]),
        }
    }
    groups.iter().map(|group| step(group, began)).collect()
}

pub(super) fn is_same(a: &Event, b: &Event) -> bool {
    a.what == b.what && a.other == b.other && a.term == b.term && a.why == b.why
}

fn step(group: &[&Record], began: u64) -> Step {
    let Record { at, event, .. } = group[0];
    let nodes: Vec<u64> = group.iter().map(|it| it.node).collect();
    Step {
        at: at - began,
        text: sentence(&nodes, event),
        nodes,
        what: event.what.clone(),
        other: event.other,
        term: event.term,
        logs: group.iter().filter_map(|it| Some((it.node, it.event.last_index?))).collect(),
        voters: event.count,
    }
}
