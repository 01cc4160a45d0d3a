//! Tests of the headlines, the bands and the replay, and of the kinds of event.

use std::collections::BTreeMap;

use quorate_actors::events::{ALL_KINDS, Event, EventKind};
use quorate_core::wire::peer::{decode_picture, encode_picture};
use quorate_protocol::types::NodeId;
use serde_json::{Value, json};

use super::replay::replay;
use super::timeline::Timeline;
use super::{build, sentence};
use crate::ui::collector::NodeState;
use crate::ui::report::Report;

const NOW: u64 = 60_000_000;

fn event(at: u64, what: EventKind, term: u64, other: u64) -> Event {
    Event { number: at, at, what, term, other, ..Event::default() }
}

fn states(nodes: [Vec<Event>; 3]) -> BTreeMap<NodeId, NodeState> {
    (1..)
        .map(NodeId)
        .zip(nodes)
        .map(|(id, events)| {
            let mut state = NodeState::default();
            state.events.extend(events);
            (id, state)
        })
        .collect()
}

fn replay_of(nodes: [Vec<Event>; 3]) -> Value {
    json!(replay(&Timeline::new(&states(nodes), 0, NOW), None))
}

fn sentences(replay: &Value) -> Vec<&str> {
    replay["steps"].as_array().unwrap().iter().map(|step| step["text"].as_str().unwrap()).collect()
}

