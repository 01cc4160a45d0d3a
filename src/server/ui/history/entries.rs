//! Builds the list of what happened: one entry for each failover, one for each run of requests for
//! votes that elected nobody, and one for equal events of several nodes.

use std::collections::BTreeMap;

use quorate_actors::events::EventKind;
use serde::Serialize;

use super::failover::Failover;
use super::replay::{Step, belongs, is_same, merge, steps};
use super::timeline::{Record, Timeline};
use quorate_actors::events::describe::{names, sentence};

/// The most entries besides the failovers.
const NEWEST: usize = 100;
/// The most details of a run of requests for votes.
const DETAILS: usize = 12;
/// Events that are further apart than this many microseconds are never in one entry.
const NEAR: u64 = 2_000_000;

#[derive(Default, Serialize)]
pub(super) struct Entry {
    /// Milliseconds since 1970.
    at: u64,
    text: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    summary: String,
    /// The new leader's term, if the entry is a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<u64>,
    /// How many nodes remember the failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    witnesses: Option<usize>,
    /// Milliseconds since the beginning, and what happened then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    details: Vec<(u64, String)>,
}

/// The entries, under names that stay the same, so that only changed ones are sent.
pub(super) fn entries(timeline: &Timeline, failovers: &[Failover]) -> BTreeMap<String, Entry> {
    let mut groups: Vec<Vec<&Record>> = Vec::new();
    for record in timeline.records.iter().filter(|it| is_news(it, failovers)) {
        match groups.iter_mut().rev().take(NEWEST).find(|group| joins(record, group)) {
            Some(group) => group.push(record),
            None => groups.push(vec![record]),
        }
    }
    let mut entries = BTreeMap::new();
    for group in groups.iter().rev().take(NEWEST) {
        entries.insert(format!("n{}-{}", group[0].node, group[0].event.number), entry(group));
    }
    for failover in failovers {
        let witnesses = timeline.covered.values().filter(|it| it.start <= failover.new.from);
        let entry = Entry {
            witnesses: Some(witnesses.count()),
            at: failover.ended / 1_000,
            text: failover.headline(),
            summary: failover.summary(),
            term: Some(failover.new.term),
            details: steps(timeline, failover).into_iter().map(detail).collect(),
        };
        entries.insert(format!("term-{}", failover.new.term), entry);
    }
    entries
}

/// Whether a record says more than the headlines of the failovers do.
fn is_news(record: &Record, failovers: &[Failover]) -> bool {
    let Record { at, event, .. } = *record;
    let is_part_of = |failover: &Failover| {
        let is_during = (failover.began..=failover.ended).contains(&at);
        let is_just_after = (failover.ended..failover.ended + NEAR).contains(&at);
        match &event.what {
            EventKind::StepsDown => failover.old.is_some_and(|old| old.term == event.term),
            EventKind::Misses => {
                let is_old = failover.old.is_some_and(|old| old.leader == event.other);
                is_during || (is_just_after && is_old)
            }
            // A node that was paused or cut off answers requests that were decided long ago.
            what if at > failover.ended && what.is_about_votes() => {
                event.term <= failover.new.term && (is_just_after || !what.is_request())
            }
            _ => is_during && belongs(event, failover),
        }
    };
    match event.what {
        EventKind::Follows | EventKind::Leads | EventKind::Serves => false,
        EventKind::Truncates if event.count.is_some() => {
            failovers.iter().rfind(|it| it.new.from <= at).is_none_or(|it| it.old.is_none())
        }
        EventKind::Hears => record.since.is_some(),
        _ => !failovers.iter().any(is_part_of),
    }
}

fn joins(record: &Record, group: &[&Record]) -> bool {
    let Some(last) = group.last().filter(|last| record.at - last.at <= NEAR) else { return false };
    match &record.event.what {
        what if what.is_about_votes() => last.event.what.is_about_votes(),
        EventKind::Dropped => is_same(last.event, record.event),
        EventKind::Lost | EventKind::Members | EventKind::Starts | EventKind::Truncates => {
            is_same(last.event, record.event) && group.iter().all(|it| it.node != record.node)
        }
        _ => false,
    }
}

fn entry(group: &[&Record]) -> Entry {
    let first = group[0];
    let at = first.at / 1_000;
    let subject = |it: &&Record| {
        let is_answer = it.event.what.is_about_votes() && !it.event.what.is_request();
        if is_answer { it.event.other } else { it.node }
    };
    let mut nodes: Vec<u64> = group.iter().map(subject).collect();
    nodes.sort_unstable();
    nodes.dedup();
    if !first.event.what.is_about_votes() {
        return Entry { at, text: sentence(&nodes, first.event), ..Entry::default() };
    }
    let newest = &group[group.len().saturating_sub(DETAILS)..];
    let earlier = group.len() - newest.len();
    let note = (earlier > 0).then(|| (0, format!("Earlier events like those below: {earlier}.")));
    Entry {
        at,
        text: format!("{} heard no leader and asked for votes, without winning.", names(&nodes)),
        details: note.into_iter().chain(merge(newest, first.at).into_iter().map(detail)).collect(),
        ..Entry::default()
    }
}

fn detail(step: Step) -> (u64, String) {
    (step.at.div_ceil(1_000), step.text)
}
