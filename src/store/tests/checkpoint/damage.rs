//! What a flipped bit does to a checkpoint, what can be salvaged, and when a start needs a copy.

use std::assert_matches;

use quorate_state::kv::{Flaw, NotSaved, Retention};
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::checkpoint::Loaded;
use crate::scratch_copy::{ScratchCopy, WithoutRoom};

/// A data directory with a closed checkpoint of 3,000 keys, and then of one change.
fn saved() -> (TempDir, PathBuf, StateMachine) {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("state");
    let (mut store, _) = open(&path).unwrap();
    let mut state = StateMachine::new();
    for keys in [3_000, 1] {
        (0..keys).for_each(|key| put(&mut state, key, 200));
        save(&mut store, &mut state);
    }
    drop(store);
    crate::locks::await_release(&path.join("db"));
    (dir, path, state)
}

#[test]
fn a_flipped_bit_never_replaces_a_good_checkpoint() {
    for (bytes, is_full) in [(10, false), (10, true), (1_000, false), (1_000, true)] {
        let dir = TempDir::new().unwrap();
        let (mut store, _) = open(dir.path()).unwrap();
        let mut state = StateMachine::new();
        apply(&mut state, &Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true });
        let most = 1 << 30;
        let retention = Retention {
            recent_ms: most,
            recent_bytes: most,
            removal_bytes: most,
            memory_bytes: most,
            quota_bytes: most,
        };
        apply(&mut state, &Command::Retain(retention));
        save(&mut store, &mut state);
        let good = state.point_in_time();
        put(&mut state, 1, bytes);
        let changes = state.take_changes();
        let changes = (!is_full).then_some(changes);
        let mut damaged = state.point_in_time();
        assert!(damaged.flip_bit(b"key/1", 3));
        assert_matches!(store.save(damaged, changes), Err(NotSaved::Memory(_)), "{bytes}");
        same(store.load().ok().as_ref(), &good);
        assert!(!dir.path().join("next").exists());
        // These changes lack the key of the refused checkpoint.
        save(&mut store, &mut state);
        drop(store);
        same(open(dir.path()).unwrap().1.as_ref(), &state);
    }
}

#[test]
fn records_that_do_not_match_their_header_are_no_checkpoint() {
    let dir = TempDir::new().unwrap();
    let mut state = StateMachine::new();
    put(&mut state, 1, 10);
    state.flip_bit(b"key/1", 3);
    open(dir.path()).unwrap().0.fill(state.checkpoint_records(), 0).unwrap_err();
    assert!(open(dir.path()).unwrap().1.is_none());
}

#[test]
fn one_flipped_bit_in_the_file_costs_no_key() {
    let (_dir, path, state) = saved();
    let whole = std::fs::read(path.join("db")).unwrap();
    let used = whole.iter().rposition(|byte| *byte != 0).unwrap() as u64;
    // The first places are in the heads of the segment and of its first message.
    let drawn = (0..8_u64).map(|seed| xxh3_64(&seed.to_le_bytes()) % used);
    for place in [1, 9, 21, 24, 25, used - 1].into_iter().chain(drawn) {
        let mut bytes = whole.clone();
        bytes[usize::try_from(place).unwrap()] ^= 1 << (place % 8);
        std::fs::write(path.join("db"), &bytes).unwrap();
        let (found, flaws) = Loaded::salvage(&path, CACHE).unwrap();
        assert_eq!((found.recompute_hash(), flaws), (state.hash(), vec![]), "at {place}");
        let loaded = Loaded::records(&path, CACHE, WithoutRoom::Fail).unwrap();
        assert!(std::fs::read(path.join("db")).unwrap() == bytes, "a check changes nothing");
        assert_eq!(loaded.state.recompute_hash(), state.hash(), "at {place}");
    }
    for _ in 0..2 {
        let loaded = Loaded::records(&path, CACHE, WithoutRoom::Fail).unwrap();
        same(Some(&loaded.open(CACHE).unwrap().1), &state);
        crate::locks::await_release(&path.join("db"));
    }
}

#[test]
fn a_lost_block_costs_only_the_keys_that_are_named() {
    let (_dir, path, state) = saved();
    let mut bytes = std::fs::read(path.join("db")).unwrap();
    bytes[100_000..104_096].fill(0);
    std::fs::write(path.join("db"), bytes).unwrap();
    let (found, flaws) = Loaded::salvage(&path, CACHE).unwrap();
    let [Flaw::Unreadable(Some(after), Some(before)), Flaw::MissingKeys(count)] = &flaws[..] else {
        panic!("{flaws:?}");
    };
    let is_named = |key: &Bytes| after < key && key < before;
    let others = state.key_records().filter(|record| !is_named(&record.entry().unwrap().key));
    assert!(found.key_records().eq(others));
    assert!(*count == 3_000 - found.summary().keys && *count < 400, "{count}");
}

#[test]
fn a_start_copies_only_a_file_that_is_not_clean_and_changes_none_before_it_opens() {
    let (dir, path, mut state) = saved();
    let contents =
        || files(&path).into_iter().map(|file| std::fs::read(file).unwrap()).collect::<Vec<_>>();
    let is_linked = || ScratchCopy::link(dir.path(), &path).unwrap().is_some();
    let load = || Loaded::records(&path, CACHE, WithoutRoom::OpenOriginal).unwrap();
    let before = contents();
    assert!(is_linked());
    same(Some(&load().state), &state);
    assert!(contents() == before && !dir.path().join("trial").exists());

    let whole = std::fs::read(path.join("db")).unwrap();
    for place in [3, 30, 100_000, whole.len() - 9] {
        let mut bytes = whole.clone();
        bytes[place] ^= 1;
        std::fs::write(path.join("db"), bytes).unwrap();
        assert!(!is_linked(), "at {place}");
    }
    // The last of these is like a torn write. The start after the next checkpoint needs no copy.
    for _ in 0..2 {
        let (mut store, _) = load().open(CACHE).unwrap();
        put(&mut state, 1, 10);
        save(&mut store, &mut state);
        drop(store);
        crate::locks::await_release(&path.join("db"));
        assert!(is_linked());
        same(Some(&load().state), &state);
    }
}
