//! Elections.

use std::collections::BTreeSet;

use super::rig::{Cluster, Solo, at, messages};
use crate::types::{Moment, Term};
use crate::{Message, RoleKind};

// The first leader's no-op commits everywhere.
#[test]
fn a_cluster_of_any_size_elects_one_leader() {
    for size in 1..=7 {
        let mut cluster = Cluster::new(size);
        let leader = cluster.elect();
        cluster.settle();
        let ticket = cluster.propose(leader);
        let read = cluster.read(leader);
        cluster.settle();
        assert!(cluster.outcome(ticket).is_some() && cluster.outcome(read).is_some());
    }
}

// This also holds after a restart.
#[test]
fn a_node_waits_a_full_timeout_of_its_own_before_it_campaigns() {
    let mut drawn = vec![];
    for seed in 1..=50 {
        let cluster = Cluster::with(3, seed, |_| {});
        for id in 1..=3 {
            let ms = (cluster.node(id).election_deadline().0 - cluster.moment().0) / 1_000;
            assert!((500..1_000).contains(&ms), "{ms}");
            drawn.push(ms);
        }
    }
    let early = drawn.iter().filter(|ms| **ms < 750).count();
    assert!((50..100).contains(&early), "skewed: {early} of 150 in the first half");
    for fifth in 5..10 {
        let count = drawn.iter().filter(|ms| **ms / 100 == fifth).count();
        assert!((15..=45).contains(&count), "skewed: {count} of 150 from {fifth}00 ms");
    }
}

// A timeout is not reused for the next election.
#[test]
fn each_election_draws_a_new_timeout() {
    let mut solo = Solo::new(3, &[], 1, None);
    let mut drawn = BTreeSet::new();
    for _ in 0..10 {
        solo.time_out();
        drawn.insert(solo.node.election_deadline().0 - solo.now * 1_000);
    }
    assert!(drawn.len() > 8, "{drawn:?}");
}

// Term and index are compared as a pair, not separately.
#[test]
fn a_vote_goes_to_logs_that_are_at_least_as_up_to_date() {
    let asks = [(at(3, 4), false), (at(9, 2), false), (at(4, 4), true), (at(2, 5), true)];
    for (last, expected) in asks {
        // The voter's last entry is 4@4.
        let mut solo = Solo::new(3, &[2, 4, 4], 4, None);
        let effects = solo.hear(2, Message::RequestVote { term: Term(6), last, transfer: false });
        let (now, then) = messages(&effects);
        assert!(now.is_empty(), "a vote leaves before its sync");
        let reply = Message::RequestVoteReply { term: Term(6), granted: expected };
        assert_eq!(then, [&reply], "asked with {last}");
    }
}

// This also holds for an even number of nodes.
#[test]
fn a_split_vote_resolves_in_a_later_round() {
    for seed in 1..=30 {
        let mut cluster = Cluster::with(4, seed, |_| {});
        for id in 1..=4 {
            let solo = cluster.machine(id).solo.as_mut().unwrap();
            solo.node.parts().election.set_deadline(Moment(0));
        }
        cluster.run_until(5_000, "a leader", |cluster| cluster.leader().is_some());
    }
}

// A winner needs only the entries that are on a quorum.
#[test]
fn a_node_that_is_behind_a_quorum_cannot_win() {
    let logs = [vec![2, 2], vec![2], vec![]];
    for seed in 1..=20 {
        let mut cluster = Cluster::from_logs(&logs, seed, |_| {});
        assert_ne!(cluster.elect(), 3);
    }
}

// A longer tail of an older term loses.
#[test]
fn a_new_leader_overwrites_a_longer_uncommitted_tail() {
    let logs = [vec![3], vec![3], vec![2, 2, 2]];
    let mut cluster = Cluster::from_logs(&logs, 1, |_| {});
    cluster.elect();
    cluster.settle();
    assert_eq!(cluster.terms(3)[..1], [3]);
}

#[test]
fn only_a_node_without_other_members_campaigns_at_once() {
    for (size, role) in [(1, RoleKind::Candidate), (2, RoleKind::Follower)] {
        let mut solo = Solo::new(size, &[], 1, None);
        solo.feed([]);
        assert_eq!(solo.node.status().role, role);
    }
}
