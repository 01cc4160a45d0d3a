//! Trips each assertion of an open log. The same faults on disk are errors.

use super::*;

/// A log in term 2, with two entries of that term.
fn short_log() -> Wal {
    let (mut wal, _) = open(&MemoryFs::default(), 1 << 20).unwrap();
    wal.save_hard_state(hard(2, 1)).unwrap();
    wal.append(&[entry(1, 2, 0), entry(2, 2, 0)]).unwrap();
    wal
}

#[test]
#[should_panic(expected = "leaves a gap")]
fn no_gap_is_staged() {
    short_log().append(&[entry(4, 2, 0)]).unwrap();
}

#[test]
#[should_panic(expected = "the term falls")]
fn no_entry_of_an_older_term_is_staged() {
    short_log().append(&[entry(3, 1, 0)]).unwrap();
}

#[test]
#[should_panic(expected = "the term falls")]
fn no_older_term_is_saved() {
    short_log().save_hard_state(hard(1, 1)).unwrap();
}

#[test]
#[should_panic(expected = "truncation of the removed prefix")]
fn no_truncation_reaches_into_a_snapshot() {
    let mut wal = short_log();
    wal.reset(Position { term: Term(2), index: Index(9) }).unwrap();
    wal.truncate_from(Index(9)).unwrap();
}

#[test]
fn the_same_faults_are_errors_when_they_are_read() {
    let mut log = Replay::new(Position { term: Term(2), index: Index(9) }, Keep::ALL);
    assert!(log.append(entry(11, 2, 0)).is_err());
    assert!(log.append(entry(10, 1, 0)).is_err());
    assert!(log.truncate_from(Index(9)).is_err());
    assert_eq!(log.finish().entries, []);
}
