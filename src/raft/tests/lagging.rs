//! The entries that are kept for lagging members, and how they are sent.

use std::time::Duration;

use super::members::{accept, member};
use super::memory::{TAIL, apply, leader, write};
use super::rig::{Solo, at, foreign};
use crate::log::store::Fetched;
use crate::types::{Entry, HardState, Index, Membership, Moment, NodeId, Term};
use crate::{AppendOutcome, Boot, Config, Effects, Fetch, Input, Message, ProgressState, RoleKind};

/// Node 1 leads three nodes with a tiny memory limit. Node 3 lacks the entries after index 2.
fn with_a_laggard(count: u64) -> Solo {
    let mut solo = leader();
    solo.node.parts().config.memory_bytes = 100;
    lose_node_3(&mut solo);
    write(&mut solo, count);
    accept(&mut solo, 2);
    apply(&mut solo);
    solo
}

fn lose_node_3(solo: &mut Solo) {
    solo.feed([Input::Disconnected { peer: NodeId(3) }]);
}

/// Completes a checkpoint of all applied entries, with a state larger than any log.
fn checkpoint(solo: &mut Solo) -> Option<Index> {
    checkpoint_of(solo, u64::MAX)
}

/// Like `checkpoint`, with a state of `state_bytes`.
fn checkpoint_of(solo: &mut Solo, state_bytes: u64) -> Option<Index> {
    solo.feed([Input::Checkpoint]);
    let status = solo.node.status();
    let position = at(status.applied.0, status.term.0);
    solo.feed([Input::Captured { position, rest: Duration::ZERO, state_bytes }]).trim
}

/// The disk's answer to a fetch.
fn read(fetch: &Fetch) -> Input {
    let last = fetch.to.0.min(fetch.after.0 + 5);
    let entries: Vec<Entry> = (fetch.after.0 + 1..=last).map(|index| foreign(index, 2)).collect();
    let prev = at(fetch.after.0, 2);
    Input::Fetched { peer: fetch.peer, after: fetch.after, found: Some(Fetched { prev, entries }) }
}

/// The `prev` index and the number of entries of each append to node 3.
fn appends(effects: &Effects) -> Vec<(u64, usize)> {
    let to_3 = effects.messages.iter().filter(|(to, _)| *to == NodeId(3));
    let appends = to_3.filter_map(|(_, message)| match message {
        Message::AppendEntries { prev, entries, .. } => Some((prev.index.0, entries.len())),
        _ => None,
    });
    appends.collect()
}

fn answer(solo: &mut Solo, prev: u64, outcome: AppendOutcome) -> Effects {
    solo.hear(3, Message::AppendEntriesReply { term: Term(2), prev: Index(prev), outcome })
}

#[test]
fn what_memory_does_not_hold_is_read_from_the_disk() {
    let mut solo = with_a_laggard(100);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    let [fetch] = back.fetches.as_slice() else { panic!("no fetch: {back:?}") };
    let base = solo.node.log().base().index;
    assert_eq!((fetch.peer, fetch.after, fetch.to), (NodeId(3), Index(2), base));
    assert!(solo.wait(10).fetches.is_empty(), "it is asked once");
    let sent = solo.feed([read(fetch)]);
    assert_eq!(appends(&sent), [(2, 5)]);
    let next = answer(&mut solo, 2, AppendOutcome::Accepted(Index(7)));
    assert_eq!(next.fetches.first().map(|fetch| fetch.after), Some(Index(7)));
    // Entries are sent from memory again as soon as possible.
    let ahead = answer(&mut solo, 2, AppendOutcome::Accepted(base));
    let (behind, count) = appends(&ahead)[0];
    assert_eq!((behind, behind + count as u64), (base.0, solo.node.status().last_index.0));
    assert_eq!(appends(&solo.feed([read(&next.fetches[0])])), [], "too late, and of no use");
}

