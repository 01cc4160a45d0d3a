//! A node with a new disk must not count as the lost voter that it replaces, either in an election
//! or in a leader's quorum.

use std::assert_matches;

use super::members::{accept, change, member, settled_leader};
use super::rig::{Solo, at, messages};
use crate::types::{Change, Index, MemberRole, Membership, NodeId, Term, Ticket};
use crate::{Boot, Config, Input, Message, Note, RoleKind};

/// Node 1 with an empty disk, about to join a cluster.
fn blank() -> Solo {
    Solo::start(Config::new(NodeId(1), 7), Boot::default(), 0)
}

fn says_no(effects: &crate::Effects) -> bool {
    let (now, then) = messages(effects);
    now.iter().chain(&then).any(|said| {
        matches!(
            said,
            Message::PreVoteReply { granted: false, .. }
                | Message::RequestVoteReply { granted: false, .. }
        )
    })
}

#[test]
fn a_node_with_a_new_disk_votes_for_nobody() {
    let mut solo = blank();
    let last = at(40, 3);
    assert!(says_no(&solo.hear(2, Message::PreVote { term: Term(4), last })));
    let asks = Message::RequestVote { term: Term(4), last, transfer: false };
    assert!(says_no(&solo.hear(2, asks)));
    let asks = Message::RequestVote { term: Term(5), last, transfer: true };
    assert!(says_no(&solo.hear(2, asks)));
}

#[test]
fn a_new_disk_takes_no_log_from_its_beginning() {
    let mut solo = blank();
    let entries = (1..=3).map(|index| super::rig::foreign(index, 1)).collect();
    let append =
        Message::AppendEntries { term: Term(1), prev: at(0, 0), commit: Index(0), entries };
    solo.hear(2, append);
    assert_eq!(solo.node.status().last_index, Index(0));
}

#[test]
fn a_new_disk_takes_no_state_that_names_it_as_a_voter() {
    let as_voter = Membership::of((1..=3).map(member).collect());
    let mut as_learner = as_voter.clone();
    as_learner.members[0].role = MemberRole::Learner;
    for (membership, accepted) in [(as_voter, false), (as_learner, true)] {
        let received = Input::SnapshotReceived { position: at(40, 3), membership };
        let install = blank().feed([received]).install.expect("a verdict");
        assert_eq!(install.accept, accepted);
    }
}

#[test]
fn a_voter_without_a_log_keeps_no_leader_and_confirms_no_read() {
    let mut solo = settled_leader(3);
    let mut answered = vec![];
    for _ in 0..12 {
        let effects = solo.feed([Input::Read(vec![Ticket(solo.now)])]);
        answered.extend(effects.reads);
        let rounds = effects.messages.iter().filter_map(|(_, said)| match said {
            Message::Heartbeat { round, .. } => Some(*round),
            _ => None,
        });
        if let Some(round) = rounds.max() {
            let reply = Message::HeartbeatReply { term: Term(2), round, last: Index(0) };
            let effects = solo.hear(2, reply);
            assert_matches!(effects.notes.first(), Some(Note::Dropped { .. }));
            answered.extend(effects.reads);
        }
        solo.wait(100);
    }
    assert_eq!(answered, []);
    assert_eq!(solo.node.status().role, RoleKind::Follower, "no quorum was heard");
}

/// The member was added after entry 1, so it must not get the log from there. A leader that has
/// committed nothing has no snapshot to send either.
#[test]
fn a_member_that_was_added_late_gets_the_log_from_a_leader_that_knows_nothing_of_it() {
    let mut solo = settled_leader(3);
    assert_eq!(change(&mut solo, 1, vec![Change::Add(member(4))]), None);
    solo.sync();
    (2..=4).for_each(|peer| accept(&mut solo, peer));
    let peer = NodeId(4);
    // Start another term, in which the member has not replied yet.
    solo.feed([Input::StepDown]);
    let term = solo.lead();
    solo.feed([Input::Disconnected { peer }]);
    let effects = solo.feed([Input::Connected { peer }]);
    assert_eq!(effects.snapshots.unwrap_or_default(), []);
    let asked = effects.messages.iter().any(|(to, said)| {
        *to == peer && matches!(said, Message::AppendEntries { term: of, .. } if *of == term)
    });
    assert!(asked, "where its log ends: {:?}", effects.messages);
}
