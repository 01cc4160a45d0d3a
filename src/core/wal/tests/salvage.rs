//! What can be read from a damaged log.

use super::*;

const PATH: &str = "log/00000000000000000001.wal";

/// The entries 1 to 6 of term 2, of which those from 4 on are replaced by 4 to 9 of term 3.
fn replaced() -> (MemoryFs, Vec<Entry>) {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 1 << 20).unwrap();
    wal.append(&(1..=6).map(|index| entry(index, 2, 20)).collect::<Vec<_>>()).unwrap();
    wal.truncate_from(Index(4)).unwrap();
    wal.append(&(4..=9).map(|index| entry(index, 3, 20)).collect::<Vec<_>>()).unwrap();
    wal.sync().unwrap();
    let entries = inspect(&fs, &options(1 << 20)).unwrap().entries;
    (fs, entries)
}

#[test]
fn damage_before_the_checkpoint_costs_no_entry_after_it() {
    let (fs, entries) = replaced();
    fs.flip(PATH, 10, 1);
    fs.flip(PATH, 4_096 + 40, 1);
    fs.flip(PATH, 4_096 + 41, 1);
    let found = salvage(&fs, &IDENTITY).unwrap();
    assert!(found.after(entries[1].position()).eq(&entries[2..]));
    assert_eq!(found.after(Position::default()).count(), 0);
}

#[test]
fn one_flipped_bit_costs_no_entry() {
    let (whole, entries) = replaced();
    for offset in (4_096..5_000).step_by(3) {
        let fs = whole.copy();
        fs.flip(PATH, offset, 1);
        let found = salvage(&fs, &IDENTITY).unwrap();
        assert!(found.after(Position::default()).eq(&entries), "at {offset}");
    }
}

#[test]
fn replaced_entries_are_never_joined_with_later_ones() {
    let (whole, entries) = replaced();
    for from in (4_096..5_200).step_by(16) {
        for length in [1, 100, 200, 300] {
            let fs = whole.copy();
            (from..from + length).for_each(|offset| _ = fs.flip(PATH, offset, 1));
            let found = salvage(&fs, &IDENTITY).unwrap();
            let run: Vec<Entry> = found.after(Position::default()).cloned().collect();
            let is_old = run.iter().all(|entry| entry.term == Term(2));
            assert!(is_old || entries.starts_with(&run), "{length} bytes at {from}: {run:?}");
        }
    }
}

/// The node crashed after the snapshot became durable, but before its log was reset.
#[test]
fn a_log_older_than_a_snapshot_does_not_continue_it() {
    for (last, term) in [(3, 1), (8, 1), (8, 3)] {
        let log: Salvaged = (1..=last).map(|index| entry(index, term, 0)).collect();
        assert_eq!(log.after(entry(5, 2, 0).position()).count(), 0);
    }
}
