//! Reading entries back while the log is in use.

use std::assert_matches;

use super::*;
use quorate_raft::Fetched;

/// Fetches all entries after `after`, in as many calls as needed.
fn all_after(wal: &mut Wal, after: Index, most: (usize, usize)) -> Vec<Entry> {
    let to = wal.last_index();
    let mut all = Vec::<Entry>::new();
    let mut from = after;
    while from < to {
        let Fetched { prev, entries } = wal.fetch(from, to, most.0, most.1).unwrap().unwrap();
        assert_eq!(prev.index, from);
        assert!(all.last().is_none_or(|last| last.position() == prev));
        assert!((1..=most.0).contains(&entries.len()));
        let weight: usize = entries.iter().map(Entry::weight).sum();
        assert!(weight <= most.1 || entries.len() == 1, "{weight} bytes");
        from = entries.last().unwrap().index;
        all.extend(entries);
    }
    all
}

#[test]
fn what_is_after_any_entry_is_read_back_in_pieces() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 40);
    let entries: Vec<Entry> = (1..=40).map(|index| entry(index, index, 200)).collect();
    for (place, after) in (0..40).enumerate() {
        for most in [(1, 1), (3, 1 << 20), (1_000, 700), (1_000, 1 << 20)] {
            assert_eq!(all_after(&mut wal, Index(after), most), entries[place..]);
        }
    }
    assert_eq!(wal.fetch(Index(40), Index(90), 9, 9_999).unwrap(), None, "there is no more");
    let few = wal.fetch(Index(4), Index(6), 9, 9_999).unwrap().unwrap();
    assert_eq!(few.entries, entries[4..6], "no further than it is told to");
    wal.trim(Index(30)).unwrap();
    assert_eq!(wal.fetch(Index(3), Index(40), 9, 9_999).unwrap(), None, "it is gone");
    assert_eq!(all_after(&mut wal, Index(30), (9, 9_999)), entries[30..]);
}

/// Each fetch is a read and a message, so short ones would slow down a follower that catches up.
#[test]
fn a_fetch_is_full_wherever_it_begins() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 1 << 20).unwrap();
    let entries: Vec<Entry> = (1..=200).map(|index| entry(index, 1, 100)).collect();
    wal.append(&entries).unwrap();
    wal.sync().unwrap();
    for (place, after) in (0..180).enumerate() {
        for (count, bytes) in [(20, 1 << 20), (1_000, 20 * entries[0].weight())] {
            let found = wal.fetch(Index(after), Index(200), count, bytes).unwrap().unwrap();
            assert_eq!(found.entries, entries[place..place + 20], "after {after}");
        }
    }
}

#[test]
fn an_entry_larger_than_all_that_is_asked_for_comes_alone() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 1 << 20).unwrap();
    let entries = [entry(1, 1, 10), entry(2, 1, 100_000), entry(3, 1, 10)];
    wal.append(&entries).unwrap();
    wal.sync().unwrap();
    let found = wal.fetch(Index(1), Index(3), 9, 50).unwrap().unwrap();
    assert_eq!(found.entries, entries[1..2]);
}

#[test]
fn a_fetch_reports_damage_and_the_log_stays_usable() {
    let fs = MemoryFs::default();
    let mut wal = long_log(&fs, 5);
    let first = format!("log/{}", names(&fs)[0]);
    let at = fs.contents(&first).unwrap().windows(8).position(|bytes| bytes == [2; 8]).unwrap();
    let mut file = crate::fs::Fs::open(&fs, &first, false).unwrap();
    file.write_at(at as u64, &[9]).unwrap();
    let refused = wal.fetch(Index(1), Index(5), 9, 9_999);
    assert_matches!(refused, Err(StoreError::Damaged { .. }));
    assert_eq!(all_after(&mut wal, Index(2), (9, 9_999)).len(), 3);
    wal.append(&[entry(6, 6, 1)]).unwrap();
    wal.sync().unwrap();
}

#[test]
fn a_trimmed_log_begins_with_the_entry_that_it_has_there_now() {
    let fs = MemoryFs::default();
    let (mut wal, _) = open(&fs, 5_000).unwrap();
    wal.append(&(1..=5).map(|index| entry(index, 1, 100)).collect::<Vec<_>>()).unwrap();
    wal.sync().unwrap();
    // The next segment starts after entry 5 of term 1, with a reset that replaces that entry.
    wal.reset(Position { term: Term(2), index: Index(3) }).unwrap();
    wal.append(&(4..=9).map(|index| entry(index, 2, 900)).collect::<Vec<_>>()).unwrap();
    wal.sync().unwrap();
    wal.trim(Index(5)).unwrap();
    let found = wal.fetch(Index(5), Index(9), 9, 9_999).unwrap().unwrap();
    assert_eq!(found.prev, Position { term: Term(2), index: Index(5) });
}

