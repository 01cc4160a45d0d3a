//! The entries that stay in memory: the newest, the unapplied, and those that a member lacks.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::members::{accept, all_accept, settled_leader};
use super::rig::{Solo, at, foreign};
use crate::types::{Index, NodeId, Term, Ticket};
use crate::{AppendOutcome, Effects, Input, Message};

pub(super) const TAIL: u64 = 10;

/// Node 1 as the leader of three nodes, keeping only a short tail.
pub(super) fn leader() -> Solo {
    let mut solo = settled_leader(3);
    solo.node.parts().config.trailing_entries = TAIL;
    solo
}

/// Appends `count` entries and syncs them on this node.
pub(super) fn write(solo: &mut Solo, count: u64) {
    let proposals = (0..count).map(|ticket| (Ticket(ticket), Bytes::from_static(b"command")));
    solo.feed([Input::Propose(proposals.collect())]);
    solo.sync();
}

/// Applies all committed entries.
pub(super) fn apply(solo: &mut Solo) -> Effects {
    let index = solo.node.status().commit;
    solo.feed([Input::Applied { index }])
}

/// The first entry in memory.
fn first_in_memory(solo: &Solo) -> u64 {
    solo.node.log().base().index.0 + 1
}

#[test]
fn what_everyone_has_is_kept_on_disk_only_but_for_a_tail() {
    let mut solo = leader();
    write(&mut solo, 100);
    apply(&mut solo);
    assert_eq!(first_in_memory(&solo), 3, "nobody has acknowledged what is new");
    all_accept(&mut solo, 3);
    apply(&mut solo);
    let status = solo.node.status();
    assert_eq!(first_in_memory(&solo), status.last_index.0 - TAIL + 1);
    assert_eq!(status.first_index, Index(1), "no checkpoint holds it");
    assert!(status.log_bytes < 100 * 40, "{} bytes in memory", status.log_bytes);
    // After a checkpoint the disk may drop the same entries as memory did.
    solo.feed([Input::Checkpoint]);
    let position = at(status.applied.0, status.term.0);
    let effects =
        solo.feed([Input::Captured { position, rest: Duration::ZERO, state_bytes: u64::MAX }]);
    assert_eq!(effects.trim, Some(Index(status.last_index.0 - TAIL)));
    assert_eq!(solo.node.status().first_index.0, first_in_memory(&solo));
}

#[test]
fn what_is_not_applied_is_kept() {
    let mut solo = leader();
    write(&mut solo, 100);
    all_accept(&mut solo, 3);
    let commit = solo.node.status().commit;
    solo.feed([Input::Applied { index: Index(20) }]);
    assert_eq!((first_in_memory(&solo), commit), (21, Index(102)));
}

#[test]
fn what_a_follower_lacks_is_kept_until_it_has_it() {
    let mut solo = leader();
    write(&mut solo, 10);
    all_accept(&mut solo, 3);
    apply(&mut solo);
    let lacks = solo.node.status().last_index.next();
    solo.feed([Input::Disconnected { peer: NodeId(3) }]);
    write(&mut solo, 100);
    accept(&mut solo, 2);
    apply(&mut solo);
    assert!(first_in_memory(&solo) <= lacks.0, "node 3 may come back");
    let effects = solo.feed([Input::Connected { peer: NodeId(3) }]);
    let sent = effects.messages.iter().find_map(|(to, message)| match message {
        Message::AppendEntries { prev, entries, .. } if *to == NodeId(3) => {
            Some((prev.index.0 + 1, entries.len()))
        }
        _ => None,
    });
    assert_eq!(sent, Some((lacks.0, 100)), "what it lacks, and no snapshot");
    accept(&mut solo, 3);
    apply(&mut solo);
    assert_eq!(first_in_memory(&solo), solo.node.status().last_index.0 - TAIL + 1);
}

