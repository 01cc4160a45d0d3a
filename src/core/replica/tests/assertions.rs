//! Trips each assertion on Raft's effects.

use quorate_protocol::types::HardState;
use quorate_raft::Persist;

use super::*;
use crate::replica::effect_checks::EffectChecks;

fn position(term: u64, index: u64) -> Position {
    Position { term: Term(term), index: Index(index) }
}

/// Entries with these terms and indexes.
fn entries(positions: &[(u64, u64)]) -> Vec<Entry> {
    let entry = |&(term, index): &(u64, u64)| Entry {
        term: Term(term),
        index: Index(index),
        payload: Payload::Noop,
    };
    positions.iter().map(entry).collect()
}

fn vote(term: u64, candidate: u64) -> HardState {
    HardState { term: Term(term), vote: Some(NodeId(candidate)) }
}

fn empty_write(seq: u64) -> Persist {
    let (entries, then) = (Vec::new(), Vec::new());
    Persist { seq, hard_state: None, reset: None, truncate_from: None, entries, then }
}

fn write(checks: &mut EffectChecks, persist: Persist) {
    checks.hand_out(&raft::Effects { persist: Some(persist), ..raft::Effects::default() });
}

fn apply(checks: &mut EffectChecks, positions: &[(u64, u64)]) {
    let apply = Some(raft::Apply { entries: entries(positions), waiting: Vec::new() });
    checks.hand_out(&raft::Effects { apply, ..raft::Effects::default() });
}

fn trim(checks: &mut EffectChecks, through: u64) {
    checks.hand_out(&raft::Effects { trim: Some(Index(through)), ..raft::Effects::default() });
}

/// Write 1 has saved a vote in term 3, and the entries 5 to 7 of term 2. Entry 5 is applied.
fn running() -> EffectChecks {
    let mut checks = EffectChecks::new(Term(2));
    let entries = entries(&[(2, 5), (2, 6), (2, 7)]);
    write(&mut checks, Persist { hard_state: Some(vote(3, 1)), entries, ..empty_write(1) });
    apply(&mut checks, &[(2, 5)]);
    checks
}

#[test]
fn a_log_goes_on_after_a_truncation_and_after_a_snapshot() {
    let mut checks = running();
    let (truncate_from, replacement) = (Some(Index(6)), entries(&[(3, 6)]));
    write(&mut checks, Persist { truncate_from, entries: replacement, ..empty_write(2) });
    apply(&mut checks, &[(3, 6)]);
    let snapshot = position(4, 90);
    checks.receive(&raft::Input::Installed { position: snapshot, rest: Duration::ZERO });
    let restart = Persist { reset: Some(snapshot), hard_state: Some(vote(4, 2)), ..empty_write(3) };
    write(&mut checks, Persist { entries: entries(&[(4, 91)]), ..restart });
    checks.receive(&raft::Input::Persisted { seq: 3 });
    apply(&mut checks, &[(4, 91)]);
    trim(&mut checks, 91);
}

#[test]
#[should_panic(expected = "write 3 follows write 1")]
fn no_write_is_skipped() {
    write(&mut running(), empty_write(3));
}

#[test]
#[should_panic(expected = "was never handed out")]
fn a_disk_completes_only_writes_that_it_was_given() {
    Solo::first_of(1, &[]).run(Input::Raft(raft::Input::Persisted { seq: 99 }));
}

#[test]
#[should_panic(expected = "the saved term falls")]
fn the_saved_term_never_falls() {
    write(&mut running(), Persist { hard_state: Some(vote(2, 1)), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "the saved vote changes")]
fn a_saved_vote_stays_for_its_term() {
    write(&mut running(), Persist { hard_state: Some(vote(3, 2)), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "is newer than the saved term")]
fn no_entry_is_written_before_its_term() {
    write(&mut running(), Persist { entries: entries(&[(4, 8)]), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "leaves a gap")]
fn written_entries_leave_no_gap() {
    write(&mut running(), Persist { entries: entries(&[(3, 9)]), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "the term falls")]
fn the_terms_of_written_entries_never_fall() {
    write(&mut running(), Persist { entries: entries(&[(3, 8), (2, 9)]), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "was applied or trimmed")]
fn an_applied_entry_is_never_truncated() {
    write(&mut running(), Persist { truncate_from: Some(Index(5)), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "was applied or trimmed")]
fn a_trimmed_entry_is_never_truncated() {
    let mut checks = EffectChecks::new(Term(2));
    trim(&mut checks, 4);
    write(&mut checks, Persist { truncate_from: Some(Index(4)), ..empty_write(1) });
}

#[test]
#[should_panic(expected = "after the log's end")]
fn only_written_entries_are_truncated() {
    write(&mut running(), Persist { truncate_from: Some(Index(8)), ..empty_write(2) });
}

#[test]
#[should_panic(expected = "leaves a gap")]
fn no_entry_is_applied_twice() {
    apply(&mut running(), &[(2, 5)]);
}

#[test]
#[should_panic(expected = "beyond the state")]
fn the_log_keeps_what_the_state_lacks() {
    trim(&mut running(), 6);
}