#[test]
fn a_leader_does_not_rest_while_its_disk_owes_what_a_follower_has_got_meanwhile() {
    let mut solo = with_a_laggard(100);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    let [fetch] = back.fetches.as_slice() else { panic!("no fetch: {back:?}") };
    let last = solo.node.status().last_index;
    answer(&mut solo, 2, AppendOutcome::Accepted(last));
    assert_eq!(
        solo.node.rests_until(Moment(solo.now * 1_000)),
        None,
        "a disk that hangs must be noticed"
    );
    solo.feed([read(fetch)]);
    assert!(solo.node.rests_until(Moment(solo.now * 1_000)).is_some());
}

#[test]
fn a_state_that_is_shorter_than_what_a_follower_lacks_is_sent_instead() {
    let mut solo = with_a_laggard(100);
    let lacks = solo.node.log().bytes_after(Index(2));
    checkpoint_of(&mut solo, lacks);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!((back.fetches.len(), back.snapshots), (1, None), "as long as it: the log");
    let mut solo = with_a_laggard(100);
    checkpoint_of(&mut solo, lacks - 1);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!((back.fetches, back.snapshots), (vec![], Some(vec![NodeId(3)])));
}

#[test]
fn a_node_that_is_slow_and_was_not_away_gets_the_log() {
    let mut solo = leader();
    solo.node.parts().config.memory_bytes = 100;
    accept(&mut solo, 3);
    write(&mut solo, 100);
    accept(&mut solo, 2);
    apply(&mut solo);
    checkpoint_of(&mut solo, 1);
    let effects = answer(&mut solo, 50, AppendOutcome::Rejected(at(2, 2)));
    assert_eq!((effects.fetches.len(), effects.snapshots), (1, None));
}

#[test]
fn a_node_that_does_not_take_the_state_gets_the_log_if_it_is_there() {
    let mut solo = with_a_laggard(100);
    checkpoint_of(&mut solo, 1);
    solo.feed([Input::Connected { peer: NodeId(3) }]);
    let index = solo.node.status().applied;
    solo.feed([Input::SnapshotStarted { peer: NodeId(3), index }]);
    checkpoint_of(&mut solo, 1);
    solo.wait(100);
    assert_eq!(solo.node.status().first_index, Index(3), "it is kept until the state is there");
    let effects = solo.feed([Input::SnapshotFailed { peer: NodeId(3) }]);
    assert_eq!(effects.snapshots, Some(vec![]));
    assert_eq!(effects.fetches.first().map(|fetch| fetch.after), Some(Index(2)));
    // If the entries are gone, a snapshot is the only option.
    let mut solo = with_a_laggard(100);
    solo.feed([Input::ShortOfSpace(true)]);
    checkpoint_of(&mut solo, 1);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!(back.snapshots, Some(vec![NodeId(3)]));
    let effects = solo.feed([Input::SnapshotFailed { peer: NodeId(3) }]);
    assert_eq!((effects.snapshots, effects.fetches), (None, vec![]));
}

#[test]
fn a_new_leader_sends_the_state_as_well_once_it_knows_what_is_lacked() {
    let mut solo = with_a_laggard(100);
    checkpoint_of(&mut solo, 1);
    solo.feed([Input::StepDown]);
    let term = solo.lead();
    let tried = appends(&solo.feed([Input::Connected { peer: NodeId(3) }]));
    let prev = Index(tried[0].0);
    let outcome = AppendOutcome::Rejected(at(30, 1));
    let effects = solo.hear(3, Message::AppendEntriesReply { term, prev, outcome });
    assert_eq!((effects.fetches, effects.snapshots), (vec![], Some(vec![NodeId(3)])));
}

