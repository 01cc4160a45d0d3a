//! Power losses while a checkpoint is written. Each block written since the last sync may or may
//! not have reached the disk, and the same goes for the file's length.

use std::cell::RefCell;
use std::io;
use std::path::Path;

use quorate_protocol::types::Position;
use quorate_state::kv::{CheckpointStore, StateMachine};
use tempfile::TempDir;

use super::checkpoint::{open, put, save};
use crate::sled_files::repair;

/// How far a sync has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncStage {
    /// The data is written but not durable.
    Flushed,
    /// The data is durable.
    Durable,
}

type Watcher = Box<dyn FnMut(&Path, SyncStage) -> io::Result<()>>;

thread_local! {
    /// A hook that inspects the disk during this thread's syncs.
    static WATCHER: RefCell<Option<Watcher>> = const { RefCell::new(None) };
}

/// Called by each sync of sled's file, which may fail here.
pub(crate) fn may_fail(path: &Path, stage: SyncStage) -> io::Result<()> {
    // Remove the hook while it runs: it opens copies of the database, which also sync.
    let Some(mut watcher) = WATCHER.take() else { return Ok(()) };
    let answer = watcher(path, stage);
    WATCHER.set(Some(watcher));
    answer
}

const BLOCK: usize = 4_096;

/// A possible content of a file after a power loss, chosen by `chance`. Only `durable` was synced.
fn after_a_loss(durable: &[u8], written: &[u8], mut chance: u64) -> Vec<u8> {
    let grown = chance.is_multiple_of(2) || written.len() < durable.len();
    let mut left = durable.to_vec();
    left.resize(if grown { written.len() } else { durable.len() }, 0);
    let all = chance.is_multiple_of(3);
    for (old, new) in left.chunks_mut(BLOCK).zip(written.chunks(BLOCK)) {
        chance =
            chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        if all || chance >> 63 == 0 {
            let length = old.len().min(new.len());
            old[..length].copy_from_slice(&new[..length]);
        }
    }
    left
}

/// Opens a copy of sled's directory with `db` as its data file, and returns the state in it.
fn state_with(dir: &Path, db: &[u8]) -> Result<Option<(Position, u64)>, String> {
    let copy = TempDir::new().unwrap();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_file() && entry.file_name() != "db" {
            std::fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
    }
    std::fs::write(copy.path().join("db"), db).unwrap();
    let (_, found) = open(copy.path()).map_err(|error| error.to_string())?;
    Ok(found.map(|state| (state.position(), state.recompute_hash())))
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_loss_of_power_in_the_middle_of_a_checkpoint_leaves_the_one_before() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = StateMachine::new();
    let mut durable = Vec::new();
    let mut losses = 0_u64;
    let mut saved: Vec<Option<(Position, u64)>> = vec![None];
    for round in 0..8 {
        for key in 0..if round == 0 { 200 } else { 50 } {
            put(&mut state, key * 3 % 200, 100_000 + round * 1_000);
        }
        saved.push(Some((state.position(), state.hash())));
        let may_be = saved[saved.len() - 2..].to_vec();
        let mut before = std::mem::take(&mut durable);
        let mut count = losses;
        let watcher = move |path: &Path, stage: SyncStage| {
            // A fresh database takes no part until it is durable.
            let is_fresh = path.ends_with("next");
            let path = if is_fresh { path.parent().unwrap() } else { path };
            let db = std::fs::read(path.join("db")).unwrap();
            if is_fresh {
                assert_eq!(state_with(path, &db), Ok(may_be[0]));
                return Ok(());
            }
            if stage == SyncStage::Durable {
                before = db;
                return Ok(());
            }
            count += 1;
            let left = after_a_loss(&before, &db, count);
            match state_with(path, &left) {
                Ok(found) => assert!(may_be.contains(&found), "{found:?}, not {may_be:?}"),
                Err(error) => panic!("loss {count}: {error}"),
            }
            Ok(())
        };
        WATCHER.set(Some(Box::new(watcher)));
        save(&mut store, &mut state);
        WATCHER.take();
        losses += 100;
        durable = std::fs::read(dir.path().join("db")).unwrap();
    }
}

/// After a failed sync Linux treats the unwritten pages as written, so a later sync skips them.
#[test]
fn after_a_sync_that_failed_the_next_start_writes_everything_again() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = StateMachine::new();
    (0..20).for_each(|key| put(&mut state, key, 100_000));
    save(&mut store, &mut state);
    put(&mut state, 1, 10);
    WATCHER.set(Some(Box::new(|_, _| Err(io::Error::from_raw_os_error(5)))));
    let changes = state.take_changes();
    assert!(store.save(state.point_in_time(), Some(changes)).is_err());
    WATCHER.take();
    drop(store);
    let db = dir.path().join("db");
    let found = || (std::fs::read(&db).unwrap(), db.metadata().unwrap().modified().unwrap());
    let (before, written) = found();
    repair(dir.path()).unwrap();
    let (after, again) = found();
    assert!(before == after && again > written, "it was not written");
    repair(dir.path()).unwrap();
    assert_eq!(found().1, again, "once is enough");
    assert!(open(dir.path()).unwrap().1.is_some());
}
