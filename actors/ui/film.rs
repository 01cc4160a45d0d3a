//! Builds the film, a step-by-step replay of the last failover from the events of all nodes.

use std::collections::BTreeMap;

use quorate_core::types::NodeId;
use serde::Serialize;

use super::collector::NodeState;
use crate::shared::event_kind::EventKind;
use crate::shared::events::Event;

/// Events before a gap of this many microseconds are not part of the failover.
const PAUSE: u64 = 10_000_000;
/// The most steps in a film.
const LONGEST: usize = 500;

/// Consecutive events of these kinds from several nodes are merged into one step.
const MERGED: [EventKind; 5] = [
    EventKind::Lost,
    EventKind::WouldVote,
    EventKind::Votes,
    EventKind::Follows,
    EventKind::Members,
];

/// A failover, or the first election.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Film {
    /// The start, in microseconds on this node's clock.
    #[serde(skip)]
    pub(crate) from: u64,
    /// The start, in milliseconds since 1970.
    pub(crate) began_ms: u64,
    /// The previous leader; 0 for none.
    old: u64,
    /// The new leader.
    new: u64,
    /// The new leader's term.
    term: u64,
    /// The nodes that were asked for events.
    nodes: Vec<u64>,
    steps: Vec<Step>,
}

/// An event of a node.
#[derive(Clone, Debug, Serialize)]
struct Step {
    /// Microseconds since the beginning.
    at: u64,
    /// The nodes that had this event.
    nodes: Vec<u64>,
    what: EventKind,
    other: u64,
    term: u64,
    text: String,
}

/// The film of the last election; `None` if there was none since the nodes started.
pub(super) fn film(states: &BTreeMap<NodeId, NodeState>) -> Option<Film> {
    let mut all: Vec<(u64, u64, &Event)> = Vec::new();
    for (node, state) in states {
        all.extend(state.events.iter().map(|event| (state.local_time(event.at), node.0, event)));
    }
    all.sort_by_key(|(at, node, event)| (*at, *node, event.number));
    causes_come_first(&mut all);
    let elected = all.iter().rposition(|(_, _, event)| event.what == EventKind::Leads)?;
    let (_, new, leads) = all[elected];
    let serves = |(_, node, event): &(u64, u64, &Event)| {
        *node == new && event.what == EventKind::Serves && event.term == leads.term
    };
    let end = all.iter().rposition(serves).unwrap_or(elected).max(elected);
    let led = |(_, node, event): &(u64, u64, &Event)| match &event.what {
        EventKind::Leads => Some(*node),
        EventKind::Follows if event.other != 0 => Some(event.other),
        _ => None,
    };
    let before =
        all[..elected].iter().rposition(|one| led(one).is_some_and(|_| one.2.term < leads.term));
    let old = before.and_then(|place| led(&all[place])).unwrap_or(0);
    let mut steps: Vec<(u64, u64, &Event)> = Vec::new();
    for one in all[before.map_or(0, |place| place + 1)..=end].iter().rev() {
        let is_far = steps.last().is_some_and(|(later, _, _)| later - one.0 > PAUSE);
        if is_far || steps.len() == LONGEST {
            break;
        }
        if belongs(one.2, old, leads.term) {
            steps.push(*one);
        }
    }
    steps.reverse();
    let from = steps.first()?.0;
    let mut merged: Vec<Step> = Vec::new();
    for (at, node, event) in steps {
        let same = |last: &&mut Step| {
            MERGED.contains(&last.what)
                && last.what == event.what
                && (last.other, last.term) == (event.other, event.term)
        };
        if let Some(last) = merged.last_mut().filter(same) {
            last.nodes.push(node);
            last.text = sentence(&last.nodes, event);
        } else {
            let what = event.what.clone();
            let text = sentence(&[node], event);
            let other = event.other;
            let term = event.term;
            merged.push(Step { at: at - from, nodes: vec![node], what, other, term, text });
        }
    }
    let nodes = states.keys().map(|node| node.0).collect();
    Some(Film { from, began_ms: 0, old, new, term: leads.term, nodes, steps: merged })
}

