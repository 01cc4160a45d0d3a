//! Recovery from disk.

use super::rig::{Cluster, Solo};

// A term lower than the log's means that the saved term was lost.
#[test]
#[should_panic(expected = "the log is newer than the term")]
fn a_log_newer_than_the_term_is_an_assertion() {
    Solo::new(3, &[5], 4, None);
}

// All nodes crash together, repeatedly, and no applied entry is lost.
#[test]
fn what_was_applied_survives_any_restart() {
    let mut cluster = Cluster::new(3);
    for round in 0..10 {
        let leader = cluster.elect();
        let ticket = cluster.propose(leader);
        cluster.run(50);
        cluster.assert_done(ticket);
        // In the middle of a batch.
        cluster.propose(leader);
        cluster.run(round % 4);
        for id in 1..=3 {
            cluster.crash(id, 0);
        }
        for id in 1..=3 {
            cluster.restart(id);
        }
    }
    cluster.elect();
    cluster.settle();
    // The checks compare each new leader and each applied entry with the history.
    assert!(cluster.checks.committed.len() >= 20);
}
