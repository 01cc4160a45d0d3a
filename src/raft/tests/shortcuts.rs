//! Tests followers that count a majority themselves, and what their leader must send them.

use super::rig::{Solo, at};
use crate::types::{Entry, Index, NodeId, Payload, Term, Ticket};
use crate::{AppendOutcome, Effects, Input, Message, Offer, Refusal, Shortcut};

const TERM: Term = Term(2);
const READ: Ticket = Ticket(9);

fn say(step: Shortcut) -> Message {
    Message::Shortcut { term: TERM, step }
}

fn stored(index: u64) -> Message {
    say(Shortcut::Stored(Index(index)))
}

fn offer(id: u64, index: u64, voters: u64) -> Message {
    let voters = (1..=voters).map(NodeId).collect();
    say(Shortcut::Offer(id, Box::new(Offer { index: Index(index), commit: Index(2), voters })))
}

fn accepted(index: u64) -> Message {
    let outcome = AppendOutcome::Accepted(Index(index));
    Message::AppendEntriesReply { term: TERM, prev: Index(index - 1), outcome }
}

fn shortcuts(effects: Effects) -> Vec<(u64, Message)> {
    let messages = effects.messages.into_iter().map(|(to, message)| (to.0, message));
    messages.filter(|(_, message)| matches!(message, Message::Shortcut { .. })).collect()
}

/// A follower of node 2. Its entry 3 is not synced, and it knows of no commit after entry 1.
fn follower(size: u64) -> Solo {
    let mut solo = Solo::new(size, &[2], 2, None);
    solo.feed([Input::Shortcuts(true)]);
    let entries = vec![Entry { term: TERM, index: Index(3), payload: Payload::Noop }];
    solo.hear(2, Message::AppendEntries { term: TERM, prev: at(2, 2), commit: Index(1), entries });
    solo
}

/// A settled leader of three, with a forwarded command as entry 3 that is not synced.
fn leader(command_bytes: usize) -> Solo {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.lead();
    solo.hear(2, accepted(2));
    let propose = Input::Propose(vec![(Ticket(1), vec![0; command_bytes].into())]);
    assert_eq!(shortcuts(solo.feed([Input::Shortcuts(true), propose, Input::Expedite])), []);
    solo
}

/// Starts a read, and returns the id of the `Ask` message that the follower sends for it.
fn ask(solo: &mut Solo) -> u64 {
    let sent = shortcuts(solo.feed([Input::Read(vec![READ])]));
    let (2, Message::Shortcut { step: Shortcut::Ask(id), .. }) = sent[0] else {
        panic!("the leader is not asked: {sent:?}");
    };
    id
}

/// Answers the leader's heartbeat among these effects.
fn answer_round(solo: &mut Solo, effects: &Effects) -> Effects {
    let Some((_, Message::Heartbeat { round, .. })) = effects.messages.last() else {
        panic!("no round began: {effects:?}");
    };
    solo.hear(2, Message::HeartbeatReply { term: TERM, round: *round, last: Index(3) })
}

#[test]
fn a_follower_of_two_or_three_commits_what_it_and_the_leader_have_synced() {
    for size in [2, 3] {
        let mut solo = follower(size);
        solo.hear(2, stored(3));
        assert_eq!(solo.node.status().commit, Index(2));
        assert_eq!(shortcuts(solo.sync()), [], "no member needs a third copy");
        assert_eq!(solo.node.status().commit, Index(3));
    }
}

#[test]
fn a_follower_of_four_or_five_needs_a_third_copy_and_reports_its_own() {
    for size in [4, 5] {
        let mut solo = follower(size);
        solo.sync();
        let reports: Vec<_> = (3..=size).map(|to| (to, stored(3))).collect();
        assert_eq!(shortcuts(solo.hear(2, stored(3))), reports);
        solo.hear(9, stored(3));
        assert_eq!(solo.node.status().commit, Index(1), "node 9 does not vote");
        solo.hear(3, stored(3));
        assert_eq!(solo.node.status().commit, Index(3));
    }
}

#[test]
fn a_report_commits_no_entry_of_another_term() {
    let mut solo = Solo::new(3, &[1, 1], 2, None);
    let commit = Index(0);
    solo.hear(2, Message::Heartbeat { term: TERM, commit, round: 1, kept_behind: commit });
    solo.hear(2, stored(3));
    assert_eq!(solo.node.status().commit, commit);
}

