//! Checkpoints whose large values are in files.

use quorate_protocol::wire::client::Get;
use quorate_state::kv::{ReadOp, Retention, Spill, ValueStore, Writer};

use super::*;
use crate::checkpoint::Loaded;
use crate::scratch_copy::WithoutRoom;

const MIB: u64 = 1 << 20;

/// A state whose history has about `history_bytes`.
fn retaining(history_bytes: u64) -> StateMachine {
    let mut state = StateMachine::new();
    apply(&mut state, &Command::KeepHistory { bytes: history_bytes, stores_prefixes: true });
    apply(
        &mut state,
        &Command::Retain(Retention { memory_bytes: u64::MAX, ..Retention::default() }),
    );
    state
}

fn put_alike(state: &mut StateMachine, key: u64, bytes: usize) {
    let value = vec![state.applied().0.to_le_bytes()[0]; bytes].into();
    let key = format!("key/{key}").into();
    write(state, 0, 0, WriteOp::Put { key, value, return_previous: false, lease: 0 });
    state.trim_history();
}

fn files(path: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(path.join("values")).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// Flips two bits, because a start corrects one.
fn flip_first_byte(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[0] ^= 3;
    std::fs::write(path, bytes).unwrap();
}

fn is_damaged(path: &Path) -> bool {
    matches!(open(path), Err(CheckpointError::Damaged { .. }))
}

#[test]
fn a_checkpoint_with_values_in_sled_moves_them_to_files_and_loads_the_same() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = StateMachine::new();
    apply(&mut state, &Command::KeepHistory { bytes: MIB, stores_prefixes: true });
    (0..300).for_each(|key| put(&mut state, key % 200, 5_000));
    save(&mut store, &mut state);
    assert!(!dir.path().join("values").exists(), "only a state with a retention has files");
    apply(&mut state, &Command::Retain(Retention { memory_bytes: MIB, ..Retention::default() }));
    save(&mut store, &mut state);
    assert_eq!(store.values().bytes(), 300 * 5_000);
    put(&mut state, 7, 5_000);
    save(&mut store, &mut state);
    assert_eq!(store.values().bytes(), 301 * 5_000, "a value is written once");
    drop(store);
    same(open(dir.path()).unwrap().1.as_ref(), &state);
}

/// Every tenth value of each file stays in use, so no file empties by itself.
#[test]
fn files_stay_within_bounds_and_a_crash_at_any_time_finds_the_last_checkpoint() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = retaining(8 * MIB);
    for round in 0..12 {
        let mut spill = Spill::new(store.values(), 0);
        let mut overwrite = |state: &mut StateMachine, first: u64| {
            for number in first..first + 100 {
                put_alike(state, if number % 10 == 0 { number } else { 1 }, 200_000);
                spill.add(state.take_replaced(), u64::MAX).unwrap();
            }
        };
        overwrite(&mut state, 1_000 * round);
        save(&mut store, &mut state);
        let most = state.summary().state_bytes + (8 + 64 + 48) * MIB;
        assert!(store.values().bytes() < most, "round {round}: {}", store.values().bytes());
        if round % 4 == 3 {
            let saved: Vec<_> = state.records(&Bytes::new()).collect();
            overwrite(&mut state, 1_000 * round + 500);
            store.tidy().unwrap();
            drop((store, state));
            let (again, found) = open(dir.path()).unwrap();
            (store, state) = (again, found.unwrap());
            assert!(state.records(&Bytes::new()).eq(saved));
        }
    }
}

