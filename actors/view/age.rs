//! Tracks how stale this node's state may be.
//!
//! Hearing the leader proves nothing: a lagging follower gets heartbeats too, and they do not carry
//! the leader's full commit index. A linearizable read answered here does prove that everything
//! committed before it is applied. So a read with a maximum age is answered locally if such a read
//! is recent enough, and is made linearizable otherwise.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::raft::Status;
use quorate_core::types::Moment;

/// The latest time at which this node's state is known to have been current.
#[derive(Debug, Default)]
pub struct Age(AtomicU64);

/// Where a stale read is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// On this node, from its applied state.
    Here,
    /// On this node, after it has applied up to an index that the leader confirms.
    Confirmed,
    /// On another node.
    Elsewhere,
}

impl Age {
    /// Records that everything committed before `asked` is applied here.
    pub fn complete_as_of(&self, asked: Moment) {
        self.0.fetch_max(asked.0, Ordering::AcqRel);
    }

    /// Decides where to answer a stale read with the maximum age `most`; `None` allows any age.
    #[must_use]
    pub fn way(&self, now: Moment, most: Option<Duration>, raft: &Status) -> Way {
        if raft.lacks_state {
            // A node without its state would report every key as missing.
            return Way::Elsewhere;
        }
        let Some(most) = most else { return Way::Here };
        let recent = |moment: Moment| now.since(moment) <= most;
        if !raft.leader_contact.is_some_and(recent) {
            return Way::Elsewhere;
        }
        let complete = Moment(self.0.load(Ordering::Acquire));
        if complete > Moment(0) && recent(complete) { Way::Here } else { Way::Confirmed }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::raft::{Boot, Config, Node};
    use quorate_core::types::{Member, Membership, NodeId};

    use super::*;

    const NOW: Moment = Moment(3_600_000_000);

    /// The status of a follower that has just heard its leader.
    fn heard() -> Status {
        let members = (1..=3).map(|id| Member::voter(NodeId(id), "peer:1", "client:1"));
        let boot = Boot::first(Membership::of(members.collect()));
        let status = Node::new(Config::new(NodeId(1), 1), boot, NOW).status();
        Status { leader_contact: Some(NOW), ..status }
    }

    fn ago(millis: u64) -> Moment {
        Moment(NOW.0 - millis * 1_000)
    }

    const SECOND: Option<Duration> = Some(Duration::from_secs(1));

    #[test]
    fn a_read_of_any_age_is_answered_here() {
        let status = Status { leader_contact: None, ..heard() };
        assert_eq!(Age::default().way(NOW, None, &status), Way::Here);
    }

    #[test]
    fn a_node_that_lost_its_state_answers_no_read_of_any_age() {
        let status = Status { lacks_state: true, ..heard() };
        assert_eq!(Age::default().way(NOW, None, &status), Way::Elsewhere);
    }

    #[test]
    fn to_hear_the_leader_is_not_to_have_what_it_has() {
        let age = Age::default();
        assert_eq!(age.way(NOW, SECOND, &heard()), Way::Confirmed);
        age.complete_as_of(ago(1_001));
        assert_eq!(age.way(NOW, SECOND, &heard()), Way::Confirmed);
        age.complete_as_of(ago(1_000));
        age.complete_as_of(ago(5_000));
        assert_eq!(age.way(NOW, SECOND, &heard()), Way::Here);
    }

    #[test]
    fn without_its_leader_or_its_state_a_node_sends_the_reader_elsewhere() {
        let age = Age::default();
        age.complete_as_of(NOW);
        let silent = Status { leader_contact: Some(ago(1_001)), ..heard() };
        assert_eq!(age.way(NOW, SECOND, &silent), Way::Elsewhere);
        let never = Status { leader_contact: None, ..heard() };
        assert_eq!(age.way(NOW, SECOND, &never), Way::Elsewhere);
        let lacking = Status { lacks_state: true, ..heard() };
        assert_eq!(age.way(NOW, SECOND, &lacking), Way::Elsewhere);
    }
}
