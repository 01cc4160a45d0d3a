//! A flipped bit costs nothing, and wider damage costs nothing that a checkpoint or a running node has.

use quorate_raft::LogFindings;

use super::cuts::{SEGMENT_BYTES, Tried, script};
use super::*;
use crate::fs::Fs;
use crate::wal::format::{FIRST, HEADER, HEADER_FIELDS, RECORD, path};

/// Starts with a checkpoint through entry `covered`.
fn start(fs: &MemoryFs, covered: u64) -> Result<(Wal, Recovered), StoreError> {
    Wal::open_keeping(Arc::new(fs.clone()), options(5_000), Keep::after(Index(covered)))
}

fn paths(fs: &MemoryFs) -> Vec<String> {
    let live = names(fs).into_iter().filter(|name| !format::is_spare(name));
    live.map(|name| format!("log/{name}")).collect()
}

/// The offsets up to a file's last byte that is not zero, without most of a header's padding.
fn offsets(fs: &MemoryFs, path: &str) -> Vec<usize> {
    let used = fs.contents(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    (0..=used).filter(|offset| !(HEADER_FIELDS + 8..HEADER - 16).contains(offset)).collect()
}

fn spoil(fs: &MemoryFs, path: &str, bytes: std::ops::Range<usize>) {
    for offset in bytes {
        fs.flip(path, offset, 0x5a);
    }
}

/// Makes one pass, and calls `meanwhile` between each step and the judgement of its doubt.
fn scrub(fs: &MemoryFs, wal: &mut Wal, mut meanwhile: impl FnMut(&mut Wal)) -> LogFindings {
    let mut scrub = Scrub::new(fs, IDENTITY);
    loop {
        let step = scrub.step(fs);
        meanwhile(wal);
        match step {
            ScrubStep::Doubt(place) => wal.repair(place).unwrap(),
            ScrubStep::End => return wal.findings(),
            ScrubStep::Part | ScrubStep::Opened(_) => {}
        }
    }
}

/// A log with votes, truncations and a file `first`. Nothing shows that its last batch was synced.
fn eventful() -> Tried {
    let mut log = Tried::new(SEGMENT_BYTES, usize::MAX);
    let before = [Step::Term, Step::Append(2, 200), Step::Sync].repeat(2);
    let last = [Step::Term, Step::Append(1, 30), Step::Sync];
    let steps = [&before[..], &[Step::Trim(5)], &script(), &last].concat();
    steps.iter().for_each(|step| log.step(step));
    log.disk.crash(Crash::SyncedOnly);
    log
}

#[test]
fn a_start_corrects_a_bit_in_any_byte_and_restores_the_file() {
    let disk = eventful().disk;
    let whole = inspect(&disk, &options(SEGMENT_BYTES)).unwrap();
    assert!(paths(&disk).contains(&FIRST.to_owned()));
    for path in paths(&disk) {
        for offset in offsets(&disk, &path) {
            let copy = disk.copy();
            copy.flip(&path, offset, 1 << (offset / 3 % 8));
            let (_, found) = open(&copy, SEGMENT_BYTES).unwrap();
            assert_eq!(Model::from(found), whole.clone().into(), "{path} at {offset}");
            copy.crash(Crash::SyncedOnly);
            let again = inspect(&copy, &options(SEGMENT_BYTES)).unwrap();
            assert_eq!(again.flaws, [], "{path} at {offset}");
        }
    }
}

#[test]
fn a_bit_in_a_long_record_is_corrected_by_a_start_a_fetch_and_a_salvage() {
    for length in [4_079, 4_080, 4_085, 300_001] {
        let disk = MemoryFs::default();
        let entries = [entry(1, 1, length)];
        let (mut wal, _) = open(&disk, 1 << 20).unwrap();
        wal.append(&entries).unwrap();
        wal.make_durable().unwrap();
        let size = format::record_size(17 + length);
        for offset in [0, 2, 4, 9, 17, 30, RECORD, size / 2, size - 9, size - 1] {
            let flip = || disk.flip(&path(1), HEADER + offset, 1 << (offset % 8));
            flip();
            assert!(salvage(&disk, &IDENTITY).unwrap().after(Position::default()).eq(&entries));
            assert_eq!(open(&disk.copy(), 1 << 20).unwrap().1.entries, entries);
            assert_eq!(wal.fetch(Index(0), Index(1), 1, 1).unwrap().unwrap().entries, entries);
            let LogFindings { repaired, damaged } = wal.findings();
            assert_eq!((repaired.len(), damaged.len()), (1, 0), "{length} bytes, at {offset}");
        }
    }
}

#[test]
fn a_start_that_passes_over_a_hole_has_the_same_vote_and_the_same_later_entries() {
    let mut log = eventful();
    log.step(&Step::Crash(Crash::SyncedOnly));
    log.mark_durable();
    let disk = log.disk;
    let last = log.model.last().index.0;
    let [mut passed, mut refused] = [0, 0];
    for covered in [log.model.base.index.0, last - 3, last] {
        let read = |fs: &MemoryFs| start(fs, covered).map(|(_, found)| Model::from(found));
        let whole = read(&disk.copy()).unwrap();
        for path in paths(&disk) {
            // The last mark stays, or the damage would look like a torn write.
            let end = offsets(&disk, &path).pop().unwrap().saturating_sub(64).max(8);
            for from in offsets(&disk, &path).into_iter().step_by(11) {
                for length in [1, 150] {
                    let copy = disk.copy();
                    spoil(&copy, &path, from..end.min(from + length));
                    match read(&copy) {
                        Ok(found) => {
                            assert_eq!(found, whole, "{path} at {from}, {covered} covered");
                            passed += 1;
                        }
                        Err(error) => {
                            assert!(covered < last, "{path} at {from}: {error}");
                            refused += 1;
                        }
                    }
                }
            }
        }
    }
    assert!(passed > 100 && refused > 100, "{passed} and {refused}");
}

#[test]
fn a_hole_that_may_hide_the_newest_vote_is_refused() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 1 << 20).unwrap();
    wal.save_hard_state(hard(1, 3)).unwrap();
    for index in 1..=3 {
        wal.append(&[entry(index, 1, 10)]).unwrap();
        wal.make_durable().unwrap();
    }
    spoil(&fs, &path(1), HEADER + RECORD..HEADER + RECORD + 16);
    assert!(matches!(start(&fs.copy(), 3), Err(StoreError::Damaged { .. })));
    wal.save_hard_state(hard(2, 0)).unwrap();
    wal.mark_durable().unwrap();
    assert_eq!(start(&fs, 3).unwrap().1.hard_state, hard(1, 3), "a mark tells nothing staged");
}