#[test]
fn the_replay_shows_only_the_last_failover() {
    let replay = replay_of([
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
    assert_eq!(
        (&replay["old"], &replay["new"], &replay["term"]),
        (&json!(1), &json!(2), &json!(3))
    );
    assert_eq!(
        sentences(&replay),
        [
            "The last message from the leader, n1.",
            "n2 and n3 have lost the connection from n1.",
            "n2 hears no leader, and asks who would vote for it.",
            "n3 would vote for n2.",
            "n2 campaigns in term 3, and votes for itself.",
            "n3 votes for n2 in term 3.",
            "n2 has a majority, and leads in term 3.",
            "n3 follows n2 in term 3.",
            "A majority has stored the first entry from n2: writes go on.",
        ]
    );
    assert_eq!(replay["steps"][0]["at"], 0);
}

#[test]
fn a_refusal_has_its_reason_and_without_an_election_there_is_no_replay() {
    let mut refused = event(5, EventKind::NoVote, 4, 1);
    refused.why = "its log ends at 815, the other's at 811".to_owned();
    let replay = replay_of([
        vec![event(4, EventKind::Campaigns, 4, 0)],
        vec![event(9, EventKind::Leads, 5, 0)],
        vec![refused],
    ]);
    let wanted = "n3 refuses to vote for n1: its log ends at 815, the other's at 811.";
    assert!(sentences(&replay).contains(&wanted), "{replay}");
    assert_eq!(
        replay_of([vec![], vec![event(1, EventKind::AsksPreVotes, 1, 0)], vec![]]),
        Value::Null
    );
}

#[test]
fn every_kind_of_event_has_its_own_sentence() {
    let mut seen = Vec::new();
    for (kind, name) in ALL_KINDS {
        let text = sentence(&[1], &event(0, kind.clone(), 3, 2));
        let subject = if *kind == EventKind::LastHeard { "n2" } else { "n1" };
        assert!(text.contains(subject) && text.ends_with('.'), "{name}: {text}");
        assert!(!seen.contains(&text), "{name}: {text}");
        seen.push(text);
    }
}

#[test]
fn the_page_knows_every_kind_of_event_and_no_other() {
    let rows = include_str!("../page/events.js").lines();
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

fn at_ms(ms: u64, what: EventKind, term: u64, other: u64) -> Event {
    event(ms * 1_000, what, term, other)
}

fn since_ms(ms: u64, event: Event) -> Event {
    Event { since: Some(ms * 1_000), ..event }
}

/// n1 leads, is last heard at 5 s, and n2 serves at 7.1 s. `more` adds events to n1 and n2.
fn failover_with(more: [Vec<Event>; 2]) -> [Vec<Event>; 3] {
    let [old, mut new] = more;
    new.extend([
        at_ms(1_000, EventKind::Follows, 2, 1),
        since_ms(5_000, at_ms(7_000, EventKind::AsksPreVotes, 3, 0)),
        at_ms(7_010, EventKind::Campaigns, 3, 0),
        at_ms(7_050, EventKind::Leads, 3, 0),
        at_ms(7_100, EventKind::Serves, 3, 0),
    ]);
    new.sort_by_key(|event| event.at);
    [old, new, vec![]]
}

fn history_of(nodes: [Vec<Event>; 3]) -> Value {
    build(&Timeline::new(&states(nodes), 0, NOW))
}

fn without_quorum(ms: u64) -> Event {
    let why = quorate_raft::StepDownReason::NoQuorum.to_string();
    since_ms(5_000, Event { why, ..at_ms(ms, EventKind::StepsDown, 2, 0) })
}

#[test]
fn a_headline_names_the_cause_that_the_events_show() {
    let closed = |ms| vec![at_ms(ms, EventKind::Lost, 0, 1)];
    let paused = since_ms(5_000, at_ms(9_000, EventKind::StoodStill, 0, 0));
    for (more, cause) in [
        ([vec![], vec![]], "fell silent"),
        ([vec![], closed(5_050)], "went away"),
        ([vec![], closed(2_000)], "fell silent"),
        ([vec![without_quorum(5_600)], closed(5_050)], "lost contact with the majority"),
        ([vec![paused, without_quorum(9_001)], vec![]], "fell silent"),
        ([vec![at_ms(4_990, EventKind::HandsOver, 0, 2)], vec![]], "fell silent"),
    ] {
        let replay = replay_of(failover_with(more));
        assert_eq!(replay["headline"], format!("n2 became the leader, 2.1 s after n1 {cause}."));
        assert_eq!(replay["began_ms"], 5_000);
    }
}

#[test]
fn a_headline_claims_no_cause_or_length_that_nobody_recorded() {
    let mut without_lengths = failover_with([vec![], vec![]]);
    without_lengths[1].iter_mut().for_each(|event| event.since = None);
    assert_eq!(replay_of(without_lengths)["headline"], "n2 replaced n1 as the leader.");
    let absent = vec![at_ms(1, EventKind::Follows, 2, 1), at_ms(900, EventKind::Follows, 9, 2)];
    let replay = replay_of([vec![], vec![], absent]);
    assert_eq!(replay["headline"], "n2 became the leader.");
    assert_eq!(replay["summary"], "");
}

#[test]
fn the_band_of_a_restarted_node_comes_from_the_other_nodes() {
    let restarted =
        vec![at_ms(9_000, EventKind::Starts, 0, 0), at_ms(9_100, EventKind::Follows, 3, 2)];
    let seen = vec![
        at_ms(7_060, EventKind::Hears, 0, 3),
        since_ms(8_000, at_ms(8_500, EventKind::Misses, 0, 3)),
    ];
    let wanted = json!({
        "1": [[1_000, "leads"], [5_000, "away"], [9_000, "waits"], [9_100, "follows"]],
        "2": [[1_000, "follows"], [7_000, "asks"], [7_050, "leads"]],
        "3": [[1_000, "unknown"], [7_060, "follows"], [8_000, "away"]],
    });
    assert_eq!(history_of(failover_with([restarted, seen]))["bands"], wanted);
}

#[test]
fn equal_and_repeated_events_are_one_entry() {
    let members = Event { why: "voters n1".to_owned(), ..at_ms(5, EventKind::Members, 0, 0) };
    let asks = (1..50).map(|round| at_ms(round * 700, EventKind::AsksPreVotes, 3, 0));
    let history = history_of([vec![members.clone()], vec![members], asks.collect()]);
    let entries = history["entries"].as_object().unwrap().values();
    assert_eq!(
        entries.map(|entry| entry["text"].as_str().unwrap()).collect::<Vec<_>>(),
        [
            "n1 and n2 now list these members: voters n1.",
            "n3 heard no leader and asked for votes, without winning.",
        ]
    );
}

#[test]
fn a_late_answer_is_not_reported_as_a_lost_election() {
    let late = vec![at_ms(20_000, EventKind::WouldNotVote, 3, 2)];
    let history = history_of(failover_with([late, vec![]]));
    let names: Vec<&String> = history["entries"].as_object().unwrap().keys().collect();
    assert_eq!(names, ["term-2", "term-3"]);
}

#[test]
fn a_hand_over_is_recognized_after_the_old_leader_has_exited() {
    let mut nodes = failover_with([vec![], vec![at_ms(7_005, EventKind::TakesOver, 0, 1)]]);
    nodes[1].retain(|event| event.what != EventKind::AsksPreVotes);
    assert_eq!(replay_of(nodes)["headline"], "n1 handed leadership over to n2 in 95 ms.");
}

#[test]
fn a_timeline_is_the_same_whatever_a_nodes_clock_shows() {
    const EPOCH: u64 = 1 << 50;
    for ahead in [0, 1, -1, 30_000_000, -30_000_000] {
        for (age, is_silent) in [(0, false), (1_000_000, false), (1_000_001, true)] {
            let on_its_clock = |local: u64| local.strict_add_signed(ahead);
            let began = NOW - 5_000_000;
            let since = Some(on_its_clock(began - 7));
            let led = Event { since, ..event(on_its_clock(began), EventKind::Leads, 2, 0) };
            let mut states = states([vec![led], vec![], vec![]]);
            let state = states.get_mut(&NodeId(1)).unwrap();
            state.ahead = ahead;
            state.report = Some(Report { now: on_its_clock(NOW - age), ..Report::default() });
            let Timeline { records, covered, now } = Timeline::new(&states, EPOCH, NOW);
            let [began, now_wanted] = [began, NOW].map(|local| EPOCH + local);
            assert_eq!(
                (records[0].at, records[0].since, now),
                (began, Some(began - 7), now_wanted)
            );
            let end = if is_silent { now - age } else { u64::MAX };
            assert_eq!(covered[&1], began..end, "{ahead} µs ahead, and {age} µs old");
        }
    }
}
