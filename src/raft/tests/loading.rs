//! A node that starts with most of its log on disk only.

use std::time::Duration;

use super::members::{accept, member};
use super::rig::{Solo, at, foreign, messages};
use crate::log::store::Fetched;
use crate::types::{Entry, HardState, Index, Membership, NodeId, Position, Term, Unloaded};
use crate::{AppendOutcome, Boot, Config, Effects, Fetch, Input, Message, RoleKind};

const MEMORY_BYTES: usize = 800;

fn members() -> Membership {
    Membership::of((1..=3).map(member).collect())
}

/// A hundred entries: of term 1 up to index 49, of term 2 from there.
fn disk() -> Vec<Entry> {
    let mut entries = Boot::first(members()).entries;
    entries.extend((2..=100).map(|index| foreign(index, if index < 50 { 1 } else { 2 })));
    entries
}

fn started() -> Solo {
    started_after(Boot::default())
}

/// The log has the entries after the checkpoint of `boot`.
fn started_after(boot: Boot) -> Solo {
    let config = Config { memory_bytes: MEMORY_BYTES, ..Config::new(NodeId(1), 7) };
    let mut entries = disk();
    let fitting = config.piece_bytes() / entries[99].weight();
    assert!((1..10).contains(&fitting));
    let mut unloaded = Unloaded::default();
    let older = entries.drain(..100 - fitting).filter(|entry| entry.index > boot.base.index);
    older.for_each(|entry| unloaded.push(&entry));
    let hard_state = HardState { term: Term(2), vote: None };
    let boot = Boot { hard_state, unloaded, entries, ..boot };
    Solo::start(config, boot, 0)
}

fn read(disk: &[Entry], Fetch { peer, after, to, .. }: Fetch) -> Input {
    let prev = disk.iter().find(|entry| entry.index == after).map(Entry::position);
    let wanted = disk.iter().filter(|entry| entry.index > after && entry.index <= to);
    let found =
        Fetched { prev: prev.unwrap_or_default(), entries: wanted.take(5).cloned().collect() };
    Input::Fetched { peer, after, found: Some(found) }
}

/// Plays disk and state machine until the node asks for nothing more. Returns what was applied.
fn run(solo: &mut Solo, disk: &[Entry], mut effects: Effects) -> Vec<Entry> {
    let mut applied = Vec::new();
    loop {
        let mut inputs: Vec<Input> = effects.fetches.iter().map(|it| read(disk, *it)).collect();
        inputs.extend(effects.persist.map(|persist| Input::Persisted { seq: persist.seq }));
        if let Some(apply) = effects.apply {
            inputs.push(Input::Applied { index: apply.entries.last().unwrap().index });
            applied.extend(apply.entries);
        }
        if inputs.is_empty() {
            return applied;
        }
        effects = solo.feed(inputs);
        assert!(solo.node.status().log_bytes <= MEMORY_BYTES);
    }
}

fn append(prev: Position, commit: u64, entries: &[Entry]) -> Message {
    Message::AppendEntries { term: Term(3), prev, commit: Index(commit), entries: entries.to_vec() }
}

#[test]
fn entries_on_disk_are_applied_only_as_far_as_they_are_committed() {
    let mut solo = started();
    let disk = disk();
    assert_eq!(solo.wait(10).fetches, []);
    let effects = solo.hear(2, append(at(100, 2), 62, &[]));
    assert_eq!(run(&mut solo, &disk, effects), disk[..62]);
    let effects = solo.hear(2, append(at(100, 2), 100, &[]));
    assert_eq!(run(&mut solo, &disk, effects), disk[62..]);
}

#[test]
fn entries_on_disk_are_replaced_at_a_conflict_and_new_ones_do_not_pile_up() {
    for kept in [1, 48, 49, 50, 90, 100] {
        let mut solo = started();
        let mut disk = disk();
        disk.truncate(kept);
        disk.extend((kept as u64 + 1..=300).map(|index| foreign(index, 3)));
        solo.hear(2, append(disk[kept - 1].position(), 0, &disk[kept..]));
        solo.sync();
        let effects = solo.hear(2, append(at(300, 3), 300, &[]));
        assert_eq!(run(&mut solo, &disk, effects), disk, "{kept}");
    }
}

#[test]
fn a_new_leader_sends_uncommitted_entries_from_its_disk() {
    let mut solo = started();
    let term = solo.lead();
    let outcome = AppendOutcome::Rejected(at(20, 1));
    let effects = solo.hear(2, Message::AppendEntriesReply { term, prev: Index(100), outcome });
    let sent = solo.feed([read(&disk(), effects.fetches[0])]);
    assert_eq!(messages(&sent).0, [&append(at(20, 1), 0, &disk()[20..25])]);
}

#[test]
fn a_piece_that_arrives_after_a_snapshot_is_not_applied() {
    let mut solo = started();
    let late = solo.hear(2, append(at(100, 2), 10, &[])).fetches[0];
    let position = at(70, 2);
    solo.feed([Input::SnapshotReceived { position, membership: members() }]);
    solo.feed([Input::Installed { position, rest: Duration::ZERO }]);
    solo.hear(2, append(at(100, 2), 100, &[]));
    let effects = solo.feed([read(&disk(), late)]);
    assert_eq!(run(&mut solo, &disk(), effects), disk()[70..]);
}

#[test]
fn a_leader_that_cannot_read_its_own_log_steps_down() {
    let mut solo = started();
    solo.lead();
    for _ in 0..6 {
        accept(&mut solo, 2);
        solo.wait(100);
    }
    assert_eq!(solo.node.status().role, RoleKind::Follower);
}

#[test]
fn a_follower_that_lacks_no_applied_entry_gets_the_log_however_short_the_state_is() {
    let (base, state_membership) = (at(20, 1), Some(members()));
    let mut solo = started_after(Boot { base, state: base, state_membership, ..Boot::default() });
    solo.node.parts().checkpoints.captured(base.index, 1);
    let term = solo.lead();
    solo.feed([Input::Connected { peer: NodeId(3) }]);
    let outcome = AppendOutcome::Rejected(base);
    let effects = solo.hear(3, Message::AppendEntriesReply { term, prev: Index(100), outcome });
    let fetches: Vec<_> = effects.fetches.iter().map(|it| (it.peer, it.after)).collect();
    assert_eq!(fetches, [(NodeId(3), base.index)]);
}