#[test]
fn a_start_does_without_a_lost_file_only_if_the_checkpoint_covers_it() {
    let disk = MemoryFs::default();
    let mut wal = long_log(&disk, 30);
    wal.trim(Index(8)).unwrap();
    reclaim(&mut wal, u64::MAX);
    let [first, second, ..] = &paths(&disk)[..] else { panic!("too few segments") };
    for lost in [first, second, FIRST] {
        let fs = disk.copy();
        fs.remove(lost).unwrap();
        assert!(start(&fs.copy(), 3).is_err(), "{lost}");
        let (mut wal, found) = start(&fs, 20).unwrap();
        assert_eq!((found.entries.len(), found.hard_state), (10, hard(30, 1)));
        if let Some(through) = wal.seal_off_damage().unwrap() {
            wal.trim(through).unwrap();
        }
        assert_eq!(open(&fs, 5_000).unwrap().1.flaws, [], "{lost}");
    }
}

#[test]
fn a_fetch_reads_the_entries_after_a_hole_and_reports_those_in_it() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 1 << 20).unwrap();
    let entries = [1, 2, 3].map(|index| entry(index, 1, 10));
    wal.append(&entries).unwrap();
    wal.sync().unwrap();
    spoil(&fs, &path(1), HEADER..HEADER + 8);
    assert_eq!(wal.fetch(Index(1), Index(3), 9, 999).unwrap().unwrap().entries, entries[1..]);
    assert!(matches!(wal.fetch(Index(0), Index(3), 9, 999), Err(StoreError::Damaged { .. })));
    assert_eq!(wal.findings().damaged, [path(1)]);
}

#[test]
fn the_scrub_finds_nothing_in_a_log_that_grows_and_reuses_its_files() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 20);
    for pass in 0..30 {
        let found = scrub(&fs, &mut wal, |wal| {
            for _ in 0..pass % 5 {
                wal.append(&[entry(wal.last_index().0 + 1, 20, 150)]).unwrap();
                wal.sync().unwrap();
            }
            wal.trim(Index(wal.last_index().0 - 10)).unwrap();
            wal.reclaim(1_000, pass % 7 == 0).unwrap();
        });
        assert_eq!(found, LogFindings::default(), "pass {pass}");
    }
}

#[test]
fn the_scrub_has_a_bit_corrected_and_wider_damage_trimmed() {
    let disk = MemoryFs::default();
    long_log(&disk, 8).trim(Index(4)).unwrap();
    for path in paths(&disk) {
        for offset in offsets(&disk, &path).into_iter().step_by(13) {
            for mask in [0x10, 0x5a] {
                let fs = disk.copy();
                let (mut wal, _) = open(&fs, 5_000).unwrap();
                fs.flip(&path, offset, mask);
                let found = scrub(&fs, &mut wal, |_| {});
                let stays = usize::from(mask != 0x10 && path != FIRST);
                let counts = (found.damaged.len(), found.repaired.len());
                assert_eq!(counts, (stays, 1 - stays), "{path} at {offset}");
                if let Some(through) = wal.seal_off_damage().unwrap() {
                    wal.trim(through).unwrap();
                }
                assert_eq!(scrub(&fs, &mut wal, |_| {}), LogFindings::default());
                fs.crash(Crash::SyncedOnly);
                let (_, log) = open(&fs, 5_000).unwrap();
                assert_eq!((log.last().index, log.hard_state), (Index(8), hard(8, 1)));
                assert_eq!(log.flaws, []);
            }
        }
    }
}

#[test]
fn damage_is_sealed_off_again_if_a_truncation_reaches_back_into_it() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 2);
    spoil(&fs, &path(1), HEADER..HEADER + 8);
    scrub(&fs, &mut wal, |_| {});
    assert_eq!([(); 2].map(|()| wal.seal_off_damage().unwrap()), [Some(Index(2)); 2]);
    wal.truncate_from(Index(2)).unwrap();
    assert_eq!(wal.seal_off_damage().unwrap(), Some(Index(1)));
    wal.trim(Index(1)).unwrap();
    assert_eq!(wal.findings(), LogFindings::default());
    assert_eq!(open(&fs, 5_000).unwrap().1.last().index, Index(1));
}
