//! One test for each way in which the files can agree or disagree.

use super::*;
use quorate_protocol::types::{Entry, Payload, Term};

fn at(index: u64, term: u64) -> Position {
    Position { index: Index(index), term: Term(term) }
}

/// A log of term 2 with the entries `(after, to]`.
fn log(after: u64, to: u64) -> Recovered {
    let entry = |index| Entry { index: Index(index), term: Term(2), payload: Payload::Noop };
    let base = at(after, if after == 0 { 0 } else { 2 });
    Recovered { base, entries: (after + 1..=to).map(entry).collect(), ..Recovered::default() }
}

fn evidence(
    log: &Recovered,
    position: Position,
    entry: Position,
    source: DurableIn,
) -> Evidence<'_> {
    Evidence {
        is_initialized: true,
        has_joined: false,
        log: Ok(Some(log)),
        checkpoint: Ok(Checkpoint { position, is_alone: false }),
        applied: Some(Applied { entry, source }),
    }
}

fn shortened(last: Position, synced: Position) -> StartupCheck {
    StartupCheck::Stop(LogDamage::Shortened { last, synced })
}

#[test]
fn a_record_that_lags_after_a_power_failure_is_not_damage() {
    for applied in 1..=9 {
        let startup_check = judge(&evidence(&log(4, 9), at(6, 2), at(applied, 2), DurableIn::Log));
        assert_eq!(startup_check, StartupCheck::Start);
    }
}

#[test]
fn a_log_that_lacks_an_applied_entry_is_damaged_even_if_it_is_longer() {
    for source in [DurableIn::Log, DurableIn::Unknown] {
        for applied in [at(10, 2), at(8, 3)] {
            let startup_check = judge(&evidence(&log(4, 9), at(6, 2), applied, source));
            assert_eq!(startup_check, shortened(at(9, 2), applied));
        }
    }
}

#[test]
fn only_a_snapshot_may_be_ahead_of_the_log() {
    let log = log(0, 9);
    let ahead = at(20, 3);
    let of = |source| evidence(&log, ahead, ahead, source);
    assert_eq!(judge(&of(DurableIn::Snapshot)), StartupCheck::Start);
    assert_eq!(judge(&of(DurableIn::Unknown)), StartupCheck::Start);
    assert_eq!(judge(&evidence(&log, ahead, at(9, 2), DurableIn::Log)), StartupCheck::Start);
    assert_eq!(judge(&of(DurableIn::Log)), shortened(at(9, 2), ahead));
    let checkpoint = Ok(Checkpoint { position: ahead, is_alone: true });
    let alone = Evidence { checkpoint, applied: None, ..of(DurableIn::Log) };
    assert_eq!(judge(&alone), shortened(at(9, 2), ahead));
}

#[test]
fn only_a_new_node_has_no_log_and_only_a_joining_one_an_empty_log() {
    let empty = log(0, 0);
    let bootstrap_member = evidence(&empty, at(0, 0), at(0, 0), DurableIn::Log);
    let joiner = Evidence { has_joined: true, ..bootstrap_member };
    let new = Evidence { is_initialized: false, log: Ok(None), ..bootstrap_member };
    assert_eq!([judge(&joiner), judge(&new)], [StartupCheck::Start, StartupCheck::Start]);
    let checkpoint = Ok(Checkpoint { position: at(5, 2), is_alone: false });
    for lost in
        [bootstrap_member, Evidence { log: Ok(None), ..joiner }, Evidence { checkpoint, ..new }]
    {
        assert_eq!(judge(&lost), StartupCheck::Stop(LogDamage::Lost));
    }
}

#[test]
fn an_unreadable_outdated_or_conflicting_checkpoint_is_repaired() {
    let needs_leader = |evidence: Evidence<'_>| match judge(&evidence) {
        StartupCheck::Repair { needs_leader, .. } => needs_leader,
        other => panic!("{other:?}"),
    };
    for (log, is_trimmed) in [(log(0, 9), false), (log(4, 9), true)] {
        let conflicting = evidence(&log, at(6, 3), at(9, 2), DurableIn::Log);
        assert_eq!(needs_leader(conflicting), is_trimmed);
        assert_eq!(needs_leader(Evidence { checkpoint: Err("cut"), ..conflicting }), is_trimmed);
    }
    assert!(needs_leader(evidence(&log(4, 9), at(3, 2), at(9, 2), DurableIn::Log)));
}
