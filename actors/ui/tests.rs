//! The film of events that are written down here: what it tells, and in which order.

use std::borrow::Cow;
use std::collections::BTreeMap;

use quorate_core::types::NodeId;
use serde_json::{Value, json};

use super::film::film;
use super::gallery::Frame;
use crate::shared::chronicle::Event;

fn event(at: u64, what: &'static str, term: u64, other: u64) -> Event {
    Event { number: at, at, what: Cow::Borrowed(what), term, other, why: String::new() }
}

fn told(nodes: [Vec<Event>; 3]) -> Value {
    let frames: BTreeMap<NodeId, Frame> = (1..)
        .map(NodeId)
        .zip(nodes)
        .map(|(id, events)| {
            let mut frame = Frame::default();
            frame.events.extend(events);
            (id, frame)
        })
        .collect();
    json!(film(&frames))
}

fn sentences(film: &Value) -> Vec<&str> {
    film["steps"].as_array().unwrap().iter().map(|step| step["text"].as_str().unwrap()).collect()
}

#[test]
fn the_last_failover_is_told_and_nothing_before_it() {
    let film = told([
        vec![event(10, "leads", 2, 0), event(11, "serves", 2, 0)],
        vec![
            event(12, "follows", 2, 1),
            event(50, "lost", 0, 1),
            event(60, "asks", 3, 0),
            event(62, "campaigns", 3, 0),
            event(64, "leads", 3, 0),
            event(66, "serves", 3, 0),
            event(90, "sends a snapshot", 0, 1),
        ],
        vec![
            event(12, "follows", 2, 1),
            event(51, "lost", 0, 1),
            // By this clock before the question.
            event(59, "would vote", 3, 2),
            event(63, "votes", 3, 2),
            event(65, "follows", 3, 2),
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
    let mut refused = event(5, "no vote", 4, 1);
    refused.why = "its log ends at 815, the other's at 811".to_owned();
    let film =
        told([vec![event(4, "campaigns", 4, 0)], vec![event(9, "leads", 5, 0)], vec![refused]]);
    let wanted = "n3 does not vote for n1: its log ends at 815, the other's at 811.";
    assert!(sentences(&film).contains(&wanted), "{film}");
    assert_eq!(told([vec![], vec![event(1, "asks", 1, 0)], vec![]]), Value::Null);
}