/// Whether an event is part of the election in `term` that replaced the leader `old`.
fn belongs(event: &Event, old: u64, term: u64) -> bool {
    match &event.what {
        EventKind::Lost => event.other == old,
        EventKind::Leads | EventKind::Serves => event.term == term,
        EventKind::Follows => event.other != 0 && event.term == term,
        EventKind::AsksPreVotes
        | EventKind::WouldVote
        | EventKind::WouldNotVote
        | EventKind::NoVote
        | EventKind::Campaigns
        | EventKind::Votes
        | EventKind::StepsDown
        | EventKind::HandsOver => true,
        _ => false,
    }
}

/// Moves each vote after its request. Clock offsets are only accurate to part of a round trip.
fn causes_come_first(all: &mut [(u64, u64, &Event)]) {
    let mut asked: BTreeMap<(u64, u64, bool), u64> = BTreeMap::new();
    for (at, node, event) in all.iter() {
        match &event.what {
            EventKind::AsksPreVotes => drop(asked.insert((*node, event.term, false), *at)),
            EventKind::Campaigns => drop(asked.insert((*node, event.term, true), *at)),
            _ => {}
        }
    }
    for (at, _, event) in all.iter_mut() {
        let key = match &event.what {
            EventKind::WouldVote | EventKind::WouldNotVote => (event.other, event.term, false),
            EventKind::Votes | EventKind::NoVote => (event.other, event.term, true),
            _ => continue,
        };
        if let Some(cause) = asked.get(&key) {
            *at = (*at).max(cause + 1);
        }
    }
    all.sort_by_key(|(at, node, event)| (*at, *node, event.number));
}

/// Describes an event in one sentence.
pub(super) fn sentence(nodes: &[u64], event: &Event) -> String {
    let Event { term, other, why, .. } = event;
    let who = names(nodes);
    let (has, s) = if nodes.len() == 1 { ("has", "s") } else { ("have", "") };
    match &event.what {
        EventKind::Lost => format!("{who} {has} lost the connection from n{other}."),
        EventKind::AsksPreVotes => {
            format!("{who} hears no leader, and asks who would vote for it.")
        }
        EventKind::WouldVote => format!("{who} would vote for n{other}."),
        EventKind::WouldNotVote => format!("{who} would not vote for n{other}: {why}."),
        EventKind::NoVote => format!("{who} does not vote for n{other}: {why}."),
        EventKind::Campaigns => format!("{who} campaigns in term {term}, and votes for itself."),
        EventKind::Votes => format!("{who} vote{s} for n{other} in term {term}."),
        EventKind::Leads => format!("{who} has a majority, and leads in term {term}."),
        EventKind::Serves => {
            format!("{who} has committed its first entry of term {term}: it serves.")
        }
        EventKind::Follows if *other == 0 => {
            format!("{who} hear{s} of term {term}, and of no leader yet.")
        }
        EventKind::Follows => format!("{who} follow{s} n{other} in term {term}."),
        EventKind::StepsDown => format!("{who} steps down: {why}."),
        EventKind::HandsOver => format!("{who} hands leadership over to n{other}."),
        EventKind::KeepsLeading => {
            format!("{who} remains the leader: n{other} did not take over in time.")
        }
        EventKind::Truncates => format!("{who} removes entries that were never committed: {why}."),
        EventKind::SendsSnapshot => {
            format!("n{other} is too far behind, so {who} sends it a snapshot.")
        }
        EventKind::SentSnapshot => format!("n{other} has the snapshot of {who}, {why}."),
        EventKind::InstalledSnapshot => format!("{who} has installed a snapshot, {why}."),
        EventKind::Dropped => format!("{who} ignores a message from n{other}: {why}."),
        EventKind::Members => format!("{who} {has} a new membership: {why}."),
        EventKind::Unknown(what) => format!("{who}: {what} {why}"),
    }
}

/// `n1`, `n1 and n2`, `n1, n2 and n3`.
fn names(nodes: &[u64]) -> String {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
    match names.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, first)) => format!("{} and {last}", first.join(", ")),
        None => String::new(),
    }
}
