//! Membership changes and read leases: I5, I9, I14, I15, I16, I20, I55.

use std::time::Duration;

use super::*;
use quorate_protocol::types::Change;
use quorate_raft::{Follower, ProgressState};
use quorate_sim::facts::Lease;

fn entry(index: u64, term: u64, membership: &Membership) -> Entry {
    let payload = Payload::Membership(membership.clone());
    Entry { term: Term(term), index: Index(index), payload }
}

/// Gives a node a new, empty disk.
fn replace(feed: &mut Feed, node: u64) {
    feed.stop(node).unwrap();
    feed.tell(&Fact::Replaced { node: NodeId(node) }).unwrap();
    feed.start(node, 0, None, &[]).unwrap();
}

fn without_the_third() -> Membership {
    members().changed(&[Change::Remove(NodeId(3))], Index(3)).unwrap()
}

#[test]
fn i5_what_a_disk_had_acknowledged_before_it_was_replaced_counts() {
    let mut feed = Feed::of("I5");
    for node in [1, 2] {
        feed.write(node, &entries(vec![noop(2, 2)])).unwrap();
    }
    replace(&mut feed, 2);
    feed.drain(&leader(1, 2, 2, 2)).unwrap();
}

#[test]
fn i5_while_members_change_both_majorities_must_hold_it() {
    let joint = without_the_third();
    for (holders, fine) in [(vec![1, 2], true), (vec![1, 3], false)] {
        let mut feed = Feed::of("I5");
        for node in holders {
            feed.write(node, &entries(vec![noop(2, 2), entry(3, 2, &joint)])).unwrap();
        }
        // Report the membership twice, so that it also applies to the previous drain.
        for _ in 0..2 {
            feed.tell(&Fact::Members { node: NodeId(1), membership: &joint }).unwrap();
        }
        let status = Status { membership: joint.clone(), ..leader(1, 2, 3, 3) };
        assert_eq!(feed.drain(&status).is_ok(), fine);
    }
}

#[test]
fn i9_another_disk_may_vote_again_and_the_same_one_may_not() {
    let granted = Message::RequestVoteReply { term: Term(2), granted: true };
    let mut feed = Feed::of("I9");
    feed.send(3, 1, &granted).unwrap();
    replace(&mut feed, 3);
    feed.send(3, 2, &granted).unwrap();
    feed.send(3, 1, &granted).unwrap_err();
}

#[test]
fn i14_a_change_ends_with_its_entry_or_in_doubt_and_with_no_other_entry() {
    let node = NodeId(1);
    let ticket = Ticket(7);
    let ordered = Fact::Ordered { node, ticket, changes: true };
    let entry = entry(2, 2, &without_the_third());
    let mut feed = Feed::of("I14");
    feed.tell(&ordered).unwrap();
    feed.apply(1, &entry, Some(7), None, 0).unwrap();
    feed.tell(&ordered).unwrap();
    let why = quorate_raft::Refusal::Unknown;
    feed.tell(&Fact::Refused { node, ticket, why }).unwrap();
    feed.tell(&ordered).unwrap();
    feed.apply(1, &noop(3, 2), Some(7), None, 0).unwrap_err();
    // A membership entry must not answer a write either.
    let command = put(2, 1, "x");
    feed.ask(1, 8, Some(&command)).unwrap();
    feed.apply(1, &entry, Some(8), None, 0).unwrap_err();
}

fn beat(round: u64) -> Message {
    Message::Heartbeat { term: Term(2), commit: Index(0), round, kept_behind: Index(0) }
}

/// Node 1 leads term 2 and has committed. Node 2 has answered round 5, sent at moment 1,000,000.
fn leased() -> Feed {
    let mut feed = Feed::of("I15");
    for node in [1, 2] {
        feed.write(node, &entries(vec![noop(2, 2)])).unwrap();
    }
    feed.send(1, 2, &beat(5)).unwrap();
    let status = leader(1, 2, 2, 2);
    feed.tell(&Fact::Drained { node: NodeId(1), now: Moment(1_000_000), status: &status }).unwrap();
    let answer = Message::HeartbeatReply { term: Term(2), round: 5, last: Index(2) };
    feed.send(2, 1, &answer).unwrap();
    feed
}

fn ask_under_lease(feed: &mut Feed, now: u64) {
    let lease = Some(Lease { now: Moment(now), length: Duration::from_millis(400) });
    let node = NodeId(1);
    let ticket = Ticket(7);
    feed.tell(&Fact::Asked { node, ticket, command: None, lease }).unwrap();
}

#[test]
fn i15_a_read_within_the_lease_is_fine_and_a_later_one_is_noticed() {
    let mut feed = leased();
    ask_under_lease(&mut feed, 1_399_999);
    feed.release(1, 7, 2).unwrap();
    ask_under_lease(&mut feed, 1_400_000);
    feed.release(1, 7, 2).unwrap_err();
}

#[test]
fn i15_no_lease_once_another_leads_in_a_later_term() {
    let mut feed = leased();
    feed.drain(&leader(3, 3, 1, 2)).unwrap();
    ask_under_lease(&mut feed, 1_100_000);
    feed.release(1, 7, 2).unwrap_err();
}

#[test]
fn i15_no_lease_once_leadership_was_handed_over() {
    let mut feed = leased();
    feed.send(1, 2, &Message::TimeoutNow { term: Term(2) }).unwrap();
    ask_under_lease(&mut feed, 1_100_000);
    feed.release(1, 7, 2).unwrap_err();
}