#[test]
fn what_was_written_meanwhile_comes_from_the_log_however_short_the_state_is() {
    let mut solo = with_a_laggard(100);
    checkpoint_of(&mut solo, 1);
    solo.feed([Input::Connected { peer: NodeId(3) }]);
    let index = solo.node.status().applied;
    solo.feed([Input::SnapshotStarted { peer: NodeId(3), index }]);
    write(&mut solo, 100);
    accept(&mut solo, 2);
    apply(&mut solo);
    let sent = solo.feed([Input::SnapshotSent { peer: NodeId(3), index }]);
    assert_eq!(sent.fetches.first().map(|fetch| fetch.after), Some(index), "no other snapshot");
    // Once the follower has caught up, its next absence allows a snapshot again.
    accept(&mut solo, 3);
    write(&mut solo, 1);
    accept(&mut solo, 3);
    lose_node_3(&mut solo);
    write(&mut solo, 100);
    accept(&mut solo, 2);
    apply(&mut solo);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!(back.snapshots, Some(vec![NodeId(3)]));
}

#[test]
fn a_node_that_lacks_committed_entries_or_has_not_applied_them_has_not_caught_up() {
    let mut solo = Solo::new(3, &[], 1, None);
    let mut get = |from: u64, applies: bool| {
        let entries = (from..from + 10).map(|index| foreign(index, 1)).collect();
        let term = Term(1);
        let prev = at(from - 1, 1);
        let commit = Index(21);
        solo.hear(2, Message::AppendEntries { term, prev, commit, entries });
        solo.sync();
        if applies {
            apply(&mut solo);
        }
        (0..30).for_each(|_| drop(solo.wait(10)));
        let status = solo.node.status();
        (status.applied, status.commit, status.caught_up)
    };
    assert_eq!(get(2, true), (Index(11), Index(11), false));
    assert_eq!(get(12, false), (Index(11), Index(21), false));
    assert_eq!(get(12, true), (Index(21), Index(21), true));
}

/// Node 1 follows 2, and has entries to apply that are committed.
fn with_something_to_apply() -> (Solo, Effects) {
    let mut solo = Solo::new(3, &[], 1, None);
    let entries = (2..=101).map(|index| foreign(index, 1)).collect();
    let term = Term(1);
    let prev = at(1, 1);
    let commit = Index(101);
    solo.feed([Input::SnapshotComes]);
    solo.hear(2, Message::AppendEntries { term, prev, commit, entries });
    let effects = solo.sync();
    (solo, effects)
}

#[test]
fn nothing_is_applied_while_the_state_that_holds_it_comes_in() {
    let (mut solo, effects) = with_something_to_apply();
    assert!(effects.apply.is_none());
    let timeout = solo.node.config().election_timeout.as_millis();
    let beat = || Message::Heartbeat {
        term: Term(1),
        commit: Index(101),
        round: 1,
        kept_behind: Index(0),
    };
    let mut waited = 0;
    let apply = loop {
        waited += 10;
        assert!(solo.hear(2, beat()).apply.is_none());
        if let Some(apply) = solo.wait(10).apply {
            break apply;
        }
        assert!(waited < timeout, "it comes no more, and nothing is applied");
    };
    assert_eq!(waited, timeout);
    assert_eq!(apply.entries.last().map(|entry| entry.index), Some(Index(101)));
}

#[test]
fn a_future_leader_applies_its_entries_while_a_snapshot_arrives() {
    let (mut solo, _) = with_something_to_apply();
    let deadline = 3 * solo.node.config().election_timeout.as_millis();
    let mut waited = 0;
    while solo.wait(10).apply.is_none() {
        assert!(solo.feed([Input::SnapshotComes]).apply.is_none());
        assert!(waited < deadline, "nothing is applied");
        waited += 10;
    }
    assert_eq!(solo.node.status().role, crate::RoleKind::PreCandidate);
}

#[test]
fn what_is_nowhere_any_more_comes_as_a_snapshot() {
    let mut solo = with_a_laggard(100);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    let Fetch { peer, after, .. } = back.fetches[0];
    let effects = solo.feed([Input::Fetched { peer, after, found: None }]);
    assert_eq!(effects.snapshots, Some(vec![NodeId(3)]));
}