#[test]
fn reads_through_the_leader_wait_for_what_it_has_reported() {
    let mut solo = leader(1);
    assert_eq!(shortcuts(solo.sync()), [(2, stored(3)), (3, stored(3))]);
    assert_eq!(solo.hear(3, say(Shortcut::Ask(7))).messages, [(NodeId(3), offer(7, 3, 3))]);
    let plain = super::rig::received(3, Message::ReadIndex { term: TERM, id: 8 });
    let began = solo.feed([Input::LeaseRead(vec![READ]), plain]);
    assert!(answer_round(&mut solo, &began).is_empty());
    let effects = solo.hear(2, accepted(3));
    assert_eq!(effects.reads, [(READ, Index(3))]);
    let reply = Message::ReadIndexReply { term: TERM, id: 8, index: Index(3) };
    assert_eq!(effects.messages, [(NodeId(3), reply)]);
}

#[test]
fn a_read_is_refused_if_the_reported_entry_stays_uncommitted() {
    let mut solo = leader(1);
    solo.sync();
    solo.feed([Input::Read(vec![READ])]);
    for round in 2..51 {
        assert_eq!(solo.wait(100).refused, []);
        solo.hear(2, Message::HeartbeatReply { term: TERM, round, last: Index(3) });
    }
    assert_eq!(solo.wait(100).refused, [(READ, Refusal::NoLeader)]);
}

#[test]
fn a_leader_reports_nothing_with_a_backlog_or_an_old_member() {
    assert_eq!(shortcuts(leader(1 << 20).sync()), []);
    let mut solo = leader(1);
    solo.feed([Input::Shortcuts(false)]);
    assert_eq!(shortcuts(solo.sync()), []);
    assert_eq!(solo.node.read_index(), Index(2));
}

#[test]
fn a_new_leader_offers_no_index_before_its_first_commit() {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.lead();
    assert_eq!(shortcuts(solo.hear(3, say(Shortcut::Ask(7)))), []);
}

#[test]
fn the_offer_releases_a_read_and_brings_the_commit_index() {
    let mut solo = follower(3);
    let id = ask(&mut solo);
    assert_eq!(solo.hear(2, offer(id, 2, 3)).reads, [(READ, Index(2))]);
    assert_eq!(solo.node.status().commit, Index(2));
    ask(&mut solo);
    assert_eq!(solo.hear(2, offer(id, 2, 3)).reads, [], "a repeated reply");
}

#[test]
fn a_read_needs_a_majority_of_the_leaders_voters() {
    let mut solo = follower(3);
    let id = ask(&mut solo);
    assert_eq!(solo.hear(2, offer(id, 2, 5)).reads, []);
    for from in [2, 9] {
        assert_eq!(solo.hear(from, say(Shortcut::Confirm(id))).reads, []);
    }
    assert_eq!(solo.hear(4, say(Shortcut::Confirm(id))).reads, [(READ, Index(2))]);
}

#[test]
fn a_read_of_an_uncommitted_index_ends_with_the_commit_or_the_term() {
    let waiting = || {
        let mut solo = follower(3);
        solo.sync();
        let id = ask(&mut solo);
        assert_eq!(solo.hear(2, offer(id, 3, 3)).reads, []);
        solo
    };
    assert_eq!(waiting().hear(2, stored(3)).reads, [(READ, Index(3))]);
    let later = Message::Shortcut { term: TERM.next(), step: Shortcut::Ask(1) };
    assert_eq!(waiting().hear(3, later).refused, [(READ, Refusal::NoLeader)]);
}

#[test]
fn a_node_without_a_log_neither_confirms_nor_counts_itself() {
    let config = follower(3).node.config().clone();
    let mut solo = Solo::start(config, crate::Boot::default(), 0);
    let commit = Index(0);
    solo.hear(2, Message::Heartbeat { term: TERM, commit, round: 1, kept_behind: commit });
    solo.sync();
    assert_eq!(shortcuts(solo.feed([Input::Shortcuts(true), Input::Read(vec![READ])])), []);
    assert_eq!(shortcuts(solo.hear(3, say(Shortcut::Ask(7)))), []);
}
