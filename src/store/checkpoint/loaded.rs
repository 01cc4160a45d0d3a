//! A checkpoint that is read without a change to its files, and opened for writing only afterwards.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_protocol::store::StoreError;
use quorate_state::kv::{CheckpointStore, Flaw, StateMachine, ValueStore};

use super::database::{Current, Database};
use super::{CheckpointError, SledCheckpoints, damaged, full, has_places, opening};
use crate::scratch_copy::{ScratchCopy, WithoutRoom};
use crate::sled_db::{catching, io_error};
use crate::sled_files;
use crate::sled_repair::{Extent, repair};
use crate::values::ValueFiles;
use crate::values::loading::load;

/// The contents of a checkpoint's directory.
pub struct Loaded {
    /// The state, which is empty if there is no checkpoint.
    pub state: StateMachine,
    /// Whether the state is newer than the checkpoint, because the log has replaced damaged values.
    pub is_ahead: bool,
    /// Whether a flipped bit was corrected in the copy of the database, and in a value.
    has_flipped_bit: bool,
    has_corrected_value: bool,
    path: PathBuf,
    values: Arc<ValueFiles>,
    current: Current,
    /// The bytes of the whole state, and of the changes since.
    whole: u64,
    changed: u64,
    /// The database, unless it was a copy. It is closed before its scratch copy is dropped.
    opened: Option<(Database, ScratchCopy)>,
}

impl Loaded {
    /// Reads the records from a [scratch copy](crate::scratch_copy) of the database in `path`, a
    /// folder of a data directory. Only a starting node may open the original.
    pub(crate) fn records(
        path: &Path,
        cache_bytes: u64,
        without_room: WithoutRoom,
    ) -> Result<Self, CheckpointError> {
        let empty = Self::empty(path)?;
        if !exists(path)? {
            return Ok(empty);
        }
        let data_dir = path.parent().unwrap_or(path);
        let link = match without_room {
            WithoutRoom::OpenOriginal => ScratchCopy::link(data_dir, path)?,
            WithoutRoom::Fail => None,
        };
        let is_clean = link.is_some();
        let mut scratch = link.map_or_else(|| ScratchCopy::of(data_dir, path, without_room), Ok)?;
        let has_flipped_bit = !is_clean && repair_in(&scratch.path, Extent::Bits)?;
        let (loaded, mut database) = opening(path, || {
            let mut database = Database::open(&scratch.path, cache_bytes)?;
            Ok((empty.filled_from(&mut database)?, database))
        })?;
        // Otherwise each later start would need a copy too.
        database.takes_runs &= is_clean;
        let original =
            scratch.of_original(path).map_err(|it| io_error("remove", &scratch.path, &it))?;
        let opened = original.map(|scratch| (database, scratch));
        Ok(Self { has_flipped_bit, opened, ..loaded })
    }

    /// Like [`records`](Self::records), for a checkpoint that may be damaged. Returns all that can
    /// still be read, and what is wrong with it.
    pub(crate) fn salvage(
        path: &Path,
        cache_bytes: u64,
    ) -> Result<(StateMachine, Vec<Flaw>), CheckpointError> {
        if !exists(path)? {
            return Ok(Default::default());
        }
        let values: Arc<dyn ValueStore> = Arc::new(ValueFiles::open(path)?);
        let scratch = ScratchCopy::of(path.parent().unwrap_or(path), path, WithoutRoom::Fail)?;
        repair_in(&scratch.path, Extent::All)?;
        let (state, mut flaws) = opening(path, || {
            let mut database = Database::open(&scratch.path, cache_bytes)?;
            // This needs less memory than salvaging.
            if let Ok(Ok(state)) = catching(|| database.load(Arc::clone(&values))) {
                return Ok((state.unwrap_or_default(), Vec::new()));
            }
            database.salvage()?.finish(&values).map_err(|error| damaged(path, error.to_string()))
        })?;
        flaws.extend(correct_values(&state));
        Ok((state, flaws))
    }