#[test]
fn a_rejection_below_memory_is_followed_up_on_the_disk() {
    let mut solo = with_a_laggard(100);
    solo.feed([Input::StepDown]);
    // A new leader does not know what node 3 has, and first probes at the end of its own log.
    let term = solo.lead();
    let tried = appends(&solo.feed([Input::Connected { peer: NodeId(3) }]));
    let [(prev, 1)] = tried[..] else { panic!("one append was expected: {tried:?}") };
    let prev = Index(prev);
    let outcome = AppendOutcome::Rejected(at(30, 1));
    let effects = solo.hear(3, Message::AppendEntriesReply { term, prev, outcome });
    assert_eq!(effects.fetches.first().map(|fetch| fetch.after), Some(Index(30)));
    assert_eq!(effects.snapshots, None);
}

#[test]
fn a_checkpoint_leaves_on_disk_the_entries_that_a_member_still_lacks() {
    let mut solo = with_a_laggard(100);
    assert_eq!(checkpoint(&mut solo), Some(Index(2)), "no further than node 3");
    solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!(solo.wait(100).trim, None);
    accept(&mut solo, 3);
    let last = solo.node.status().last_index;
    assert_eq!(solo.wait(100).trim, Some(Index(last.0 - TAIL)), "at the next heartbeat");
    assert_eq!(solo.wait(100).trim, None, "once");
}

#[test]
fn what_follows_a_snapshot_is_kept_on_disk_while_it_is_on_its_way() {
    let mut solo = with_a_laggard(50);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    let Fetch { peer, after, .. } = back.fetches[0];
    solo.feed([Input::Fetched { peer, after, found: None }]);
    let held = solo.node.status().applied;
    solo.feed([Input::SnapshotStarted { peer: NodeId(3), index: held }]);
    for _ in 0..5 {
        write(&mut solo, 100);
        accept(&mut solo, 2);
        apply(&mut solo);
        checkpoint(&mut solo);
        assert_eq!(solo.node.status().first_index, held.next());
    }
    let sent = solo.feed([Input::SnapshotSent { peer: NodeId(3), index: held }]);
    assert_eq!(sent.fetches.first().map(|fetch| fetch.after), Some(held), "and no other snapshot");
}

/// Writes and checkpoints until nothing is kept for node 3. Returns the most that was kept.
fn kept_at_most(solo: &mut Solo) -> u64 {
    let mut kept = 0;
    for _ in 0..100 {
        write(solo, 5);
        accept(solo, 2);
        apply(solo);
        checkpoint(solo);
        if solo.node.status().first_index > Index(3) {
            return kept;
        }
        kept = solo.node.log().bytes_after(Index(2));
    }
    panic!("{kept} bytes are kept, and there is no end to it");
}

#[test]
fn the_log_kept_for_a_lagging_member_is_bounded() {
    let mut solo = with_a_laggard(0);
    solo.node.parts().config.catch_up_bytes = 5_000;
    let kept = kept_at_most(&mut solo);
    assert!((4_500..=5_000).contains(&kept), "{kept}");
}

#[test]
fn less_log_is_kept_for_a_member_that_is_away() {
    let mut solo = with_a_laggard(0);
    solo.node.parts().config.snapshot_bytes = 1_000;
    solo.wait(10_001);
    accept(&mut solo, 2);
    let kept = kept_at_most(&mut solo);
    assert!((1_500..=2_000).contains(&kept), "{kept}");
}

#[test]
fn nothing_is_kept_for_anybody_where_the_disk_is_short_of_space() {
    let mut solo = with_a_laggard(100);
    checkpoint(&mut solo);
    let effects = solo.feed([Input::ShortOfSpace(true)]);
    assert_eq!(effects.trim, Some(Index(102 - TAIL)));
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!(back.snapshots, Some(vec![NodeId(3)]));
    assert_eq!(solo.node.status().followers[1].state, ProgressState::Snapshot);
}

