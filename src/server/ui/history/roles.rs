//! Works out each node's role over the last minutes. A node's own events come first. For the time
//! before its start and after its last report, the band shows what the others saw of it.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_actors::events::EventKind;
use serde::Serialize;

use super::failover::{Cause, Failover, last_heard};
use super::timeline::{Record, Timeline};

/// How far back a band reaches, in microseconds.
const LENGTH: u64 = 300_000_000;

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Leads,
    Follows,
    Asks,
    /// The node runs, but knows no leader.
    Waits,
    Away,
    Unknown,
}

/// A state and the time at which it begins.
type RoleChange = (u64, State);

/// The marks of each node, oldest first, in milliseconds since 1970.
pub(super) fn bands(timeline: &Timeline, failovers: &[Failover]) -> BTreeMap<u64, Vec<RoleChange>> {
    let band = |(&node, covered): (&u64, &Range<u64>)| {
        let mut marks = own_marks(timeline, failovers, node);
        marks.extend(seen_by_others(timeline, failovers, node, covered));
        marks.extend(leader_terms(timeline, failovers, node, covered));
        marks.sort_by_key(|(at, _)| *at);
        let is_stale = |&(at, state): &RoleChange| state != State::Away && at < covered.end;
        if covered.end < timeline.now && marks.last().is_some_and(is_stale) {
            marks.push((covered.end, State::Unknown));
        }
        marks.dedup_by_key(|(_, state)| *state);
        let old = marks.partition_point(|(at, _)| *at < timeline.now.saturating_sub(LENGTH));
        let shown = marks.into_iter().skip(old.saturating_sub(1));
        (node, shown.map(|(at, state)| (at / 1_000, state)).collect())
    };
    timeline.covered.iter().map(band).collect()
}

fn own_marks(timeline: &Timeline, failovers: &[Failover], node: u64) -> Vec<RoleChange> {
    let mut marks = Vec::new();
    let mut state = State::Unknown;
    for record in timeline.records.iter().filter(|it| it.node == node) {
        state = match record.event.what {
            EventKind::Leads => State::Leads,
            EventKind::Follows if record.event.other != 0 => State::Follows,
            EventKind::Follows | EventKind::StepsDown | EventKind::Starts => State::Waits,
            EventKind::AsksPreVotes | EventKind::Campaigns => State::Asks,
            EventKind::StoodStill => {
                marks.extend(record.since.map(|since| (since, State::Away)));
                let is_replaced = leader_at(failovers, record.at) != Some(node);
                if state == State::Leads && is_replaced { State::Waits } else { state }
            }
            _ => continue,
        };
        marks.push((record.at, state));
    }
    marks
}

fn seen_by_others(
    timeline: &Timeline,
    failovers: &[Failover],
    node: u64,
    covered: &Range<u64>,
) -> Vec<RoleChange> {
    let is_about_node = |it: &&Record| it.event.other == node && !covered.contains(&it.at);
    let seen = || timeline.records.iter().filter(is_about_node);
    let by_leader = seen().filter(|it| leader_at(failovers, it.at) == Some(it.node));
    let marks = by_leader.filter_map(|it| match it.event.what {
        EventKind::Hears => Some((it.at, State::Follows)),
        EventKind::Misses | EventKind::Lost => Some((it.since.unwrap_or(it.at), State::Away)),
        _ => None,
    });
    // Followers do not report each other's return, so only the last closed connection counts.
    let closed = seen().rfind(|it| it.is(&EventKind::Lost));
    // If a leader's events are lost, the node may have started and stopped unnoticed in that term.
    let unnoticed = failovers.iter().map(|it| it.new).filter(|leader_term| {
        let leader = timeline.covered.get(&leader_term.leader);
        let is_recorded =
            leader.into_iter().chain([covered]).any(|it| it.contains(&leader_term.from));
        !is_recorded
            && leader_term.leader != node
            && closed.is_none_or(|it| it.at > leader_term.from)
    });
    let marks = marks.chain(unnoticed.map(|leader_term| (leader_term.from, State::Unknown)));
    marks.chain(closed.map(|it| (it.at, State::Away))).collect()
}

/// The marks of the times in which `node` led. It leads from its election until the next failover
/// begins, even if it still believes that it leads.
fn leader_terms(
    timeline: &Timeline,
    failovers: &[Failover],
    node: u64,
    covered: &Range<u64>,
) -> Vec<RoleChange> {
    let mut marks = Vec::new();
    for (index, won) in failovers.iter().enumerate().filter(|(_, it)| it.new.leader == node) {
        marks.push((won.new.from, State::Leads));
        let since_then = timeline.between(won.new.from, u64::MAX);
        let end = match failovers.get(index + 1) {
            Some(next) => Some(match next.cause {
                Cause::Closed | Cause::Silence => (next.began, State::Away),
                Cause::Unknown => (next.new.from, State::Unknown),
                _ => (next.began, State::Waits),
            }),
            None if covered.contains(&timeline.now) => None,
            None => last_heard(since_then).map(|heard| (heard, State::Away)),
        };
        let is_own_end = |it: &&Record| {
            it.node == node && (it.is(&EventKind::StepsDown) || it.is(&EventKind::Starts))
        };
        let own_end = since_then.iter().find(is_own_end).map_or(u64::MAX, |it| it.at);
        marks.extend(end.filter(|(at, _)| (won.new.from..own_end).contains(at)));
    }
    marks
}

fn leader_at(failovers: &[Failover], at: u64) -> Option<u64> {
    failovers.iter().rfind(|it| it.new.from <= at).map(|it| it.new.leader)
}
