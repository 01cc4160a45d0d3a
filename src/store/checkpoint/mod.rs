//! Checkpoints: the durable copy of the state, stored in sled. Raft decides when one is due, in
//! `src/raft/log/compaction.rs`.
//!
//! A *run* is a sequence of records ([`quorate_state::kv::Record`]), stored in pieces in its own
//! sled trees (`pieces.rs`). A *generation* is one run with the whole state, followed by one run of
//! changes for each later checkpoint. The default tree names the current generation and its number
//! of runs. It is written last, so a crash at any point leaves the previous checkpoint intact.
//!
//! ```text
//!   default tree   "current" → generation 7, with 2 runs of changes
//!   state-7.0.*    the whole state, when the generation began
//!   state-7.1.*    what changed until the next checkpoint
//!   state-7.2.*    ...
//! ```
//!
//! A checkpoint starts a new generation and removes the old one if there are too many runs, or if
//! the changes would reach three quarters of the state's size. Their size is estimated from the
//! mean record size. The data on disk is therefore at most about twice the size of the state, or
//! three times if the changing records are unusually large. One more copy exists while a new
//! generation is written.
//!
//! Once the history has a `Retention`, records hold only the places of large values, which are in
//! plain files (`values.rs`). A large value is then written once, and the sizes above exclude such
//! values.
//!
//! Records are not stored as individual sled keys. If small values are overwritten repeatedly,
//! sled's memory and file grow without limit; it handles a few large values well.
//!
//! `sled_db.rs` lists the behaviour of sled that this code works around. sled does not report lost
//! data, so every piece has a checksum, and the hash of the loaded state is verified.
//!
//! A node reads its checkpoint as [`Loaded`], which changes no file, and opens it after the verdict.

mod eviction;
mod loaded;
mod loading;
mod pieces;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::store::StoreError;
use quorate_state::kv::{
    self, Change, Changes, CheckpointStore, LargeValues, Record, StateMachine, ValueStore,
};
use xxhash_rust::xxh3::xxh3_64;

use self::eviction::{Evictor, free_garbage};
pub use self::loaded::Loaded;
pub(crate) use self::loaded::Runs;
use self::pieces::{PART_BYTES, Part, Rests, Run, Writer};
use super::sled_db::{Db, NotOpened, SEGMENT_BYTES, catching};
use super::sled_scrub::SledScrub;
use super::values::ValueFiles;

/// Smaller states count as this size when the limit on changes is calculated.
const LEAST_CHANGES: u64 = 1 << 20;
/// The most runs of changes. Each adds at least one tree, and sled's list of trees must stay small.
const MOST_RUNS: u64 = 256;

/// How many bytes of values are written between two syncs.
const SYNC_VALUES_EVERY: usize = 4 << 20;

const CURRENT: &[u8] = b"current";

/// The checkpoints in one sled directory.
pub struct SledCheckpoints {
    evictor: Evictor,
    db: Db,
    values: Arc<ValueFiles>,
    values_time: Duration,
    /// Whether the records refer to large values by their place in a file.
    has_places: bool,
    /// The free disk space that the next checkpoint may use to move values.
    spare_bytes: u64,
    cache_bytes: u64,
    /// The current checkpoint.
    current: Current,
    /// Whether the checkpoint has the single-tree layout of an earlier version.
    in_one_tree: bool,
    /// The bytes of the whole state, and of the changes since.
    whole: u64,
    changed: u64,
    bytes: u64,
    rests: bool,
}

/// Identifies the current checkpoint.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Current {
    /// The generation, which is part of each tree's name; 0 if there is no checkpoint yet.
    generation: u64,
    /// How many runs of changes follow the whole state.
    runs: u64,
}