#[test]
fn appends_cost_one_copy_for_each_checkpoint_and_the_earlier_copies_are_freed() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = retaining(8 * MIB);
    put_alike(&mut state, 1, 1 << 20);
    let first = state.revision();
    for round in 1..=40 {
        for _ in 0..50 {
            let op = WriteOp::Append { key: "key/1".into(), value: vec![round; 10].into() };
            apply(
                &mut state,
                &Command::Write { session: 0, id: 0, acked: 0, value_bytes: 2 * MIB, op },
            );
        }
        let before = store.values().bytes();
        let changes = state.take_changes();
        assert!(store.room(&state, Some(&changes)) > MIB, "it must announce the copy");
        store.save(state.point_in_time(), Some(changes)).unwrap();
        assert!(store.values().bytes() < (before + MIB + 30_000).min(35 * MIB), "round {round}");
    }
    drop(store);
    let found = open(dir.path()).unwrap().1.unwrap();
    same(Some(&found), &state);
    assert!(found.history().oldest() <= first && found.history().lost_before().is_none());
    let get = ReadOp::Get(Get { key: "key/1".into(), revision: first + 777, ..Get::default() });
    assert_eq!(found.read(&get).unwrap(), state.read(&get).unwrap());
}

const HARMS: [fn(&Path); 3] = [
    |file| std::fs::remove_file(file).unwrap(),
    |file| std::fs::write(file, [0; 999]).unwrap(),
    flip_first_byte,
];

#[test]
fn a_missing_short_or_changed_file_is_damage() {
    for harm in HARMS {
        let dir = TempDir::new().unwrap();
        let (mut store, _) = open(dir.path()).unwrap();
        let mut state = retaining(MIB);
        put(&mut state, 1, 1_000);
        save(&mut store, &mut state);
        drop(store);
        harm(&files(dir.path())[0]);
        assert!(is_damaged(dir.path()));
    }
}

#[test]
fn a_start_corrects_one_bit_in_each_current_value_and_writes_them_again() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = retaining(MIB);
    (0..3).for_each(|key| put(&mut state, key, 1_000));
    save(&mut store, &mut state);
    drop(store);
    let file = files(dir.path()).remove(0);
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[0] ^= 1;
    bytes[2_999] ^= 128;
    std::fs::write(&file, bytes).unwrap();
    same(open(dir.path()).unwrap().1.as_ref(), &state);
    drop(std::fs::remove_file(file));
    same(open(dir.path()).unwrap().1.as_ref(), &state);
}

/// Trying each bit of these values would take hours.
#[test]
fn a_start_and_recover_correct_one_bit_anywhere_in_a_long_value() {
    let length = 3_000_003;
    for (place, bit) in [(0, 1), (length / 2, 16), (length - 1, 128), (length, 1), (length + 99, 2)]
    {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("state");
        let (mut store, _) = open(&path).unwrap();
        let mut state = retaining(MIB);
        (0..2).for_each(|key| put_alike(&mut state, key, length));
        save(&mut store, &mut state);
        drop(store);
        crate::locks::await_release(&path.join("db"));
        let file = files(&path).remove(0);
        let mut bytes = std::fs::read(&file).unwrap();
        bytes[place] ^= bit;
        std::fs::write(&file, bytes).unwrap();
        assert!(
            Loaded::salvage(&path, CACHE).unwrap().0.unreadable_keys().is_empty(),
            "at {place}"
        );
        same(open(&path).unwrap().1.as_ref(), &state);
    }
}

#[test]
fn a_damaged_old_value_costs_only_the_history_before_it() {
    for harm in HARMS {
        let dir = TempDir::new().unwrap();
        let (mut store, _) = open(dir.path()).unwrap();
        let mut state = retaining(MIB);
        (0..2).for_each(|_| put_alike(&mut state, 1, 1_000));
        Spill::new(store.values(), 0).add(state.take_replaced(), u64::MAX).unwrap();
        put_alike(&mut state, 1, 1_000);
        save(&mut store, &mut state);
        drop(store);
        harm(&files(dir.path())[0]);
        for _ in 0..2 {
            let (mut store, found) = open(dir.path()).unwrap();
            let mut found = found.unwrap();
            assert_eq!(found.history().verify_from(0), 3);
            assert_eq!(found.recompute_hash(), state.hash());
            assert_eq!(found.history().fingerprint(), state.history().fingerprint());
            save(&mut store, &mut found);
            assert!(!store.values().damage().needs_checkpoint);
        }
    }
}

