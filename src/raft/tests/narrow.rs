//! Parts of messages and fast heartbeats keep a leader in power, but not for ever.

use super::rig::{Solo, messages};
use crate::types::{Index, NodeId, Term, Ticket};
use crate::{AppendOutcome, Input, Message, RoleKind};

/// How many milliseconds of silence it takes until the node changes its role.
fn silence_endured(solo: &mut Solo) -> u64 {
    let role = solo.node.status().role;
    let start = solo.now;
    while solo.node.status().role == role && solo.now < start + 10_000 {
        solo.wait(10);
    }
    solo.now - start
}

#[test]
fn a_follower_is_patient_while_bytes_arrive_and_ignores_fast_heartbeats_without_them() {
    let term = Term(1);
    let fast = Message::FastHeartbeat { term, commit: Index(1), round: 4 };
    let mut solo = Solo::new(3, &[], 1, None);
    solo.feed([Input::Arriving { from: NodeId(2) }]);
    let effects = solo.hear(2, fast.clone());
    assert_eq!(messages(&effects).0, [&Message::FastHeartbeatReply { term, round: 4 }]);
    for _ in 0..50 {
        solo.wait(100);
        let effects = solo.feed([Input::Arriving { from: NodeId(2) }]);
        let report = Message::HeartbeatReply { term, round: 0, last: Index(1) };
        assert!(messages(&effects).0.contains(&&report));
    }
    assert!((2_000..=2_500).contains(&silence_endured(&mut solo)));
    solo.hear(2, fast);
    assert_eq!(solo.node.status().role, RoleKind::PreCandidate);
}

/// A leader that has just sent a large append, and waits to confirm a read.
fn sending_much() -> (Solo, Term) {
    let mut solo = Solo::new(3, &[], 1, None);
    let term = solo.lead();
    let outcome = AppendOutcome::Accepted(Index(2));
    solo.hear(2, Message::AppendEntriesReply { term, prev: Index(1), outcome });
    let large = Input::Propose(vec![(Ticket(1), vec![0; 100_000].into())]);
    solo.feed([large, Input::Read(vec![Ticket(2)])]);
    solo.sync();
    (solo, term)
}

#[test]
fn an_append_that_has_just_left_gives_a_leader_no_more_time() {
    let (mut solo, term) = sending_much();
    solo.hear(2, Message::HeartbeatReply { term, round: 0, last: Index(2) });
    assert!(silence_endured(&mut solo) < 2_000);
}

#[test]
fn reports_of_bytes_keep_a_leader_and_confirm_no_read() {
    let (mut solo, term) = sending_much();
    for _ in 0..50 {
        solo.wait(100);
        let effects = solo.hear(2, Message::HeartbeatReply { term, round: 0, last: Index(2) });
        assert_eq!(effects.reads, []);
    }
    assert_eq!(solo.hear(2, Message::FastHeartbeatReply { term, round: 20 }).reads.len(), 1);
    assert_eq!(silence_endured(&mut solo), 2_000);
}