/// Why a directory holds no usable checkpoint.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// sled reports damage or panics, or the records do not form a valid state.
    #[error("the checkpoint in {path} cannot be used: {what}")]
    Damaged {
        /// The directory.
        path: String,
        /// What is wrong.
        what: String,
    },
    /// An I/O operation failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl SledCheckpoints {
    /// Opens or creates a directory, and loads the state from its checkpoint, if there is one.
    /// This may overwrite a damaged checkpoint, so it is not for a node's start.
    ///
    /// # Errors
    /// `Damaged` if the directory should be moved aside; `Store` if the disk fails.
    pub fn open(
        path: &Path,
        cache_bytes: u64,
    ) -> Result<(Self, Option<StateMachine>), CheckpointError> {
        opening(path, || {
            let empty = Loaded::empty(path)?;
            let mut store = Self::open_db(path, cache_bytes, empty.values())?;
            let (store, state) =
                empty.filled_from(&mut store)?.with_values(1, |_| ())?.resume(store)?;
            let state = (store.current.generation > 0).then_some(state);
            Ok((store, state))
        })
    }

    /// Throttles checkpoints for a node that is serving. The writer pauses for as long as it has
    /// worked, to leave the disk free for the log's syncs.
    #[must_use]
    pub fn beside_other_work(self) -> Self {
        Self { rests: true, ..self }
    }

    /// The files of the large values.
    #[must_use]
    pub fn values(&self) -> Arc<ValueFiles> {
        Arc::clone(&self.values)
    }

    /// A reader that checks the database's files, on any thread.
    #[must_use]
    pub fn scrub(&self) -> SledScrub {
        SledScrub::new(&self.db.path, Arc::clone(&self.db.written))
    }

    /// Writes a checkpoint from all records of a state of about `state_bytes`, and closes it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn fill(
        mut self,
        records: impl Iterator<Item = Record>,
        state_bytes: u64,
    ) -> Result<(), StoreError> {
        self.limit_cache(state_bytes)?;
        self.save_all(records)
    }

    /// Starts evicting from sled's cache once the state is larger than the cache should be.
    fn limit_cache(&mut self, state_bytes: u64) -> Result<(), StoreError> {
        if state_bytes <= self.cache_bytes {
            return Ok(());
        }
        self.evictor.enable(&self.db.db).map_err(|error| self.failed(error))
    }

    fn open_db(
        path: &Path,
        cache_bytes: u64,
        values: Arc<ValueFiles>,
    ) -> Result<Self, CheckpointError> {
        let opened = |error| not_opened(path, NotOpened::of(path, error));
        let db = Db::open(path, cache_bytes).map_err(|error| not_opened(path, error))?;
        let current = db.db.get(CURRENT).map_err(opened)?;
        let current = current.as_deref().map_or(Some(Current::default()), Current::decode);
        let current =
            current.ok_or_else(|| damaged(path, "its main record is unreadable".to_owned()))?;
        let in_one_tree = db.db.tree_names().iter().any(|name| current.is_one_tree(name));
        let evictor = Evictor::open(&db.db).map_err(opened)?;
        Ok(Self {
            evictor,
            db,
            values,
            values_time: Duration::ZERO,
            has_places: false,
            spare_bytes: u64::MAX,
            cache_bytes,
            current,
            in_one_tree,
            whole: 0,
            changed: 0,
            bytes: 0,
            rests: false,
        })
    }

    /// Removes the trees of interrupted and replaced checkpoints.
    fn drop_others(&self) -> Result<(), sled::Error> {
        let mut names = self.db.db.tree_names();
        // In another order, sled would copy parts out of half-empty segments just before they go.
        names.sort_by_cached_key(|name| Part::of_tree(name));
        for name in names {
            let counts = match Part::of_tree(&name) {
                Some(part) => self.current.counts(part.run),
                None => !name.starts_with(b"state-") || self.current.is_one_tree(&name),
            };
            if !counts {
                // This reads the whole tree into memory (`drop_tree` in `sled-0.34.7:src/db.rs`).
                self.db.db.drop_tree(&name)?;
                self.evictor.count(PART_BYTES)?;
                free_garbage();
            }
        }
        Ok(())
    }

    /// Whether the next checkpoint should store only these changes. If most of the state has
    /// changed, a full checkpoint costs no more and frees all earlier runs.
    fn fits_as_changes(&self, state: &StateMachine, changes: &Changes) -> bool {
        let usual = self.whole / state.record_count().max(1);
        let new =
            changes.noted().saturating_mul(usual).saturating_add(changes.history_bytes(state));
        let all = self.changed.saturating_add(new);
        let keeps_form = !self.in_one_tree && self.has_places == has_places(state);
        let is_sound = !self.values.damage().needs_checkpoint;
        let has_room = self.current.runs < MOST_RUNS && keeps_form && is_sound;
        self.current.generation > 0 && has_room && all < self.whole.max(LEAST_CHANGES) / 4 * 3
    }

    /// Writes what changed as one more run.
    fn save_changes(&mut self, state: StateMachine, changes: Changes) -> Result<(), StoreError> {
        let next = Current { runs: self.current.runs + 1, ..self.current };
        let changed = changes.records(&state);
        drop(state);
        self.write_values(&changed.values())?;
        let mut run = Writer::new(&self.db, &self.evictor, next.run(next.runs), self.rests);
        for change in changed {
            let written = match change {
                Change::Now(record) => run.put(&record),
                Change::Gone(name) => run.gone(&name),
            };
            written.map_err(|error| self.failed(error))?;
        }
        self.changed += run.finish().map_err(|error| self.failed(error))?;
        self.make_current(next)
    }

    /// Writes the whole state.
    fn save_all(&mut self, records: impl Iterator<Item = Record>) -> Result<(), StoreError> {
        let next = Current { generation: self.current.generation + 1, runs: 0 };
        let mut run = Writer::new(&self.db, &self.evictor, next.run(0), self.rests);
        for record in records {
            run.put(&record).map_err(|error| self.failed(error))?;
        }
        self.whole = run.finish().map_err(|error| self.failed(error))?;
        self.changed = 0;
        self.make_current(next)?;
        self.in_one_tree = false;
        self.drop_others().map_err(|error| self.failed(error))
    }

    fn write_values(&mut self, values: &LargeValues) -> Result<(), StoreError> {
        let started = Instant::now();
        let mut rests = Rests::new(self.rests);
        let mut unsynced = 0;
        values.write(&*self.values, kv::Writer::Checkpoint, |bytes| {
            unsynced += bytes;
            if unsynced >= SYNC_VALUES_EVERY {
                unsynced = 0;
                self.values.sync()?;
                rests.rest();
            }
            Ok(())
        })?;
        self.values.sync()?;
        self.values_time = started.elapsed();
        Ok(())
    }

    /// Estimates the size of all records, and of the values that are in no file yet.
    fn unwritten_bytes(&self, state: &StateMachine) -> u64 {
        let all = state.summary().state_bytes + state.history().bytes();
        let placed = if has_places(state) { self.values.used_bytes() } else { 0 };
        all.saturating_sub(placed).max(self.whole.min(all))
    }

    /// Syncs the new run and its values, and then makes `next` the current checkpoint.
    fn make_current(&mut self, next: Current) -> Result<(), StoreError> {
        self.values.sync()?;
        self.db.sync()?;
        crate::aside::mark_as_used(&self.db.path)?;
        self.db.db.insert(CURRENT, next.encode()).map_err(|error| self.failed(error))?;
        self.current = next;
        self.db.sync()
    }

    fn failed(&self, error: sled::Error) -> StoreError {
        self.db.failed("write", error)
    }
}

