//! A follower learns of a commit from the answer to a write that it forwarded, or from a notice.

use super::rig::{Solo, at};
use crate::types::{Entry, Index, Payload, Term};
use crate::{Input, Message};

#[test]
fn a_reported_commit_waits_for_the_entry_of_its_term() {
    let mut solo = Solo::new(3, &[1, 1], 1, None);
    assert!(solo.feed([Input::Committed(at(2, 2))]).apply.is_none(), "entry 2 is of term 1");
    let entries = vec![Entry { term: Term(2), index: Index(2), payload: Payload::Noop }];
    let prev = at(1, 1);
    solo.hear(2, Message::AppendEntries { term: Term(2), prev, commit: Index(0), entries });
    assert_eq!(solo.node.status().commit, Index(2));
}

#[test]
fn every_heartbeat_is_answered_unless_it_only_announces_a_commit() {
    let mut solo = Solo::new(3, &[1, 1, 1], 1, None);
    for (round, commit, replies) in [(1, 1, 1), (1, 2, 0), (1, 2, 1), (2, 3, 1)] {
        let commit = Index(commit);
        let heartbeat = Message::Heartbeat { term: Term(1), commit, round, kept_behind: Index(0) };
        assert_eq!(solo.hear(2, heartbeat).messages.len(), replies);
        assert_eq!(solo.node.status().commit, commit);
    }
}