    /// The parts of the data directory that have a flipped bit, which [`open`](Self::open) corrects.
    #[must_use]
    pub fn flipped_bits(&self) -> Vec<&'static str> {
        let parts =
            [("state/db", self.has_flipped_bit), ("state/values", self.has_corrected_value)];
        parts.into_iter().filter_map(|(part, is_flipped)| is_flipped.then_some(part)).collect()
    }

    pub(super) fn empty(path: &Path) -> Result<Self, StoreError> {
        Ok(Self {
            state: StateMachine::default(),
            is_ahead: false,
            has_flipped_bit: false,
            has_corrected_value: false,
            path: path.to_owned(),
            values: Arc::new(ValueFiles::open(path)?),
            current: Current::default(),
            whole: 0,
            changed: 0,
            opened: None,
        })
    }

    pub(super) fn filled_from(self, database: &mut Database) -> Result<Self, CheckpointError> {
        let state = database.load(Arc::clone(&self.values) as _)?.unwrap_or_default();
        let Database { current, whole, changed, .. } = *database;
        Ok(Self { state, current, whole, changed, ..self })
    }

    /// Reads the keys' current values into memory. If one can be neither read nor corrected,
    /// `replay` applies the committed entries after the checkpoint. They may overwrite its key, so that
    /// only the history lacks the value.
    pub(crate) fn with_values(
        mut self,
        threads: usize,
        replay: impl FnOnce(&mut StateMachine),
    ) -> Result<Self, CheckpointError> {
        let state = &mut self.state;
        let error = loop {
            match load(state.current_values(), threads) {
                Ok(()) => return Ok(self),
                Err(_) if state.current_values().correct() => self.has_corrected_value = true,
                Err(error) => break error,
            }
        };
        let before = state.applied();
        let has_advanced = catching(|| replay(state)).is_ok() && state.applied() > before;
        if has_advanced && load(state.current_values(), threads).is_ok() {
            state.history().review_losses();
            return Ok(Self { is_ahead: true, ..self });
        }
        Err(match error {
            StoreError::Io { .. } => error.into(),
            StoreError::Damaged { .. } | StoreError::Foreign { .. } => {
                damaged(&self.path, error.to_string())
            }
        })
    }

    /// Opens or creates the directory for writing, and removes what the state does not use.
    ///
    /// # Errors
    /// If the disk fails, or now returns other data.
    pub fn open(
        mut self,
        cache_bytes: u64,
    ) -> Result<(SledCheckpoints, StateMachine), CheckpointError> {
        let path = self.path.clone();
        if self.has_flipped_bit {
            log::warn!(
                "checkpoint: a flipped bit in {} was corrected: check the disk",
                path.display()
            );
        }
        if self.has_flipped_bit && self.opened.is_none() {
            repair_in(&path, Extent::Bits)?;
        }
        opening(&path, || {
            let database = match self.opened.take() {
                Some((mut database, scratch)) => {
                    scratch.keep();
                    let adopted = sled_files::adopt(&path, &database.db.conf);
                    adopted.map_err(|error| io_error("write", &path, &error))?;
                    database.db.path.clone_from(&path);
                    database
                }
                None => Database { takes_runs: false, ..Database::open(&path, cache_bytes)? },
            };
            if database.current != self.current {
                let error = io::Error::other("it has changed since it was checked");
                return Err(io_error("open", &path, &error).into());
            }
            self.resume(database, cache_bytes)
        })
    }

    pub(super) fn resume(
        self,
        database: Database,
        cache_bytes: u64,
    ) -> Result<(SledCheckpoints, StateMachine), CheckpointError> {
        let Self { mut state, is_ahead, has_corrected_value, whole, changed, values, path, .. } =
            self;
        let takes_runs = database.takes_runs && !state.history().was_doubted();
        let database = Database { whole, changed, takes_runs, ..database };
        let mut store = SledCheckpoints::new(database, values, cache_bytes);
        full::remove_leftover(&path)?;
        if store.database.current.generation > 0 {
            store.bytes = store.database.db.bytes()?;
            store.has_places = has_places(&state);
            store.values.allow_waste_for(state.summary().state_bytes);
            crate::damaged_checkpoints::mark_as_used(&path)?;
        }
        if is_ahead {
            log::warn!(
                "checkpoint: damaged values were replaced by replaying the log up to {}",
                state.position()
            );
        }
        if is_ahead || has_corrected_value {
            drop(state.take_changes());
            store.save(state.point_in_time(), None).map_err(|error| store.store_error(error))?;
        } else {
            store.values.end_checkpoint(store.values.begin_checkpoint())?;
        }
        Ok((store, state))
    }
}

/// Reads the keys' current values, and corrects each that has one flipped bit. The others stay lost.
fn correct_values(state: &StateMachine) -> Vec<Flaw> {
    let damaged = state.unreadable_keys();
    _ = state.current_values().correct();
    let lost = BTreeSet::from_iter(state.unreadable_keys());
    damaged.into_iter().filter(|key| !lost.contains(key)).map(Flaw::Corrected).collect()
}

/// Repairs the database in a folder. Returns whether that has changed it.
fn repair_in(folder: &Path, extent: Extent) -> Result<bool, StoreError> {
    let db = folder.join("db");
    repair(&db, extent).map_err(|error| io_error("write", &db, &error))
}

/// A link to nowhere is a volume that is not mounted, and not a new directory.
fn exists(path: &Path) -> Result<bool, StoreError> {
    match path.metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => Ok(false),
        found => found.map(|_| true).map_err(|error| io_error("read", path, &error)),
    }
}