impl CheckpointStore for SledCheckpoints {
    fn save(&mut self, state: StateMachine, changes: Option<Changes>) -> Result<(), StoreError> {
        self.limit_cache(self.unwritten_bytes(&state))?;
        self.values.allow_waste_for(state.summary().state_bytes);
        // Moving values forces a full checkpoint, so reserve space for its records first.
        let spare = self.spare_bytes.saturating_sub(self.whole);
        let moves_values = self.values.retire_emptiest(spare);
        let unnamed = self.values.begin_checkpoint();
        let moves_values = moves_values || unnamed.moves_values();
        match changes {
            Some(changes) if !moves_values && self.fits_as_changes(&state, &changes) => {
                self.save_changes(state, changes)?;
            }
            Some(_) | None => {
                self.write_values(&state.checkpoint_values())?;
                self.save_all(state.checkpoint_records())?;
                self.has_places = has_places(&state);
                drop(state);
            }
        }
        self.evictor.release();
        self.bytes = self.db.bytes()?;
        self.values.end_checkpoint(unnamed)
    }

    /// Estimates the size of the whole state or of the changed records, plus one sled segment.
    fn room(&self, state: &StateMachine, changes: Option<&Changes>) -> u64 {
        let all = state.summary();
        let written = match changes {
            Some(changes) if self.fits_as_changes(state, changes) => {
                let usual = all.state_bytes / (all.keys + all.sessions).max(1);
                let records = changes.noted().saturating_mul(usual).min(all.state_bytes);
                records + changes.history_bytes(state)
            }
            Some(_) | None => u64::MAX,
        };
        written.min(self.unwritten_bytes(state)) + SEGMENT_BYTES as u64
    }

