//! A follower learns of a commit from the answer to a write that it forwarded.

use super::solo::{Solo, at};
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