#[test]
fn a_follower_keeps_on_disk_what_its_leader_says() {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.node.parts().config.trailing_entries = TAIL;
    solo.node.parts().config.memory_bytes = 100;
    let entries = (2..=101).map(|index| foreign(index, 1)).collect();
    let term = Term(1);
    let prev = at(1, 1);
    let commit = Index(101);
    let beat = |kept| Message::Heartbeat { term, commit, round: 1, kept_behind: Index(kept) };
    solo.hear(2, Message::AppendEntries { term, prev, commit, entries });
    solo.sync();
    apply(&mut solo);
    solo.hear(2, beat(40));
    assert_eq!(checkpoint(&mut solo), Some(Index(40)));
    assert_eq!(solo.hear(2, beat(60)).trim, Some(Index(60)));
    assert_eq!(solo.hear(2, beat(101)).trim, Some(Index(101 - TAIL)));
}

#[test]
fn what_was_read_for_an_earlier_leadership_is_dropped() {
    let mut solo = with_a_laggard(100);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    let late = read(&back.fetches[0]);
    let term = Term(3);
    let commit = Index(0);
    solo.hear(2, Message::Heartbeat { term, commit, round: 1, kept_behind: Index(0) });
    assert_eq!(appends(&solo.feed([late])), []);
}

#[test]
fn a_conflict_below_memory_is_found_in_few_tries() {
    let mut solo = with_a_laggard(100);
    solo.feed([Input::StepDown]);
    let term = solo.lead();
    let tried = appends(&solo.feed([Input::Connected { peer: NodeId(3) }]));
    // Node 3 diverges after index 5, and each of its hints goes back only one entry.
    let mut prev = tried[0].0;
    let mut tries = Vec::new();
    loop {
        let hint = at((prev - 1).min(90), 1);
        let index = Index(prev);
        let outcome = AppendOutcome::Rejected(hint);
        let reply = Message::AppendEntriesReply { term, prev: index, outcome };
        let effects = solo.hear(3, reply);
        let fetch = effects.fetches.first().expect("it is read from the disk");
        prev = fetch.after.0;
        tries.push(prev);
        solo.feed([read(fetch)]);
        if prev <= 5 {
            break;
        }
    }
    assert!(tries.len() <= 7 && tries[0] == 90, "{tries:?}");
}

#[test]
fn what_was_kept_before_a_start_goes_with_the_first_heartbeat_or_where_space_is_short() {
    let members = Membership::of((1..=3).map(member).collect());
    let entries: Vec<Entry> = (1..=100).map(|index| foreign(index, 1)).collect();
    let boot = Boot {
        hard_state: HardState { term: Term(1), vote: None },
        entries,
        state: at(90, 1),
        state_membership: Some(members),
        ..Boot::default()
    };
    let config = Config { trailing_entries: TAIL, ..Config::new(NodeId(1), 7) };
    let started = || Solo::start(config.clone(), boot.clone(), 0);
    assert_eq!(started().feed([Input::ShortOfSpace(true)]).trim, Some(Index(90)));
    let term = Term(1);
    let commit = Index(100);
    let beat = Message::Heartbeat { term, commit, round: 1, kept_behind: Index(100) };
    assert_eq!(started().hear(2, beat).trim, Some(Index(90)));
}

/// A disk that hangs on a read would hang on writes too, but there may be no write to time out.
#[test]
fn a_leader_whose_disk_does_not_read_steps_down() {
    let mut solo = with_a_laggard(100);
    let back = solo.feed([Input::Connected { peer: NodeId(3) }]);
    assert_eq!(back.fetches.len(), 1);
    for _ in 0..6 {
        accept(&mut solo, 2);
        solo.wait(100);
    }
    assert_eq!(solo.node.status().role, RoleKind::Follower);
}
