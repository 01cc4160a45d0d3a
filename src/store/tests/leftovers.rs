//! A start that is interrupted by a kill, a full disk or a power loss must lose no data, although
//! sled by itself would reject the files that it leaves.

use std::path::{Path, PathBuf};

use quorate_protocol::store::StoreError;
use quorate_state::kv::StateMachine;
use tempfile::TempDir;

use super::checkpoint::{open, put, same, save};
use super::sled_log::{copied, open as open_log, written};
use crate::checkpoint::CheckpointError;
use crate::sled_files::repair;

/// A checkpoint's directory, including the files that sled can rebuild from its database.
fn of_a_checkpoint() -> (TempDir, StateMachine) {
    let dir = TempDir::new().unwrap();
    let mut state = StateMachine::new();
    let (mut store, _) = open(dir.path()).unwrap();
    // Write two generations and more than one segment.
    for round in 0..3 {
        (0..40).for_each(|key| put(&mut state, key + round * 9, 100_000));
        save(&mut store, &mut state);
    }
    drop(store);
    // This start makes sled write its `snap.X` file.
    drop(open(dir.path()).unwrap());
    (dir, state)
}

fn snapshot(dir: &Path) -> PathBuf {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_one = |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with("snap.");
    names.into_iter().find(is_one).expect("a start writes one")
}

/// The files that an interrupted start can leave: an unfinished `snap.X`, and truncated files.
fn leftovers(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let snapshot = snapshot(dir);
    let conf = std::fs::read(dir.join("conf")).unwrap();
    let whole = std::fs::read(&snapshot).unwrap();
    let name = snapshot.file_name().unwrap().to_string_lossy().into_owned();
    let mut all = Vec::new();
    for cut in (0..=whole.len()).step_by(whole.len() / 9) {
        let begun = whole[..cut].to_vec();
        all.push((format!("{name}.generating"), begun.clone()));
        all.push(("snap.FFFFFFFFFFFFFFFF.generating".to_owned(), begun.clone()));
        all.push((name.clone(), begun));
    }
    all.extend((0..conf.len()).step_by(7).map(|cut| ("conf".to_owned(), conf[..cut].to_vec())));
    all
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn what_a_start_left_that_was_cut_short_costs_no_checkpoint() {
    let (dir, state) = of_a_checkpoint();
    for (name, bytes) in leftovers(dir.path()) {
        let copy = copied(dir.path());
        std::fs::write(copy.path().join(&name), &bytes).unwrap();
        match open(copy.path()) {
            Ok((_, found)) => same(found.as_ref(), &state),
            Err(error) => panic!("{name} of {} bytes: {error}", bytes.len()),
        }
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn what_a_start_left_that_was_cut_short_costs_no_log() {
    let dir = TempDir::new().unwrap();
    let entries = written(dir.path(), 20);
    drop(open_log(dir.path()).unwrap());
    for (name, bytes) in leftovers(&dir.path().join("sled")) {
        let copy = copied(dir.path());
        std::fs::write(copy.path().join("sled").join(&name), &bytes).unwrap();
        match open_log(copy.path()) {
            Ok((_, found)) => assert_eq!(found.entries, entries),
            Err(error) => panic!("{name} of {} bytes: {error}", bytes.len()),
        }
    }
}

/// The very first start may be interrupted too.
#[test]
fn a_log_whose_making_was_cut_short_is_made_again() {
    let dir = TempDir::new().unwrap();
    std::fs::create_dir(dir.path().join("sled")).unwrap();
    for cut in [0, 20, 56, 4_096, 4_151] {
        std::fs::write(dir.path().join("watermark"), vec![0; cut]).unwrap();
        let copy = copied(dir.path());
        assert_eq!(written(copy.path(), 2).len(), 2, "cut at {cut}");
        assert_eq!(open_log(copy.path()).unwrap().1.entries.len(), 2);
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_database_that_ends_anywhere_is_damage_and_not_the_disk_s_refusal() {
    let (dir, state) = of_a_checkpoint();
    let db = std::fs::read(dir.path().join("db")).unwrap();
    let mut refused = 0;
    let ends = (0..db.len()).step_by(db.len() / 40);
    for end in ends.flat_map(|end| [end, end + 17]) {
        let copy = copied(dir.path());
        std::fs::write(copy.path().join("db"), &db[..end.min(db.len())]).unwrap();
        match open(copy.path()) {
            Ok((_, None)) => {}
            Ok((_, Some(found))) => assert!(found.applied() <= state.applied()),
            Err(CheckpointError::Damaged { .. }) => refused += 1,
            Err(CheckpointError::Store(error)) => panic!("cut at {end}: {error}"),
        }
    }
    assert!(refused > 20, "only {refused}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_log_s_database_that_ends_anywhere_is_damage_and_not_the_disk_s_refusal() {
    let dir = TempDir::new().unwrap();
    let entries = written(dir.path(), 300);
    drop(open_log(dir.path()).unwrap());
    let path = Path::new("sled/db");
    let db = std::fs::read(dir.path().join(path)).unwrap();
    for end in (0..db.len()).step_by(db.len() / 30) {
        let copy = copied(dir.path());
        std::fs::write(copy.path().join(path), &db[..end]).unwrap();
        match open_log(copy.path()) {
            Ok((_, found)) => assert_eq!(found.entries, entries),
            Err(StoreError::Damaged { .. }) => {}
            Err(other) => panic!("cut at {end}: {other}"),
        }
    }
}

#[test]
fn a_file_that_was_cut_short_anywhere_is_recreated_and_a_whole_one_stays() {
    let (from, _) = of_a_checkpoint();
    let dir = TempDir::new().unwrap();
    for path in [snapshot(from.path()), from.path().join("conf")] {
        let whole = std::fs::read(&path).unwrap();
        let path = dir.path().join(path.file_name().unwrap());
        for cut in 0..=whole.len() {
            std::fs::write(&path, &whole[..cut]).unwrap();
            repair(dir.path()).unwrap();
            assert_eq!(path.exists(), cut == whole.len(), "{} at {cut}", path.display());
        }
    }
}