    fn bytes(&self) -> u64 {
        self.bytes + self.values.bytes()
    }

    fn values_time(&self) -> Duration {
        self.values_time
    }

    fn offer_room(&mut self, bytes: u64) {
        self.spare_bytes = bytes;
    }

    /// Also frees the pages that sled has cached since the last checkpoint.
    fn tidy(&mut self) -> Result<(), StoreError> {
        self.evictor.release();
        self.values.remove_unused()
    }
}

/// Runs `open`, and turns a panic into an error. sled panics on some kinds of damage, and so does
/// applying an entry that needs a lost value.
fn opening<T>(
    path: &Path,
    open: impl FnOnce() -> Result<T, CheckpointError>,
) -> Result<T, CheckpointError> {
    catching(open).unwrap_or_else(|panic| Err(not_opened(path, NotOpened::of_panic(path, &panic))))
}

fn has_places(state: &StateMachine) -> bool {
    state.history().retention().is_some()
}

impl Current {
    fn run(self, number: u64) -> Run {
        Run { generation: self.generation, number }
    }

    fn counts(self, run: Run) -> bool {
        run.generation == self.generation && run.number <= self.runs
    }

    /// The tree's name in the single-tree layout of an earlier version.
    fn one_tree(self) -> String {
        format!("state-{}", self.generation)
    }

    fn is_one_tree(self, name: &[u8]) -> bool {
        name == self.one_tree().as_bytes()
    }

    fn encode(self) -> Vec<u8> {
        let body = [self.generation.to_le_bytes(), self.runs.to_le_bytes()].concat();
        [xxh3_64(&body).to_le_bytes().as_slice(), &body].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (checksum, body) = bytes.split_first_chunk::<8>()?;
        let (generation, runs) = body.split_first_chunk::<8>()?;
        let generation = u64::from_le_bytes(*generation);
        let runs = u64::from_le_bytes(runs.try_into().ok()?);
        (xxh3_64(body).to_le_bytes() == *checksum).then_some(Self { generation, runs })
    }
}

fn damaged(path: &Path, what: String) -> CheckpointError {
    CheckpointError::Damaged { path: path.display().to_string(), what }
}

fn not_opened(path: &Path, error: NotOpened) -> CheckpointError {
    match error {
        NotOpened::Damaged(what) => damaged(path, what),
        NotOpened::Store(error) => CheckpointError::Store(error),
    }
}
