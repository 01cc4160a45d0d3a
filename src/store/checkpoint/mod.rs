//! Checkpoints: the durable copy of the state, stored in sled. Raft decides when one is due, in
//! `src/raft/log/checkpoints.rs`.
//!
//! A *run* is a sequence of records ([`quorate_state::kv::Record`]), stored in pieces in its own
//! sled trees (`pieces.rs`). A database holds one *generation*: a run with the whole state, followed
//! by one run of changes for each later checkpoint. The default tree names the generation and its
//! number of runs. It is written last, so a crash at any point leaves the previous checkpoint intact.
//!
//! ```text
//!   default tree   "current" → generation 7, with 2 runs of changes
//!   state-7.0.*    the whole state, when the generation began
//!   state-7.1.*    what changed until the next checkpoint
//!   state-7.2.*    ...
//! ```
//!
//! A full checkpoint replaces the database (`full.rs`). That happens if the database is damaged, if
//! there are too many runs, or if the changes would reach three quarters of the state's size. Their
//! size is estimated from the mean record size. The data on disk is therefore at most about twice the
//! size of the state, or three times if the changing records are unusually large. One more copy exists
//! while a fresh database is written. On a disk that is low on space, every checkpoint is a full one
//! if that fits.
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
//! A node reads its checkpoint as [`Loaded`], which changes no file, and opens it after the startup
//! check.

mod database;
mod eviction;
mod full;
mod loaded;
mod loading;
mod pieces;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::store::StoreError;
use quorate_state::kv::{
    self, Change, Changes, CheckpointStore, LargeValues, NotSaved, Record, StateMachine, ValueStore,
};
use quorate_sync::Published;

use self::database::{Current, Database};
pub use self::loaded::Loaded;
use self::pieces::{Rests, Writer};
use super::sled_db::{NotOpened, SEGMENT_BYTES, catching, io_error};
use super::sled_scrub::{CurrentFile, SledScrub};
use super::values::ValueFiles;

/// Smaller states count as this size when the limit on changes is calculated.
const LEAST_CHANGES: u64 = 1 << 20;
/// The most runs of changes. Each adds at least one tree, and sled's list of trees must stay small.
const MOST_RUNS: u64 = 256;

/// How many bytes of values are written between two syncs.
const SYNC_VALUES_EVERY: usize = 4 << 20;

/// The checkpoints in one sled directory.
pub struct SledCheckpoints {
    database: Database,
    file: CurrentFile,
    values: Arc<ValueFiles>,
    values_time: Duration,
    /// Whether the records refer to large values by their place in a file.
    has_places: bool,
    /// The free disk space that the next checkpoint may use to move values.
    spare_bytes: u64,
    cache_bytes: u64,
    bytes: u64,
    rests: bool,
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
            let mut database = Database::open(path, cache_bytes)?;
            let loaded = empty.filled_from(&mut database)?.with_values(1, |_| ())?;
            let (store, state) = loaded.resume(database, cache_bytes)?;
            let state = (store.database.current.generation > 0).then_some(state);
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
        SledScrub::new(&self.database.db.path, self.file())
    }

    pub(crate) fn file(&self) -> CurrentFile {
        Arc::clone(&self.file)
    }

    /// Writes a checkpoint from all records of a state of about `state_bytes`, and closes it.
    ///
    /// # Errors
    /// If the disk fails, or the records do not match their header.
    pub fn fill(
        mut self,
        records: impl Iterator<Item = Record>,
        state_bytes: u64,
    ) -> Result<(), StoreError> {
        let fresh = self.write_fresh(records, state_bytes)?;
        self.replace_with(fresh).map_err(|error| self.store_error(error))
    }

    fn new(database: Database, values: Arc<ValueFiles>, cache_bytes: u64) -> Self {
        Self {
            file: Arc::new(Published::new(Some(Arc::clone(&database.db.shared)))),
            database,
            values,
            values_time: Duration::ZERO,
            has_places: false,
            spare_bytes: u64::MAX,
            cache_bytes,
            bytes: 0,
            rests: false,
        }
    }

    /// For a caller that cannot rebuild a damaged state.
    fn store_error(&self, error: NotSaved) -> StoreError {
        match error {
            NotSaved::Disk(error) => error,
            NotSaved::Memory(cause) => {
                io_error("write", &self.database.db.path, &io::Error::other(cause))
            }
        }
    }

    /// Whether the next checkpoint should store only these changes. If most of the state has
    /// changed, a full checkpoint costs no more and frees all earlier runs.
    fn fits_as_changes(&self, state: &StateMachine, changes: &Changes) -> bool {
        let Database { whole, changed, current, takes_runs, .. } = self.database;
        let usual = whole / state.record_count().max(1);
        let new =
            changes.noted().saturating_mul(usual).saturating_add(changes.history_bytes(state));
        let is_sound = !self.is_damaged() && !self.values.damage().needs_checkpoint;
        let has_room =
            takes_runs && current.runs < MOST_RUNS && self.has_places == has_places(state);
        is_sound && has_room && changed.saturating_add(new) < whole.max(LEAST_CHANGES) / 4 * 3
    }

    /// Writes what changed as one more run.
    fn save_changes(&mut self, state: StateMachine, changes: Changes) -> Result<(), NotSaved> {
        let is_large = self.unwritten_bytes(&state) > self.cache_bytes;
        let changed = changes.records(&state);
        state.verify_totals()?;
        drop(state);
        self.write_values(&changed.values())?;
        changed.verify()?;
        let database = &mut self.database;
        let next = Current { runs: database.current.runs + 1, ..database.current };
        let write = |run: &mut Writer<'_>| {
            changed.into_iter().try_for_each(|change| match change {
                Change::Now(record) => run.put(&record),
                Change::Gone(name) => run.gone(&name),
            })
        };
        let added = catching(|| {
            if is_large {
                database.limit_cache()?;
            }
            database.add_run(next, self.rests, write)?;
            database.evictor.release()
        });
        // sled reads a few pages meanwhile, and may find damage before the scrub does.
        let path = &database.db.path;
        let error = match added {
            Ok(Ok(())) => return Ok(database.db.complete_segment()?),
            Ok(Err(error)) => NotOpened::of(path, error),
            Err(panic) => NotOpened::of_panic(path, &panic),
        };
        Err(NotSaved::Disk(match error {
            NotOpened::Store(StoreError::Io { path, error, full, .. }) => {
                StoreError::Io { action: "write", path, error, full }
            }
            NotOpened::Store(error) => error,
            NotOpened::Damaged(what) => {
                database.note_damage();
                io_error("write", path, &io::Error::other(what))
            }
        }))
    }

    /// Writes the whole state.
    fn save_all(&mut self, state: StateMachine) -> Result<(), NotSaved> {
        self.write_values(&state.checkpoint_values())?;
        let fresh = self.write_fresh(state.checkpoint_records(), self.unwritten_bytes(&state))?;
        state.verify_for_checkpoint()?;
        self.has_places = has_places(&state);
        drop(state);
        self.values.sync()?;
        self.replace_with(fresh)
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
        all.saturating_sub(placed).max(self.database.whole.min(all))
    }

    /// Like [`unwritten_bytes`](Self::unwritten_bytes), in linear time. That one is too low after
    /// appends, while the files still hold the values' earlier versions.
    fn room_for_all(&self, state: &StateMachine) -> u64 {
        self.unwritten_bytes(state).max(state.checkpoint_values().unwritten_bytes())
    }
}

