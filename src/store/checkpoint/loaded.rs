//! A checkpoint that is read without a change to its files, and opened for writing only afterwards.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_protocol::store::StoreError;
use quorate_state::kv::{CheckpointStore, StateMachine};

use super::pieces::Unreadable;
use super::{CheckpointError, Current, SledCheckpoints, damaged, has_places, opening};
use crate::sled_db::{catching, io_error};
use crate::trial::{Trial, WithoutRoom};
use crate::values::ValueFiles;
use crate::values::loading::load;

/// The contents of a checkpoint's directory.
pub struct Loaded {
    /// The state, which is empty if there is no checkpoint.
    pub state: StateMachine,
    /// Whether the state is newer than the checkpoint, because the log has replaced damaged values.
    pub is_ahead: bool,
    path: PathBuf,
    values: Arc<ValueFiles>,
    current: Current,
    /// The bytes of the whole state, and of the changes since.
    whole: u64,
    changed: u64,
}

/// Which runs of changes are loaded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Runs {
    All,
    /// Those before the first damaged one, which gives an earlier checkpoint.
    Readable,
}

impl Loaded {
    /// Reads the records from a copy of the database in `path`, a folder of a data directory.
    pub(crate) fn records(
        path: &Path,
        cache_bytes: u64,
        runs: Runs,
        without_room: WithoutRoom,
    ) -> Result<Self, CheckpointError> {
        let empty = Self::empty(path)?;
        match path.metadata() {
            // A link to nowhere is a volume that is not mounted, and not a new directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => {
                return Ok(empty);
            }
            found => found.map_err(|error| io_error("read", path, &error))?,
        };
        let trial = Trial::of(path.parent().unwrap_or(path), path, without_room)?;
        opening(path, || {
            let mut store = SledCheckpoints::open_db(&trial.path, cache_bytes, empty.values())?;
            if runs == Runs::Readable {
                store.forget_damaged_runs()?;
            }
            empty.filled_from(&mut store)
        })
    }

    pub(super) fn empty(path: &Path) -> Result<Self, StoreError> {
        Ok(Self {
            state: StateMachine::default(),
            is_ahead: false,
            path: path.to_owned(),
            values: Arc::new(ValueFiles::open(path)?),
            current: Current::default(),
            whole: 0,
            changed: 0,
        })
    }

    pub(super) fn filled_from(self, store: &mut SledCheckpoints) -> Result<Self, CheckpointError> {
        let state = store.load()?.unwrap_or_default();
        let SledCheckpoints { current, whole, changed, .. } = *store;
        Ok(Self { state, current, whole, changed, ..self })
    }

    pub(super) fn values(&self) -> Arc<ValueFiles> {
        Arc::clone(&self.values)
    }

    /// Reads the keys' current values into memory. If one cannot be read, `replay` applies the
    /// committed entries after the checkpoint. They may overwrite its key, so that only the history
    /// lacks the value.
    pub(crate) fn with_values(
        mut self,
        threads: usize,
        replay: impl FnOnce(&mut StateMachine),
    ) -> Result<Self, CheckpointError> {
        let state = &mut self.state;
        let Err(error) = load(state.current_values(), threads) else { return Ok(self) };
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
        self,
        cache_bytes: u64,
    ) -> Result<(SledCheckpoints, StateMachine), CheckpointError> {
        let path = self.path.clone();
        opening(&path, || {
            let store = SledCheckpoints::open_db(&path, cache_bytes, self.values())?;
            if store.current != self.current {
                let error = io::Error::other("it has changed since it was checked");
                return Err(io_error("open", &path, &error).into());
            }
            self.resume(store)
        })
    }

    pub(super) fn resume(
        self,
        mut store: SledCheckpoints,
    ) -> Result<(SledCheckpoints, StateMachine), CheckpointError> {
        let Self { mut state, is_ahead, whole, changed, .. } = self;
        if store.current.generation > 0 {
            store.whole = whole;
            store.changed = changed;
            store.bytes = store.db.bytes()?;
            store.has_places = has_places(&state);
            store.values.allow_waste_for(state.summary().state_bytes);
            crate::aside::mark_as_used(&store.db.path)?;
        }
        store.drop_others().map_err(|error| store.unreadable(Unreadable::Sled(error)))?;
        if is_ahead {
            log::warn!(
                "checkpoint: damaged values were replaced by replaying the log up to {}",
                state.position()
            );
            drop(state.take_changes());
            store.save(state.point_in_time(), None)?;
        } else {
            store.values.end_checkpoint(store.values.begin_checkpoint())?;
        }
        Ok((store, state))
    }
}
