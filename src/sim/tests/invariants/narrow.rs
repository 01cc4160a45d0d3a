//! The claims about narrow links, and about delays that all nodes share.

use quorate_raft::AppendOutcome;

use super::*;
use quorate_sim::plan::{Freeze, Frozen, Plan, Slowness, Wish};

#[test]
fn a_narrow_link_excuses_no_resend_and_no_election_until_the_first_fault() {
    let term = Term(2);
    let outcome = AppendOutcome::Accepted(Index(1));
    let entries = vec![noop(2, 2)];
    let append = Message::AppendEntries { term, prev: at(1, 1), commit: Index(1), entries };
    let pre_vote = Message::PreVote { term: Term(3), last: at(1, 1) };
    let mut feed = Feed::of("I40");
    feed.tell(&Fact::OnlyNarrow { until: 5 }).unwrap();
    feed.drain(&Status { settled: true, ..status(1, RoleKind::Leader, 2, [1; 4]) }).unwrap();
    feed.send(2, 1, &Message::AppendEntriesReply { term, prev: Index(1), outcome }).unwrap();
    feed.send(1, 2, &append).unwrap();
    feed.send(1, 2, &append).unwrap_err();
    feed.send(2, 1, &pre_vote).unwrap_err();
    feed.known.now = 5;
    feed.send(2, 1, &pre_vote).unwrap();
}

#[test]
fn a_write_that_waits_is_not_appended_again() {
    let mut feed = Feed::of("I39");
    feed.drain(&status(1, RoleKind::Leader, 1, [1; 4])).unwrap();
    feed.stage(1, &entries(vec![write(2, 1, &put(7, 1, "a"))])).unwrap();
    feed.stage(1, &entries(vec![write(3, 1, &put(7, 2, "a"))])).unwrap();
    feed.stage(1, &entries(vec![write(4, 1, &put(7, 1, "a"))])).unwrap_err();
}

#[test]
fn a_repeat_from_the_leaders_earlier_term_may_get_a_second_entry() {
    let mut feed = Feed::of("I39");
    feed.drain(&status(1, RoleKind::Leader, 1, [1; 4])).unwrap();
    feed.stage(1, &entries(vec![write(2, 1, &put(7, 1, "a"))])).unwrap();
    feed.drain(&status(1, RoleKind::Leader, 2, [1; 4])).unwrap();
    feed.stage(1, &entries(vec![write(3, 2, &put(7, 1, "a"))])).unwrap();
    feed.stage(1, &entries(vec![write(4, 2, &put(7, 1, "a"))])).unwrap();
    feed.stage(1, &entries(vec![write(5, 2, &put(7, 2, "a"))])).unwrap();
    feed.stage(1, &entries(vec![write(6, 2, &put(7, 2, "a"))])).unwrap_err();
}

#[test]
fn slow_disks_excuse_no_election_and_no_long_time_without_a_write() {
    let slowness =
        Slowness { from_ms: 0, until_ms: 60_000, sync_ms: 1_000, link_ms: 0, pause_ms: 0 };
    let pre_vote = Message::PreVote { term: Term(3), last: at(1, 1) };
    let leader = status(1, RoleKind::Leader, 2, [1; 4]);
    let entry = &write(2, 2, &put(7, 1, "a"));
    let waiter = Some(Ticket(1));
    let mut feed = Feed::of("I48");
    feed.tell(&Fact::AllSlow(slowness)).unwrap();
    feed.send(2, 1, &pre_vote).unwrap();
    feed.known.now = 10_000_000;
    feed.tell(&Fact::Applied { node: NodeId(1), entry, waiter, result: None, hash: 0 }).unwrap();
    feed.send(2, 1, &pre_vote).unwrap_err();
    feed.known.now = 28_000_000;
    feed.drain(&leader).unwrap();
    feed.known.now = 29_000_000;
    feed.drain(&leader).unwrap_err();
    feed.known.now = 60_000_000;
    feed.drain(&leader).unwrap();
}

#[test]
fn a_frozen_leader_must_go_unless_all_are_frozen() {
    let freeze = Freeze { of: Frozen::All, from_ms: 0, until_ms: 20_000, unapplied_bytes: 1 };
    let mut plan = Plan::plain(1, Wish { nodes: Some(3), run_ms: Some(20_000) });
    plan.freeze = Some(freeze);
    plan.faults.clear();
    let leader = |id, term| Status {
        leader: Some(NodeId(id)),
        ..status(id, RoleKind::Leader, term, [1; 4])
    };
    for count in [1, 3] {
        let mut feed = Feed::of("I49");
        feed.drain(&leader(1, 2)).unwrap();
        feed.tell(&Fact::Frozen { nodes: &[1, 2, 3].map(NodeId)[..count], plan: &plan }).unwrap();
        feed.drain(&Status { log_bytes: usize::MAX, ..leader(1, 2) }).unwrap_err();
        feed.known.now = 8_000_000;
        assert_eq!(feed.drain(&leader(1, 2)).is_ok(), count == 3);
        assert_eq!(feed.drain(&leader(2, 3)).is_ok(), count == 1);
    }
}
