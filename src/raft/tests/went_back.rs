//! A follower that runs on an older copy of its disk has lost acknowledgements, and maybe votes.

use super::members::{accept, settled_leader};
use super::rig::{Solo, at};
use crate::types::{Index, NodeId, Term, Ticket};
use crate::{Effects, Follower, Input, Message, Note};

/// Lets the next round of heartbeats begin, and returns its number.
fn next_round(solo: &mut Solo) -> u64 {
    let rounds = solo.wait(100).messages.into_iter().filter_map(|(_, said)| match said {
        Message::Heartbeat { round, .. } => Some(round),
        _ => None,
    });
    rounds.max().unwrap()
}

fn reply(solo: &mut Solo, from: u64, round: u64, last: u64) -> Effects {
    solo.hear(from, Message::HeartbeatReply { term: Term(2), round, last: Index(last) })
}

fn second(solo: &Solo) -> Follower {
    solo.node.status().followers.remove(0)
}

fn propose(solo: &mut Solo) -> Effects {
    solo.feed([Input::Propose(vec![(Ticket(solo.now), "a".into())])])
}

fn appends_to_second(effects: &Effects) -> bool {
    let mut messages = effects.messages.iter();
    messages.any(|(to, said)| *to == NodeId(2) && matches!(said, Message::AppendEntries { .. }))
}

#[test]
fn a_follower_whose_log_went_back_is_named_once_and_confirms_no_read() {
    let mut solo = settled_leader(3);
    let round = next_round(&mut solo);
    let named = Note::WentBack { peer: NodeId(2), acknowledged: Index(2), last: Index(1) };
    assert_eq!(reply(&mut solo, 2, round, 1).notes, [named]);
    let Follower { went_back, keeps_up, match_index, .. } = second(&solo);
    assert_eq!((went_back, keeps_up, match_index), (true, false, Index(0)));
    assert!(!appends_to_second(&propose(&mut solo)));

    solo.feed([Input::Read(vec![Ticket(1)])]);
    let round = next_round(&mut solo);
    let effects = reply(&mut solo, 2, round, 1);
    assert!(effects.notes.is_empty() && effects.reads.is_empty());
    assert_eq!(reply(&mut solo, 3, round, 3).reads.len(), 1);
}

#[test]
fn a_lost_acknowledgement_commits_nothing() {
    let mut solo = settled_leader(5);
    propose(&mut solo);
    solo.sync();
    accept(&mut solo, 2);
    let round = next_round(&mut solo);
    reply(&mut solo, 2, round, 2);
    accept(&mut solo, 3);
    assert_eq!(solo.node.status().commit, Index(2));
    accept(&mut solo, 4);
    assert_eq!(solo.node.status().commit, Index(3));
}

#[test]
fn a_reply_that_an_acknowledgement_has_overtaken_proves_nothing() {
    let mut solo = settled_leader(3);
    let early = next_round(&mut solo);
    propose(&mut solo);
    accept(&mut solo, 2);
    next_round(&mut solo);
    for round in [0, early] {
        reply(&mut solo, 2, round, 2);
        assert!(!second(&solo).went_back);
    }
}

#[test]
fn a_follower_counts_again_once_its_right_disk_is_back() {
    let mut solo = settled_leader(3);
    let [before, after] = [(); 2].map(|()| next_round(&mut solo));
    reply(&mut solo, 2, after, 1);
    reply(&mut solo, 2, before, 2);
    assert!(second(&solo).went_back, "that reply is older");
    let round = next_round(&mut solo);
    assert!(appends_to_second(&reply(&mut solo, 2, round, 2)));
    accept(&mut solo, 2);
    assert_eq!((second(&solo).went_back, second(&solo).match_index), (false, Index(2)));
}

fn heartbeat(term: u64, commit: u64) -> Message {
    Message::Heartbeat { term: Term(term), commit: Index(commit), round: 7, kept_behind: Index(0) }
}

#[test]
fn a_leader_goes_on_telling_a_follower_what_it_has_acknowledged() {
    let mut solo = settled_leader(3);
    let round = next_round(&mut solo);
    reply(&mut solo, 2, round, 1);
    assert!(solo.wait(100).messages.iter().any(|(to, said)| {
        *to == NodeId(2) && matches!(said, Message::Heartbeat { commit: Index(2), .. })
    }));
}

#[test]
fn a_node_that_lacks_what_it_acknowledged_takes_no_part_under_any_later_leader() {
    let mut solo = Solo::new(3, &[2], 2, None);
    assert!(solo.hear(2, heartbeat(1, 3)).notes.is_empty(), "that leader is deposed");
    let effects = solo.hear(2, heartbeat(2, 3));
    let named = Note::WentBack { peer: NodeId(1), acknowledged: Index(3), last: Index(2) };
    assert_eq!(effects.notes, [named]);
    let reply = Message::HeartbeatReply { term: Term(2), round: 7, last: Index(2) };
    assert_eq!(effects.messages, [(NodeId(2), reply)]);
    assert!(solo.node.status().went_back && effects.apply.is_none());

    assert!((0..100).all(|_| solo.wait(100).messages.is_empty()), "it campaigns");
    let (term, last) = (Term(3), at(2, 2));
    for message in [
        Message::PreVote { term, last },
        Message::RequestVote { term, last, transfer: false },
        Message::AppendEntries { term, prev: last, commit: Index(0), entries: Vec::new() },
        heartbeat(3, 0),
    ] {
        let effects = solo.hear(3, message);
        assert!(effects.messages.is_empty() && effects.persist.is_none());
    }
}
