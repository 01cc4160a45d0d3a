//! Tests of the failover replay, and of the kinds of event.

use std::collections::BTreeMap;

use quorate_core::types::NodeId;
use quorate_core::wire::peer::{decode_picture, encode_picture};
use serde_json::{Value, json};

use super::collector::NodeState;
use super::film::{film, sentence};
use crate::shared::event_kind::{ALL_KINDS, EventKind};
use crate::shared::events::Event;

fn event(at: u64, what: EventKind, term: u64, other: u64) -> Event {
    Event { number: at, at, what, term, other, why: String::new() }
}

fn film_of(nodes: [Vec<Event>; 3]) -> Value {
    let states: BTreeMap<NodeId, NodeState> = (1..)
        .map(NodeId)
        .zip(nodes)
        .map(|(id, events)| {
            let mut state = NodeState::default();
            state.events.extend(events);
            (id, state)
        })
        .collect();
    json!(film(&states))
}

fn sentences(film: &Value) -> Vec<&str> {
    film["steps"].as_array().unwrap().iter().map(|step| step["text"].as_str().unwrap()).collect()
}

#[test]
fn the_replay_shows_only_the_last_failover() {
    let film = film_of([
        vec![event(10, EventKind::Leads, 2, 0), event(11, EventKind::Serves, 2, 0)],
        vec![
            event(12, EventKind::Follows, 2, 1),
            event(50, EventKind::Lost, 0, 1),
            event(60, EventKind::AsksPreVotes, 3, 0),
            event(62, EventKind::Campaigns, 3, 0),
            event(64, EventKind::Leads, 3, 0),
            event(66, EventKind::Serves, 3, 0),
            event(90, EventKind::SendsSnapshot, 0, 1),
        ],
        vec![
            event(12, EventKind::Follows, 2, 1),
            event(51, EventKind::Lost, 0, 1),
            // By this node's clock, the pre-vote comes before its request.
            event(59, EventKind::WouldVote, 3, 2),
            event(63, EventKind::Votes, 3, 2),
            event(65, EventKind::Follows, 3, 2),
        ],
    ]);
    assert_eq!((&film["old"], &film["new"], &film["term"]), (&json!(1), &json!(2), &json!(3)));
    assert_eq!(
        sentences(&film),
        [
            "n2 and n3 have lost the connection from n1.",
            "n2 hears no leader, and asks who would vote for it.",
            "n3 would vote for n2.",
            "n2 campaigns in term 3, and votes for itself.",
            "n3 votes for n2 in term 3.",
            "n2 has a majority, and leads in term 3.",
            "n3 follows n2 in term 3.",
            "n2 has committed its first entry of term 3: it serves.",
        ]
    );
    assert_eq!(film["steps"][0]["at"], 0);
}

#[test]
fn a_refusal_has_its_reason_and_without_an_election_there_is_no_film() {
    let mut refused = event(5, EventKind::NoVote, 4, 1);
    refused.why = "its log ends at 815, the other's at 811".to_owned();
    let film = film_of([
        vec![event(4, EventKind::Campaigns, 4, 0)],
        vec![event(9, EventKind::Leads, 5, 0)],
        vec![refused],
    ]);
    let wanted = "n3 does not vote for n1: its log ends at 815, the other's at 811.";
    assert!(sentences(&film).contains(&wanted), "{film}");
    assert_eq!(
        film_of([vec![], vec![event(1, EventKind::AsksPreVotes, 1, 0)], vec![]]),
        Value::Null
    );
}

#[test]
fn every_kind_of_event_has_its_own_sentence() {
    let mut seen = Vec::new();
    for (kind, name) in ALL_KINDS {
        let text = sentence(&[1], &event(0, kind.clone(), 3, 2));
        assert!(text.contains("n1") && text.ends_with('.'), "{name}: {text}");
        assert!(!seen.contains(&text), "{name}: {text}");
        seen.push(text);
    }
}

#[test]
fn the_page_knows_every_kind_of_event_and_no_other() {
    let rows = include_str!("page/events.js").lines();
    let rows = rows.filter_map(|row| row.strip_prefix("  [\"")?.split_once('"'));
    let on_page: Vec<&str> = rows.map(|(name, _)| name).collect();
    let names: Vec<&str> = ALL_KINDS.iter().map(|(_, name)| *name).collect();
    assert_eq!(on_page, names);
}

#[test]
fn kinds_of_any_version_are_sent_as_plain_strings() {
    let future = (EventKind::Unknown("merges".to_owned()), "merges");
    for (kind, name) in ALL_KINDS.iter().chain([&future]) {
        assert_eq!(encode_picture(kind), encode_picture(name));
        assert_eq!(decode_picture(&encode_picture(name)), Ok(kind.clone()));
        assert_eq!(json!(kind), json!(name));
    }
    assert!(sentence(&[1], &event(0, future.0, 0, 0)).starts_with("n1: merges"));
}