#[test]
fn what_follows_a_snapshot_on_its_way_is_kept() {
    let mut solo = leader();
    write(&mut solo, 50);
    solo.hear(3, Message::WantSnapshot { term: Term(2) });
    accept(&mut solo, 2);
    accept(&mut solo, 3);
    apply(&mut solo);
    let held = solo.node.status().applied;
    solo.feed([Input::SnapshotStarted { peer: NodeId(3), index: held }]);
    write(&mut solo, 100);
    all_accept(&mut solo, 3);
    apply(&mut solo);
    assert_eq!(first_in_memory(&solo), held.0 + 1);
    solo.feed([Input::SnapshotSent { peer: NodeId(3), index: held }]);
    apply(&mut solo);
    assert_eq!(first_in_memory(&solo), solo.node.status().last_index.0 - TAIL + 1);
}

#[test]
fn a_follower_keeps_what_another_lacks_for_it_may_lead_next() {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.node.parts().config.trailing_entries = TAIL;
    let entries = (2..=101).map(|index| foreign(index, 1)).collect();
    let term = Term(1);
    let prev = at(1, 1);
    let commit = Index(101);
    solo.hear(2, Message::AppendEntries { term, prev, commit, entries });
    solo.sync();
    apply(&mut solo);
    assert_eq!(first_in_memory(&solo), 1, "it was not told what the others hold");
    for (kept_behind, first) in [(50, 51), (101, 92), (0, 92)] {
        let kept_behind = Index(kept_behind);
        solo.hear(2, Message::Heartbeat { term, commit, round: 1, kept_behind });
        apply(&mut solo);
        assert_eq!(first_in_memory(&solo), first, "all hold {kept_behind}");
    }
}

#[test]
fn a_leader_says_what_somebody_lacks() {
    let mut solo = leader();
    let said = |effects: &Effects| match effects.messages.first() {
        Some((_, Message::Heartbeat { kept_behind, .. })) => *kept_behind,
        other => panic!("no heartbeat: {other:?}"),
    };
    write(&mut solo, 10);
    accept(&mut solo, 2);
    assert_eq!(said(&solo.wait(100)), Index(2), "node 3 lacks them");
    accept(&mut solo, 3);
    assert_eq!(said(&solo.wait(100)), Index(12));
}

#[test]
fn few_large_entries_are_kept() {
    let mut solo = leader();
    solo.node.parts().config.memory_bytes = 200;
    write(&mut solo, 100);
    all_accept(&mut solo, 3);
    apply(&mut solo);
    let status = solo.node.status();
    assert!(first_in_memory(&solo) > status.last_index.0 - TAIL + 1, "fewer than the tail");
    assert!((100..=200).contains(&status.log_bytes), "{} bytes", status.log_bytes);
}

#[test]
fn what_a_follower_lacks_is_kept_in_memory_only_as_far_as_there_is_room() {
    let mut solo = leader();
    solo.node.parts().config.memory_bytes = 1_000;
    solo.feed([Input::Disconnected { peer: NodeId(3) }]);
    for _ in 0..10 {
        write(&mut solo, 20);
        accept(&mut solo, 2);
        apply(&mut solo);
        let status = solo.node.status();
        assert!(status.log_bytes <= 1_000, "{} bytes in memory", status.log_bytes);
    }
    assert_eq!(solo.node.status().first_index, Index(1), "no checkpoint was stored");
    assert!(first_in_memory(&solo) > 100);
    let effects = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!((effects.snapshots, effects.fetches.len()), (None, 1), "the disk has it");
}

/// Commits and applies `count` entries. Returns whether a checkpoint starts.
fn write_on(solo: &mut Solo, count: u64) -> bool {
    write(solo, count);
    let index = solo.node.status().last_index;
    let term = Term(2);
    let prev = Index(0);
    let outcome = AppendOutcome::Accepted(index);
    let reply = Message::AppendEntriesReply { term, prev, outcome };
    let captures = solo.hear(2, reply).capture;
    assert!(!apply(solo).capture, "as it is handed out");
    captures
}