#[test]
fn a_checkpoint_writes_the_current_values_of_a_damaged_file_again() {
    for harm in &HARMS[..2] {
        let dir = TempDir::new().unwrap();
        let (mut store, _) = open(dir.path()).unwrap();
        let mut state = retaining(MIB);
        put(&mut state, 1, 1_000);
        save(&mut store, &mut state);
        harm(&files(dir.path())[0]);
        store.values().check();
        assert!(store.values().damage().needs_checkpoint);
        save(&mut store, &mut state);
        assert!(!store.values().damage().needs_checkpoint);
        drop(store);
        same(open(dir.path()).unwrap().1.as_ref(), &state);
    }
}

#[test]
fn a_lost_value_that_the_log_has_replaced_is_reported_and_can_be_spilled() {
    for harm in HARMS {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("state");
        let (mut store, _) = open(&path).unwrap();
        let mut state = retaining(MIB);
        put_alike(&mut state, 1, 1_000);
        save(&mut store, &mut state);
        drop(store);
        crate::locks::await_release(&path.join("db"));
        harm(&files(&path)[0]);
        let loaded = Loaded::records(&path, CACHE, WithoutRoom::Fail).unwrap();
        let loaded = loaded.with_values(1, |state| put_alike(state, 1, 1_000)).unwrap();
        let (store, mut found) = loaded.open(CACHE).unwrap();
        Spill::new(store.values(), 0).add(found.take_replaced(), u64::MAX).unwrap();
        assert_eq!(found.history().lost_before(), Some(found.revision()));
    }
}

/// A checkpoint whose only large value is an old one, in a file that is gone.
fn without_its_only_file() -> TempDir {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = retaining(MIB);
    put_alike(&mut state, 1, 1_000);
    put_alike(&mut state, 1, 1);
    save(&mut store, &mut state);
    drop(store);
    std::fs::remove_file(&files(dir.path())[0]).unwrap();
    dir
}

#[test]
fn a_new_file_does_not_take_the_number_of_a_missing_one() {
    let dir = without_its_only_file();
    let (store, _) = open(dir.path()).unwrap();
    store.values().append(Writer::State, &[&[7; 1_000]]).unwrap();
    drop(store);
    let found = open(dir.path()).unwrap().1.unwrap();
    assert_eq!(found.history().lost_before(), Some(found.revision()));
}

#[test]
fn a_compaction_ends_the_loss_of_a_value_also_before_its_chunk_is_evicted() {
    let dir = without_its_only_file();
    let mut state = open(dir.path()).unwrap().1.unwrap();
    for puts in [0, 1, 256] {
        (0..puts).for_each(|_| put_alike(&mut state, 1, 1));
        let revision = state.revision();
        write(&mut state, 0, 0, WriteOp::Compact { revision });
        assert_eq!(state.history().lost_before(), None, "after {puts} puts");
    }
}

#[test]
fn several_threads_load_all_values_and_miss_no_damaged_file() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("state");
    let (mut store, _) = open(&path).unwrap();
    let mut state = retaining(MIB);
    (0..400).for_each(|key| put_alike(&mut state, key, 100_000));
    save(&mut store, &mut state);
    drop(store);
    crate::locks::await_release(&path.join("db"));
    let load = || Loaded::records(&path, CACHE, WithoutRoom::Fail).unwrap().with_values(3, |_| ());
    assert_eq!(files(&path).len(), 3);
    for file in files(&path) {
        flip_first_byte(&file);
        assert!(matches!(load(), Err(CheckpointError::Damaged { .. })), "{file:?}");
        flip_first_byte(&file);
    }
    let loaded = load().unwrap();
    files(&path).iter().for_each(|file| std::fs::write(file, "").unwrap());
    assert!(loaded.state.current_values().load().is_ok(), "all are in memory");
}
