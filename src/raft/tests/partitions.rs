//! Pre-votes, check-quorum and partial connectivity.

use super::rig::{Cluster, Outcome, Solo, at, messages};
use crate::types::{Index, NodeId, Term};
use crate::{Input, Message, Refusal};

// Hearing a leader blocks pre-votes for other nodes, but not for that leader.
#[test]
fn a_follower_grants_a_pre_vote_to_its_own_leader_only() {
    let mut solo = Solo::new(3, &[], 3, None);
    solo.hear(
        2,
        Message::Heartbeat { term: Term(3), commit: Index(0), round: 1, kept_behind: Index(0) },
    );
    for (from, expected) in [(3, false), (2, true)] {
        let ask = Message::PreVote { term: Term(4), last: at(5, 3) };
        let effects = solo.hear(from, ask);
        let term = if expected { Term(4) } else { Term(3) };
        assert_eq!(messages(&effects).0, [&Message::PreVoteReply { term, granted: expected }]);
    }
}

// The follower neither votes nor adopts the term.
#[test]
fn a_follower_of_a_live_leader_ignores_requests_of_a_higher_term() {
    let mut solo = Solo::new(3, &[], 3, None);
    solo.hear(
        2,
        Message::Heartbeat { term: Term(3), commit: Index(0), round: 1, kept_behind: Index(0) },
    );
    let ask = Message::RequestVote { term: Term(8), last: at(9, 7), transfer: false };
    let effects = solo.hear(3, ask.clone());
    assert!(effects.messages.is_empty() && effects.persist.is_none(), "{effects:?}");
    assert_eq!(solo.node.state().term(), Term(3));
    // An election timeout later the follower may vote again.
    solo.now += 500;
    let effects = solo.hear(3, ask);
    let reply = Message::RequestVoteReply { term: Term(8), granted: true };
    assert_eq!(messages(&effects).1, [&reply]);
}

// Check-quorum also covers the leader's own disk.
#[test]
fn a_leader_whose_disk_hangs_steps_down_and_another_takes_over() {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.disk_delay(1, None);
    let ticket = cluster.propose(1);
    cluster.run_until(4_000, "another leader", |cluster| {
        matches!(cluster.leader(), Some(2 | 3)) && !cluster.is_leader(1)
    });
    assert_eq!(cluster.outcome(ticket), Some(Outcome::Refused(Refusal::Unknown)));
}

fn stays(cluster: &mut Cluster, ms: u64) {
    cluster.run_until(6_000, "a leader", |cluster| cluster.leader().is_some());
    cluster.run(2_000);
    let leader = cluster.leader();
    let leader = leader.unwrap_or_else(|| panic!("none: {}", cluster.picture()));
    let term = cluster.node(leader).state().term();
    cluster.run(ms);
    assert_eq!(cluster.leader(), Some(leader), "{}", cluster.picture());
    assert_eq!(cluster.node(leader).state().term(), term);
    let ticket = cluster.propose(leader);
    cluster.run(500);
    cluster.assert_done(ticket);
}

// Both nodes can reach the third. It does not matter which node led before.
#[test]
fn a_stable_leader_emerges_when_two_of_three_cannot_see_each_other() {
    for leader in 1..=3 {
        let mut cluster = Cluster::new(3);
        cluster.elect_node(leader);
        cluster.cut_both(1, 2);
        stays(&mut cluster, 10_000);
    }
}

// The nodes at the ends of the chain each reach only one other.
#[test]
fn a_stable_leader_emerges_in_a_chain() {
    let chain = [(1, 2), (2, 3), (3, 4), (4, 5)];
    let arms = [(1, 2), (2, 3), (4, 2), (5, 3)];
    for links in [chain, arms] {
        for leader in 1..=5 {
            let mut cluster = Cluster::new(5);
            cluster.elect_node(leader);
            cluster.only_links(&links);
            stays(&mut cluster, 10_000);
        }
    }
}

// The old leader must step down, so that the only node that still hears it (the bridge) stops
// refusing votes.
#[test]
fn a_leader_that_reaches_only_the_bridge_gives_way() {
    let mut cluster = Cluster::new(5);
    cluster.elect_node(1);
    // 3 is the bridge between {2, 4} and the leader; 5 is away.
    cluster.only_links(&[(1, 3), (3, 2), (3, 4), (2, 4)]);
    cluster.run_until(5_000, "a new leader", |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1) && !cluster.is_leader(1)
    });
    stays(&mut cluster, 5_000);
}

// A leader whose connections break is replaced within a few heartbeats if it is dead. If it is
// alive, it keeps leading.
#[test]
fn a_broken_connection_calls_an_election_only_if_the_leader_is_gone() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.settle();
    let term = cluster.node(leader).status().term;
    let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    let silence = |cluster: &mut Cluster| {
        for other in &others {
            cluster.feed(*other, Input::Silenced { peer: NodeId(leader) });
        }
    };
    silence(&mut cluster);
    cluster.run(2_000);
    assert!(cluster.is_leader(leader) && cluster.node(leader).status().term == term);
    cluster.crash(leader, 0);
    silence(&mut cluster);
    let done = |cluster: &Cluster| others.iter().any(|other| cluster.is_leader(*other));
    cluster.run_until(300, "the next leader", done);
}