/// Completes a checkpoint of all applied entries, with a rest of 90 ms.
fn stored(solo: &mut Solo) {
    let status = solo.node.status();
    let position = at(status.applied.0, status.term.0);
    let rest = Duration::from_millis(90);
    solo.feed([Input::Captured { position, rest, state_bytes: u64::MAX }]);
}

#[test]
fn a_checkpoint_that_took_long_is_not_followed_by_another_at_once() {
    let mut solo = leader();
    solo.node.parts().config.snapshot_entries = 20;
    assert!(!write_on(&mut solo, 10));
    assert!(write_on(&mut solo, 10), "the first one is due at once");
    stored(&mut solo);
    assert!(!write_on(&mut solo, 25), "it rests");
    assert!(!solo.wait(89).capture);
    assert!(solo.wait(1).capture, "now it is due");
    stored(&mut solo);
    assert!(!write_on(&mut solo, 59), "it rests");
    assert!(write_on(&mut solo, 41), "five times as many entries are too many");
    stored(&mut solo);
    assert!(!write_on(&mut solo, 1));
    assert!(solo.feed([Input::Checkpoint]).capture, "who asks for one gets it");
}

/// The number of entries after which a node with this seed cuts short its pause between
/// checkpoints.
fn rests_for(seed: u64) -> u64 {
    let mut solo = leader();
    solo.node.parts().config.snapshot_entries = 1_000;
    solo.node.parts().config.seed = seed;
    assert!(write_on(&mut solo, 1_000));
    stored(&mut solo);
    let mut writes = (1..).filter(|_| write_on(&mut solo, 20));
    20 * writes.next().expect("it does not rest for ever")
}

#[test]
fn nodes_that_apply_the_same_do_not_make_their_checkpoints_at_the_same_moment() {
    let rests: BTreeSet<u64> = (0..20).map(rests_for).collect();
    assert!(rests.iter().all(|entries| (3_000..=5_020).contains(entries)), "{rests:?}");
    assert!(rests.len() > 10, "{rests:?}");
}

#[test]
fn a_checkpoint_that_came_as_a_snapshot_is_not_followed_by_another_at_once() {
    let mut solo = Solo::new(3, &[], 2, None);
    solo.node.parts().config.snapshot_entries = 20;
    let position = at(100, 2);
    let membership = solo.node.state().membership().clone();
    let install = solo.feed([Input::SnapshotReceived { position, membership }]).install;
    assert!(install.expect("a verdict").accept);
    solo.feed([Input::Installed { position, rest: Duration::from_millis(90) }]);
    let entries = (101..=125).map(|index| foreign(index, 2)).collect();
    let term = Term(2);
    let commit = Index(125);
    let append = Message::AppendEntries { term, prev: position, commit, entries };
    solo.hear(2, append);
    assert!(!solo.sync().capture, "it rests");
    assert!(solo.wait(90).capture, "now it is due");
}

#[test]
fn a_damaged_log_is_trimmed_once_a_checkpoint_covers_the_damage_and_no_earlier() {
    let mut solo = leader();
    write(&mut solo, 10);
    let last = solo.node.status().last_index;
    let report = |solo: &mut Solo| {
        let effects = solo.feed([Input::LogDamaged(last)]);
        (effects.capture, effects.trim)
    };
    assert_eq!(report(&mut solo), (false, None), "the entries are not applied");
    all_accept(&mut solo, 3);
    apply(&mut solo);
    assert_eq!([(); 2].map(|()| report(&mut solo)), [(true, None), (false, None)]);
    let position = at(last.0, solo.node.status().term.0);
    solo.feed([Input::Captured { position, rest: Duration::ZERO, state_bytes: 0 }]);
    assert_eq!([(); 2].map(|()| report(&mut solo)), [(false, Some(last)); 2]);
    assert_eq!(solo.node.status().first_index, last.next());
}