impl CheckpointStore for SledCheckpoints {
    fn save(&mut self, state: StateMachine, changes: Option<Changes>) -> Result<(), NotSaved> {
        self.values.allow_waste_for(state.summary().state_bytes);
        // Moving values forces a full checkpoint, so reserve space for its records first.
        let spare = self.spare_bytes.saturating_sub(self.database.whole);
        let moves_values = self.values.retire_emptiest(spare);
        let unnamed = self.values.begin_checkpoint();
        let moves_values = moves_values || unnamed.moves_values();
        // Only a full checkpoint frees the records of deleted keys.
        let shrinks = self.values.is_disk_low() && self.room_for_all(&state) <= self.spare_bytes;
        let is_full = moves_values || shrinks;
        let saved = match changes.filter(|it| !is_full && self.fits_as_changes(&state, it)) {
            Some(changes) => self.save_changes(state, changes),
            None => self.save_all(state),
        };
        // After a failure, the next changes would lack those of this checkpoint.
        self.database.takes_runs = saved.is_ok();
        saved?;
        self.bytes = self.database.db.bytes()?;
        Ok(self.values.end_checkpoint(unnamed)?)
    }

    fn load(&mut self) -> Result<StateMachine, String> {
        let path = self.database.db.path.clone();
        let loaded = opening(&path, || self.database.load(self.values()));
        if matches!(loaded, Err(CheckpointError::Damaged { .. })) {
            self.database.note_damage();
        }
        loaded.map(Option::unwrap_or_default).map_err(|error| error.to_string())
    }

    fn is_damaged(&self) -> bool {
        self.database.is_damaged()
    }

    /// Estimates the size of the whole state or of the changed records, plus one sled segment.
    fn room(&self, state: &StateMachine, changes: Option<&Changes>) -> u64 {
        let all = state.summary();
        let Some(changes) = changes.filter(|changes| self.fits_as_changes(state, changes)) else {
            return self.room_for_all(state) + SEGMENT_BYTES as u64;
        };
        let usual = all.state_bytes / (all.keys + all.sessions).max(1);
        let records = changes.noted().saturating_mul(usual).min(all.state_bytes);
        let values = changes.unwritten_value_bytes(state);
        let written = records + changes.history_bytes(state) + values;
        written.min(self.unwritten_bytes(state).max(values)) + SEGMENT_BYTES as u64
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

    fn tidy(&mut self) -> Result<(), StoreError> {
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

fn damaged(path: &Path, what: String) -> CheckpointError {
    CheckpointError::Damaged { path: path.display().to_string(), what }
}

fn not_opened(path: &Path, error: NotOpened) -> CheckpointError {
    match error {
        NotOpened::Damaged(what) => damaged(path, what),
        NotOpened::Store(error) => CheckpointError::Store(error),
    }
}
