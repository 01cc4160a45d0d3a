//! A new address for a member must not cut a link that the quorum needs.

use super::members::{accept, change, member, settled_leader};
use super::rig::Solo;
use crate::types::{Change, ChangeRefusal, Member, NodeId, Ticket};
use crate::{Input, Refusal};

fn move_of(id: u64) -> Vec<Change> {
    vec![Change::Move { id: NodeId(id), peer: Some("new".to_owned()), client: None }]
}

fn advertise(solo: &mut Solo, id: u64, address: &str) {
    solo.feed([Input::Advertised { node: NodeId(id), address: address.to_owned() }]);
}

fn leader_without_node_3() -> Solo {
    let mut solo = settled_leader(3);
    solo.feed([Input::Disconnected { peer: NodeId(3) }]);
    solo
}

#[track_caller]
fn assert_refused(solo: &mut Solo, changes: Vec<Change>, why: ChangeRefusal) {
    let last = solo.node.status().last_index;
    assert_eq!(change(solo, 9, changes), Some(Refusal::Change(why)));
    assert_eq!(solo.node.status().last_index, last);
}

#[test]
fn a_voter_that_the_quorum_needs_is_moved_only_by_force() {
    for id in [1, 2] {
        let mut solo = leader_without_node_3();
        assert_refused(&mut solo, move_of(id), ChangeRefusal::WouldCutVoter(NodeId(id)));
        solo.feed([Input::ChangeMembers { ticket: Ticket(1), changes: move_of(id), force: true }]);
        assert_eq!(solo.node.status().membership.member(NodeId(id)).unwrap().peer, "new");
    }
}

#[test]
fn a_move_that_cuts_no_needed_link_is_accepted() {
    assert_eq!(change(&mut leader_without_node_3(), 1, move_of(3)), None);
    assert_eq!(change(&mut settled_leader(3), 1, move_of(2)), None);
    assert_eq!(change(&mut settled_leader(1), 1, move_of(1)), None);
    for peer in [None, Some(String::new())] {
        let only_client = Change::Move { id: NodeId(2), peer, client: Some("new".to_owned()) };
        assert_eq!(change(&mut leader_without_node_3(), 1, vec![only_client]), None);
    }
}

#[test]
fn a_leader_does_not_cut_itself_off() {
    assert_refused(&mut settled_leader(3), move_of(1), ChangeRefusal::WouldCutLeader(NodeId(1)));
}

#[test]
fn a_voter_may_move_to_the_address_that_it_advertises() {
    for id in [1, 2] {
        let mut solo = leader_without_node_3();
        advertise(&mut solo, 3, "new");
        advertise(&mut solo, id, "other");
        assert_refused(&mut solo, move_of(id), ChangeRefusal::WouldCutVoter(NodeId(id)));
        advertise(&mut solo, id, "new");
        assert_eq!(change(&mut solo, 1, move_of(id)), None);
    }
}

#[test]
fn a_moved_voter_counts_only_after_it_has_answered_at_its_new_address() {
    let mut solo = settled_leader(3);
    let elsewhere = Change::Move { id: NodeId(3), peer: Some("other".to_owned()), client: None };
    assert_eq!(change(&mut solo, 1, vec![elsewhere]), None);
    solo.sync();
    accept(&mut solo, 2);
    assert_refused(&mut solo, move_of(2), ChangeRefusal::WouldCutVoter(NodeId(2)));
    assert_refused(&mut solo, vec![Change::Remove(NodeId(2))], ChangeRefusal::WouldLoseQuorum);
    accept(&mut solo, 3);
    assert_eq!(change(&mut solo, 2, move_of(2)), None);
}

#[test]
fn a_learner_is_not_promoted_over_a_link_that_was_just_cut() {
    for moved in [1, 2] {
        let mut solo = settled_leader(1);
        assert_eq!(change(&mut solo, 1, vec![Change::Add(member(2))]), None);
        solo.sync();
        accept(&mut solo, 2);
        assert_eq!(change(&mut solo, 2, move_of(moved)), None);
        solo.sync();
        let promote = vec![Change::Promote(NodeId(2))];
        assert_refused(&mut solo, promote, ChangeRefusal::NotCaughtUp(NodeId(2)));
    }
}

#[test]
fn a_member_is_not_added_or_moved_to_another_members_address() {
    let mut solo = settled_leader(1);
    assert_eq!(change(&mut solo, 1, vec![Change::Add(member(2))]), None);
    solo.sync();
    let taken = ChangeRefusal::AddressTaken(NodeId(2));
    let add = |peer, client| vec![Change::Add(Member::voter(NodeId(3), peer, client))];
    for (peer, client) in [("p2", "c3"), ("P2", "c3"), ("c2", "c3"), ("p3", "p2")] {
        assert_refused(&mut solo, add(peer, client), taken);
    }
    // The address for clients may be a load balancer's.
    assert_eq!(change(&mut solo, 2, add("p3", "c2")), None);
    solo.sync();
    let to_p2 = || vec![Change::Move { id: NodeId(3), peer: Some("p2".to_owned()), client: None }];
    assert_refused(&mut solo, to_p2(), taken);
    advertise(&mut solo, 3, "p2");
    assert_eq!(change(&mut solo, 3, to_p2()), None);
}
