//! The last failover, step by step: the events of all nodes on one clock, each with a sentence.

use std::collections::BTreeMap;

use quorate_core::types::NodeId;
use serde::Serialize;

use super::gallery::Frame;
use crate::shared::chronicle::Event;

/// A pause of so many microseconds before an event belongs to another story.
const PAUSE: u64 = 10_000_000;
/// A film has at most so many steps.
const LONGEST: usize = 500;

/// What several nodes do is one step, where nothing else comes between.
const JOINT: [&str; 5] = ["lost", "would vote", "votes", "follows", "members"];

/// A failover, or the first election.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Film {
    /// When it began, in microseconds of this node's clock.
    #[serde(skip)]
    pub(crate) from: u64,
    /// The same, in milliseconds since 1970.
    pub(crate) began_ms: u64,
    /// The node that led before; 0 for none.
    old: u64,
    /// The node that leads at its end.
    new: u64,
    /// Its term.
    term: u64,
    /// Those that have told something.
    nodes: Vec<u64>,
    steps: Vec<Step>,
}

/// An event of a node.
#[derive(Clone, Debug, Serialize)]
struct Step {
    /// Microseconds since the beginning.
    at: u64,
    /// Who did it: several, where they did the same one after the other.
    nodes: Vec<u64>,
    what: String,
    other: u64,
    term: u64,
    text: String,
}

/// The film of the last time a leader was elected; `None` where none was since the nodes' start.
pub(super) fn film(frames: &BTreeMap<NodeId, Frame>) -> Option<Film> {
    let mut all: Vec<(u64, u64, &Event)> = Vec::new();
    for (node, frame) in frames {
        all.extend(frame.events.iter().map(|event| (frame.here(event.at), node.0, event)));
    }
    all.sort_by_key(|(at, node, event)| (*at, *node, event.number));
    causes_come_first(&mut all);
    let elected = all.iter().rposition(|(_, _, event)| event.what == "leads")?;
    let (_, new, leads) = all[elected];
    let serves = |(_, node, event): &(u64, u64, &Event)| {
        *node == new && event.what == "serves" && event.term == leads.term
    };
    let end = all.iter().rposition(serves).unwrap_or(elected).max(elected);
    let led = |(_, node, event): &(u64, u64, &Event)| match &*event.what {
        "leads" => Some(*node),
        "follows" if event.other != 0 => Some(event.other),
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
    let mut told: Vec<Step> = Vec::new();
    for (at, node, event) in steps {
        let same = |last: &&mut Step| {
            JOINT.contains(&&*last.what)
                && last.what == event.what
                && (last.other, last.term) == (event.other, event.term)
        };
        if let Some(last) = told.last_mut().filter(same) {
            last.nodes.push(node);
            last.text = sentence(&last.nodes, event);
        } else {
            let what = event.what.to_string();
            let text = sentence(&[node], event);
            let other = event.other;
            let term = event.term;
            told.push(Step { at: at - from, nodes: vec![node], what, other, term, text });
        }
    }
    let nodes = frames.keys().map(|node| node.0).collect();
    Some(Film { from, began_ms: 0, old, new, term: leads.term, nodes, steps: told })
}

/// Whether an event has to do with the election of that term's leader, who follows another one.
fn belongs(event: &Event, old: u64, term: u64) -> bool {
    match &*event.what {
        "lost" => event.other == old,
        "leads" | "serves" => event.term == term,
        "follows" => event.other != 0 && event.term == term,
        "asks" | "would vote" | "would not vote" | "no vote" | "campaigns" | "votes"
        | "steps down" | "hands over" => true,
        _ => false,
    }
}

/// Clocks are known but for a fraction of a round trip: an answer is moved behind its question.
fn causes_come_first(all: &mut [(u64, u64, &Event)]) {
    let mut asked: BTreeMap<(u64, u64, bool), u64> = BTreeMap::new();
    for (at, node, event) in all.iter() {
        match &*event.what {
            "asks" => drop(asked.insert((*node, event.term, false), *at)),
            "campaigns" => drop(asked.insert((*node, event.term, true), *at)),
            _ => {}
        }
    }
    for (at, _, event) in all.iter_mut() {
        let key = match &*event.what {
            "would vote" | "would not vote" => (event.other, event.term, false),
            "votes" | "no vote" => (event.other, event.term, true),
            _ => continue,
        };
        if let Some(cause) = asked.get(&key) {
            *at = (*at).max(cause + 1);
        }
    }
    all.sort_by_key(|(at, node, event)| (*at, *node, event.number));
}

/// What has happened, to somebody who looks on.
pub(super) fn sentence(nodes: &[u64], event: &Event) -> String {
    let Event { term, other, why, .. } = event;
    let who = names(nodes);
    let (has, goes, s) = if nodes.len() == 1 { ("has", "goes", "s") } else { ("have", "go", "") };
    match &*event.what {
        "lost" => format!("{who} {has} lost the connection from n{other}."),
        "asks" => format!("{who} hears no leader, and asks who would vote for it."),
        "would vote" => format!("{who} would vote for n{other}."),
        "would not vote" => format!("{who} would not vote for n{other}: {why}."),
        "no vote" => format!("{who} does not vote for n{other}: {why}."),
        "campaigns" => format!("{who} campaigns in term {term}, and votes for itself."),
        "votes" => format!("{who} vote{s} for n{other} in term {term}."),
        "leads" => format!("{who} has a majority, and leads in term {term}."),
        "serves" => format!("{who} has committed its first entry of term {term}: it serves."),
        "follows" if *other == 0 => format!("{who} hear{s} of term {term}, and of no leader yet."),
        "follows" => format!("{who} follow{s} n{other} in term {term}."),
        "steps down" => format!("{who} leads no longer: {why}."),
        "hands over" => format!("{who} hands leadership over to n{other}."),
        "keeps leading" => format!("{who} leads on: n{other} did not take over in time."),
        "truncates" => format!("{who} removes entries that were never committed: {why}."),
        "sends a snapshot" => format!("n{other} lacks too much, and {who} sends it a snapshot."),
        "sent a snapshot" => format!("n{other} has the snapshot of {who}, {why}."),
        "installed a snapshot" => format!("{who} has installed a snapshot, {why}."),
        "dropped" => format!("{who} ignores something that n{other} said: {why}."),
        "members" => format!("{who} {goes} by these members: {why}."),
        what => format!("{who}: {what} {why}"),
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
