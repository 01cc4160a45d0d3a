//! A node whose state is wrong keeps the others' quorum, and does nothing else.

use std::assert_matches;

use super::rig::{Cluster, Outcome};
use crate::{Input, Refusal, Trust};

fn led_by_node_1() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.settle();
    cluster
}

#[test]
fn a_wrong_leader_hands_over_at_once_and_applies_nothing() {
    let mut cluster = led_by_node_1();
    let applied = cluster.node(1).status().applied;
    cluster.propose(1);
    cluster.feed(1, Input::Trust(Trust::Withdrawn));
    let refused = cluster.propose(1);
    cluster.run(100);
    assert_eq!(cluster.outcome(refused), Some(Outcome::Refused(Refusal::NoLeader)));
    assert_matches!(cluster.leader(), Some(2 | 3));
    let status = cluster.node(1).status();
    assert!(status.lacks_state && status.state_hangs() && !cluster.node(1).asks_for_snapshot());
    assert_eq!((status.applied, status.snapshot_floor), (applied, applied));
    assert!(!cluster.node(1).may_campaign(cluster.moment()));
    cluster.feed(1, Input::Trust(Trust::AfterSnapshot));
    assert!(cluster.node(1).asks_for_snapshot());
}

#[test]
fn a_wrong_node_with_the_longest_log_hands_that_log_over() {
    let mut cluster = led_by_node_1();
    cluster.feed(2, Input::Trust(Trust::Withdrawn));
    cluster.isolate(3);
    let write = cluster.propose(1);
    cluster.run(100);
    cluster.assert_done(write);
    cluster.crash(1, 0);
    cluster.heal();
    cluster.run_until(5_000, "node 3 as the leader", |it| it.leader() == Some(3));
    let write = cluster.propose(3);
    cluster.run(3_000);
    cluster.assert_done(write);
    assert_eq!(cluster.leader(), Some(3));
}
