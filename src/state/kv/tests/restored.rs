//! Tests that a restored store never reuses a revision of the store that it replaces.

use quorate_protocol::types::{Membership, StoreId};

use super::*;
use crate::kv::{Builder, Jump, first_revision, longest_jump};

/// A moment in 2026, in microseconds.
const NOW: u64 = 1_790_000_000_000_000;
const SECOND: u64 = 1_000_000;
const YEAR: u64 = 365 * 86_400 * SECOND;
const INEXACT: u64 = 1 << 53;

fn restored(jump: Jump) -> Replica {
    let mut lost = Replica::default();
    lost.write(put("a", "1")).unwrap();
    let mut state = lost.state.restored(Membership::default(), jump);
    state.keep_history(1 << 20);
    Replica { state }
}

fn name(number: u64, revision: u64) -> Command {
    Command::NameStore { number: StoreId(number), revision }
}

fn reloaded(state: &StateMachine) -> StateMachine {
    let mut builder = Builder::new();
    builder.add_chunk(&state.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    builder.finish().unwrap()
}

#[test]
fn nothing_is_executed_before_the_revision_is_raised() {
    let mut replica = Replica { state: reloaded(&restored(Jump::ToClock).state) };
    assert_eq!(code(&replica.write(put("a", "2"))), Some(ErrorCode::Overloaded));
    assert_eq!(code(&replica.apply(&name(7, 0))), Some(ErrorCode::Overloaded));
    assert_eq!((replica.revision(), replica.state.store()), (2, StoreId::UNKNOWN));
    replica.apply(&name(7, NOW)).unwrap();
    replica.write(put("a", "2")).unwrap();
    assert_eq!(replica.entry("a").unwrap().mod_revision, NOW + 1);
    assert!(!reloaded(&replica.state).awaits_revision());
}

#[test]
fn only_the_first_leader_raises_the_revision() {
    let mut replica = restored(Jump::ToClock);
    replica.apply(&name(7, NOW)).unwrap();
    replica.apply(&name(8, NOW + SECOND)).unwrap();
    assert_eq!((replica.revision(), replica.state.store()), (NOW, StoreId(7)));
}

#[test]
fn the_history_has_no_revision_of_the_lost_store() {
    let mut replica = restored(Jump::ToClock);
    replica.apply(&name(7, NOW)).unwrap();
    assert_eq!(replica.state.history().oldest(), NOW + 1);
    assert_eq!(replica.state.history().oldest_here(), NOW + 1);
    assert_eq!(
        replica.state.quiet_from(b"a", Some(b"a\0")).min(51),
        51,
        "the key may have changed there"
    );
}

#[test]
fn an_explicit_jump_is_exact_and_makes_another_state() {
    let mut replica = restored(Jump::By(7));
    replica.apply(&name(7, NOW)).unwrap();
    assert_eq!(replica.revision(), 9);
    assert_ne!(restored(Jump::By(0)).state.hash(), restored(Jump::ToClock).state.hash());
}

#[test]
fn a_later_restore_begins_above_a_store_that_wrote_a_million_times_a_second() {
    // A correct clock, one that was reset to 1970, one behind the backup, and one beyond 2^53.
    for (backup, now) in [(500, NOW), (500, 5 * SECOND), (NOW + YEAR, NOW), (500, 400 * YEAR)] {
        let first = first_revision(backup, now);
        assert!((backup + YEAR / 4..INEXACT).contains(&first), "{first} at {now}");
        let reached = first + 60 * 999_999;
        for backup in [backup, first, reached] {
            assert!(first_revision(backup, now + 60 * SECOND) > reached, "{backup} at {now}");
        }
    }
}

#[test]
fn no_chain_of_restores_reaches_2_to_the_53() {
    let with_clock = (1..10_000).fold(1, |at, day| first_revision(at, NOW + day * YEAR / 365));
    assert!(with_clock < NOW + 28 * YEAR);
    for stopped_clock in [0, NOW, u64::MAX] {
        assert!((0..10_000).fold(1, |at, _| first_revision(at, stopped_clock)) < INEXACT);
    }
    assert_eq!(5 + longest_jump(5), INEXACT - 1);
    assert!(first_revision(1 << 60, NOW) > 1 << 60);
}

#[test]
fn what_is_recovered_from_a_restore_that_never_started_does_not_wait_for_a_revision() {
    let state = restored(Jump::ToClock).state;
    assert!(state.awaits_revision());
    assert!(!state.nameless().awaits_revision());
}