#[derive(Clone, Debug)]
enum Step {
    Append(u64, usize),
    /// Replaces this many of the last entries with one of a later term.
    Replace(u64),
    Trim(u64),
    Reset(u64),
    Reopen,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        5 => (1u64..9, 0usize..400).prop_map(|(count, bytes)| Step::Append(count, bytes)),
        3 => (1u64..15).prop_map(Step::Replace),
        1 => (0u64..40).prop_map(Step::Trim),
        2 => (1u64..15).prop_map(Step::Reset),
        1 => Just(Step::Reopen),
    ];
    prop::collection::vec(step, 1..40)
}

/// Applies a step to both the log and the model.
fn take(fs: &MemoryFs, wal: &mut Wal, model: &mut Model, step: &Step) {
    let last = model.last();
    let term = last.term.0.max(1);
    let mut append = |entries: Vec<Entry>| {
        wal.append(&entries).unwrap();
        model.entries.extend(entries);
    };
    match step {
        Step::Append(count, bytes) => {
            let indexes = last.index.0 + 1..=last.index.0 + count;
            append(indexes.map(|index| entry(index, term, *bytes)).collect());
        }
        Step::Replace(back) => {
            let from = (last.index.0 + 1).saturating_sub(*back).max(model.trimmed + 1);
            wal.truncate_from(Index(from)).unwrap();
            model.entries.retain(|entry| entry.index.0 < from);
            let new = entry(from, term + 1, 50);
            wal.append(std::slice::from_ref(&new)).unwrap();
            model.entries.push(new);
        }
        Step::Trim(back) => {
            let through = last.index.0.saturating_sub(*back).max(model.trimmed);
            wal.trim(Index(through)).unwrap();
            model.trimmed = through;
        }
        Step::Reset(ahead) => {
            // The snapshot may also end at an index where the log has an entry of an earlier term.
            let index = (last.index.0 + ahead).saturating_sub(7).max(model.trimmed + 1);
            let base = Position { term: Term(term + 1), index: Index(index) };
            wal.reset(base).unwrap();
            *model = Model { base, trimmed: base.index.0, ..Model::default() };
        }
        Step::Reopen => {
            let settled = Index(model.trimmed);
            let opened = Wal::open_keeping(
                Arc::new(fs.clone()),
                options(5_000),
                crate::wal::Keep::after(settled),
            );
            let (again, found) = opened.unwrap();
            *wal = again;
            let kept = usize::try_from(model.trimmed - model.base.index.0).unwrap();
            assert_eq!(found.entries, model.entries[kept..], "what is settled is not given");
            let before =
                kept.checked_sub(1).map_or(model.base, |last| model.entries[last].position());
            assert_eq!(found.base, before);
            let on_disk = usize::try_from(found.settled.entries).unwrap();
            let weights = model.entries[kept - on_disk..kept].iter().map(Entry::weight);
            assert!(weights.sum::<usize>() as u64 <= found.settled.bytes);
        }
    }
    wal.sync().unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_is_read_back_is_what_the_log_holds(steps in steps()) {
        let fs = MemoryFs::default();
        fs.stop_tracing();
        let (mut wal, _) = open(&fs, 5_000).unwrap();
        let mut model = Model::default();
        for step in steps {
            take(&fs, &mut wal, &mut model, &step);
            for after in model.trimmed.max(model.base.index.0)..model.last().index.0 {
                let place = usize::try_from(after - model.base.index.0).unwrap();
                let before = place.checked_sub(1);
                let before = before.map_or(model.base, |last| model.entries[last].position());
                let first = wal.fetch(Index(after), Index(after + 1), 1, 1).unwrap().unwrap();
                prop_assert_eq!(first.prev, before);
                let found = all_after(&mut wal, Index(after), (7, 1_000));
                prop_assert_eq!(&found, &model.entries[place..], "behind {}", after);
            }
        }
    }
}

#[test]
fn an_archive_gets_no_entry_that_the_state_has_replaced() {
    use crate::log_feed::{Found, fingerprint, read};
    let (mut wal, _) = open(&MemoryFs::default(), 1 << 20).unwrap();
    let entries = [entry(1, 1, 9), entry(2, 1, 9), entry(3, 1, 9)];
    wal.save_hard_state(hard(2, 0)).unwrap();
    wal.append(&entries).unwrap();
    wal.sync().unwrap();
    for applied in [entry(3, 2, 0), entry(4, 1, 0)] {
        assert_eq!(read(&mut wal, Index(1), applied.position()), Ok(Found::NotYet));
    }
    let second = Found::Entries(fingerprint(&entries[0]), vec![entries[1].clone()]);
    assert_eq!(read(&mut wal, Index(1), entries[1].position()), Ok(second));
}