#[test]
fn i15_no_read_before_the_terms_first_commit() {
    let mut feed = leased();
    ask_under_lease(&mut feed, 1_100_000);
    feed.release(1, 7, 1).unwrap_err();
}

/// Node 1 leads term 2 and appends these memberships after the term's first entry, with the given
/// commit index.
fn appends(memberships: &[Membership], commit: u64) -> Result<(), String> {
    let mut feed = Feed::of("I16");
    feed.write(1, &entries(vec![noop(2, 2)])).unwrap();
    let list = (3..).zip(memberships).map(|(index, membership)| entry(index, 2, membership));
    let list: Vec<Entry> = list.collect();
    let last = 2 + list.len() as u64;
    feed.stage(1, &entries(list))?;
    let membership = memberships.last().cloned().unwrap_or_default();
    feed.drain(&Status { membership, ..leader(1, 2, commit, last) })
}

#[test]
fn i16_one_change_follows_another_through_a_joint_membership() {
    let joint = without_the_third();
    appends(std::slice::from_ref(&joint), 2).unwrap();
    appends(std::slice::from_ref(&joint), 1).unwrap_err();
    appends(&[joint.clone(), joint.completed()], 3).unwrap();
    appends(&[joint.clone(), joint.completed()], 2).unwrap_err();
    // Both are wrong: changing voters without a joint step, and not completing a joint step.
    appends(&[joint.completed()], 2).unwrap_err();
    appends(&[joint, members()], 3).unwrap_err();
}

#[test]
fn i16_an_address_that_may_be_wrong_leaves_a_quorum() {
    let follower = Follower {
        id: NodeId(2),
        match_index: Index(2),
        next_index: Index(3),
        state: ProgressState::Replicate,
        connected: true,
        keeps_up: true,
        went_back: false,
        last_contact: Moment(0),
    };
    let leader = &Status { followers: vec![follower], membership: members(), ..leader(1, 2, 2, 2) };
    let is_fine =
        |id| Feed::of("I16").tell(&Fact::MovedBlindly { node: NodeId(id), leader }).is_ok();
    assert_eq!([1, 2, 3].map(is_fine), [false, false, true]);
}

#[test]
fn i20_a_belief_in_the_disk_before_is_noticed_unless_its_member_is_meant() {
    let follower = |id: u64| Follower {
        id: NodeId(id),
        match_index: Index(2),
        next_index: Index(3),
        state: ProgressState::Replicate,
        connected: true,
        keeps_up: true,
        went_back: false,
        last_contact: Moment(0),
    };
    let mut feed = Feed::of("I20");
    for node in [1, 2] {
        feed.write(node, &entries(vec![noop(2, 2)])).unwrap();
    }
    feed.drain(&leader(1, 2, 2, 2)).unwrap();
    replace(&mut feed, 2);
    // A leader that knows only the member's previous disk.
    let mut status = Status { followers: vec![follower(2)], ..leader(1, 2, 2, 2) };
    feed.drain(&status).unwrap();
    for member in status.membership.members.iter_mut().filter(|member| member.id == NodeId(2)) {
        member.added = Index(3);
    }
    feed.drain(&status).unwrap_err();
}

#[test]
fn a_transfer_waits_until_its_target_has_the_whole_log() {
    let asks_at = |match_index| {
        let target = quorate_raft::Follower {
            id: NodeId(2),
            match_index: Index(match_index),
            next_index: Index(6),
            state: quorate_raft::ProgressState::Replicate,
            connected: true,
            last_contact: Moment(0),
            keeps_up: true,
            went_back: false,
        };
        let mut feed = Feed::of("I44");
        feed.send(1, 2, &Message::TimeoutNow { term: Term(2) })?;
        let transfers_to = Some(NodeId(2));
        feed.drain(&Status { transfers_to, followers: vec![target], ..leader(1, 2, 5, 5) })
    };
    asks_at(5).unwrap();
    asks_at(4).unwrap_err();
}

#[test]
fn i55_a_change_that_is_done_is_committed_complete_and_what_was_asked() {
    let joint = without_the_third();
    let mut feed = Feed::of("I55");
    let log = vec![noop(2, 2), entry(3, 2, &joint), entry(4, 2, &joint.completed())];
    feed.write(1, &entries(log)).unwrap();
    let done = |feed: &mut Feed, asked: &[Change], index| {
        feed.tell(&Fact::MembersChanged { node: NodeId(1), asked, index: Index(index) })
    };
    let removal = || Change::Remove(NodeId(3));
    feed.drain(&leader(1, 2, 3, 4)).unwrap();
    assert!(done(&mut feed, &[removal()], 3).unwrap_err().contains("under way"));
    assert!(done(&mut feed, &[removal()], 4).unwrap_err().contains("committed"));
    feed.drain(&leader(1, 2, 4, 4)).unwrap();
    done(&mut feed, &[removal()], 4).unwrap();
    done(&mut feed, &[Change::Demote(NodeId(3))], 4).unwrap_err();
    done(&mut feed, &[removal(), Change::Demote(NodeId(2))], 4).unwrap_err();
    done(&mut feed, &[removal(), Change::Name(NodeId(2), "two".into())], 4).unwrap_err();
}
