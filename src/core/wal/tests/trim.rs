//! Trimming removes the entries that a checkpoint covers, and reuses their space.

use super::*;

#[test]
fn a_trimmed_log_keeps_what_is_after_the_checkpoint_and_its_term_and_vote() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 40);
    let before = names(&fs).len();
    let bytes = wal.bytes();
    wal.trim(Index(30)).unwrap();
    reclaim(&mut wal, 1_000);
    assert!(names(&fs).len() < before - 3 && wal.bytes() < bytes / 2);
    fs.crash(Crash::SyncedOnly);
    let (mut wal, found) = open(&fs, 5_000).unwrap();
    let base = found.base.index;
    assert!(base <= Index(30) && base > Index(20), "{base}");
    assert_eq!(found.base.term, Term(base.0));
    assert_eq!(found.entries.len() as u64, 40 - base.0);
    assert_eq!(found.hard_state, hard(40, 1));
    wal.append(&[entry(41, 41, 1)]).unwrap();
    wal.sync().unwrap();
    assert_eq!(open(&fs, 5_000).unwrap().1.entries.len() as u64, 41 - base.0);
}

pub(super) fn reclaim(wal: &mut Wal, step: u64) {
    while wal.reclaim(step, false).unwrap() {}
}

/// The bytes of everything but the file that names the first segment.
fn on_disk(fs: &MemoryFs) -> u64 {
    let wals = names(fs).into_iter().filter(|name| name != "first");
    wals.map(|name| fs.contents(&format!("log/{name}")).unwrap().len() as u64).sum()
}

#[test]
fn what_was_trimmed_is_freed_in_small_steps_and_counted_until_then() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 40);
    let on_disk = || on_disk(&fs);
    wal.trim(Index(30)).unwrap();
    let mut before = wal.bytes();
    assert_eq!(before, on_disk());
    let mut steps = 0;
    while wal.reclaim(1_500, false).unwrap() {
        assert_eq!(wal.bytes(), before - 1_500);
        assert_eq!(wal.bytes(), on_disk());
        before = wal.bytes();
        steps += 1;
    }
    assert!(steps > 10, "{steps}");
    let spares = || names(&fs).iter().filter(|name| name.ends_with("spare")).count();
    assert_eq!(spares(), 3);
    // No spares are kept if space is short.
    assert!(!wal.reclaim(u64::MAX, true).unwrap());
    assert_eq!((spares(), wal.bytes()), (0, on_disk()));
    wal.append(&[entry(41, 41, 5_000)]).unwrap();
    wal.sync().unwrap();
    let (wal, found) = open(&fs, 5_000).unwrap();
    assert_eq!(wal.bytes(), on_disk());
    assert_eq!(found.entries.last(), Some(&entry(41, 41, 5_000)));
}

#[test]
fn a_restart_keeps_the_room_after_the_end_of_a_reused_segment() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 40);
    wal.trim(Index(30)).unwrap();
    let spares = || names(&fs).iter().filter(|name| name.ends_with("spare")).count();
    let before = spares();
    let mut end = 40;
    // Write until the last segment is a reused file.
    while spares() == before {
        end += 1;
        wal.append(&[entry(end, 41, 200)]).unwrap();
        wal.sync().unwrap();
    }
    let last = || {
        let name = names(&fs).into_iter().rfind(|name| name.ends_with(".wal")).unwrap();
        let length = fs.contents(&format!("log/{name}")).unwrap().len();
        (name, length)
    };
    let before = last();
    drop(wal);
    let (mut wal, found) = open(&fs, 5_000).unwrap();
    assert_eq!((found.entries.last(), found.torn), (Some(&entry(end, 41, 200)), None));
    assert_eq!(last(), before);
    let next = entry(end + 1, 41, 200);
    wal.append(std::slice::from_ref(&next)).unwrap();
    wal.sync().unwrap();
    fs.crash(Crash::SyncedOnly);
    assert_eq!(open(&fs, 5_000).unwrap().1.entries.last(), Some(&next));
}

#[test]
fn a_crash_between_any_two_removals_of_a_trim_leaves_a_log() {
    for mask in 0..64u64 {
        let fs = MemoryFs::default();
        let mut wal = long_log(&fs, 30);
        wal.trim(Index(25)).unwrap();
        reclaim(&mut wal, 3_000);
        fs.crash(Crash::Subset(mask));
        let (_, found) = open(&fs, 5_000).unwrap();
        assert_eq!(found.entries.last(), Some(&entry(30, 30, 200)));
    }
}

#[test]
fn a_segment_stays_while_a_later_one_reaches_back_before_its_own_beginning() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 5_000).unwrap();
    let entries: Vec<Entry> = (1..=8).map(|index| entry(index, 1, 200)).collect();
    wal.append(&entries).unwrap();
    wal.sync().unwrap();
    let mut index = 3;
    while names(&fs).len() < 2 {
        // The truncation is the first record of the second segment.
        wal.truncate_from(Index(index)).unwrap();
        wal.append(&[entry(index, 2, 600)]).unwrap();
        wal.sync().unwrap();
        index += 1;
    }
    for index in wal.last_index().0 + 1..=40 {
        wal.append(&[entry(index, 2, 200)]).unwrap();
        wal.sync().unwrap();
    }
    for through in 1..=40 {
        wal.trim(Index(through)).unwrap();
        reclaim(&mut wal, 10_000);
        let copy = fs.copy();
        let (_, found) = open(&copy, 5_000).unwrap();
        assert!(found.base.index.0 <= through);
        assert_eq!(found.entries.len() as u64, 40 - found.base.index.0);
    }
    let segments = names(&fs).iter().filter(|name| name.ends_with("wal")).count();
    assert_eq!(segments, 1, "{:?}", names(&fs));
}

#[test]
fn a_segment_stays_while_a_staged_truncation_reaches_into_it() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 40);
    let entries: Vec<Entry> = (20..=45).map(|index| entry(index, 41, 1)).collect();
    wal.save_hard_state(hard(41, 1)).unwrap();
    wal.truncate_from(Index(20)).unwrap();
    wal.append(&entries).unwrap();
    wal.trim(Index(45)).unwrap();
    wal.sync().unwrap();
    fs.crash(Crash::SyncedOnly);
    let (_, found) = open(&fs, 5_000).unwrap();
    assert!(found.entries.ends_with(&entries));
}

const PLENTY: u64 = 1 << 30;

#[test]
fn a_log_on_a_full_disk_gives_back_its_active_segment_and_then_rests() {
    for (segment_bytes, trimmed) in [(1 << 20, 0), (6_000, 30)] {
        let fs = MemoryFs::default();
        let (mut wal, _) = open(&fs, segment_bytes).unwrap();
        wal.save_hard_state(hard(1, 2)).unwrap();
        for index in 1..=40 {
            wal.append(&[entry(index, 1, 200)]).unwrap();
            wal.sync().unwrap();
        }
        // In the second case this leaves spares.
        wal.trim(Index(trimmed)).unwrap();
        assert_eq!(wal.seal_for_space(1_000, PLENTY).unwrap(), Some(Index(40)));
        wal.trim(Index(40)).unwrap();
        while wal.reclaim(1_000, true).unwrap() {}
        assert_eq!(on_disk(&fs), 4_096);
        assert_eq!(wal.seal_for_space(1_000, PLENTY).unwrap(), None);
        fs.crash(Crash::SyncedOnly);
        let (_, found) = open(&fs, segment_bytes).unwrap();
        assert_eq!((found.last(), found.hard_state), (entry(40, 1, 0).position(), hard(1, 2)));
    }
}

#[test]
fn a_log_is_sealed_for_space_once_per_trim_and_only_if_a_new_segment_fits() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 1 << 20).unwrap();
    wal.append(&[entry(1, 1, 5_000)]).unwrap();
    wal.sync().unwrap();
    assert_eq!(wal.seal_for_space(1_000, 4_096).unwrap(), None, "no room");
    assert_eq!(wal.seal_for_space(10_000, PLENTY).unwrap(), None, "too little to gain");
    assert_eq!(names(&fs).len(), 1);
    for index in 2..=4 {
        assert_eq!(wal.seal_for_space(1_000, PLENTY).unwrap(), Some(Index(1)));
        wal.append(&[entry(index, 1, 5_000)]).unwrap();
    }
    assert_eq!(names(&fs).len(), 2);
    wal.trim(Index(1)).unwrap();
    assert_eq!(wal.seal_for_space(1_000, PLENTY).unwrap(), Some(Index(4)));
}
