//! Reads all files of a data directory for the [`file_consistency`] check, and changes none.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::applied_watermark::Applied;
use quorate_core::file_consistency::{self, Evidence, StartupCheck};
use quorate_core::wal::{Keep, Options, Salvaged};
use quorate_protocol::store::StoreError;
use quorate_state::kv::{Replay, StateMachine};

use crate::checkpoint::{CheckpointError, Loaded};
use crate::data_dir::DataDir;
use crate::disk::Disk;
use crate::log_engines::{self, Unopened};
use crate::scratch_copy::WithoutRoom;
use crate::{applied_watermark, damaged_checkpoints};

/// Reads a locked data directory.
pub struct StartupExaminer<'a> {
    /// The directory.
    pub data: &'a DataDir,
    /// The files of its log.
    pub disk: Arc<Disk>,
    /// The log's settings.
    pub options: Options,
    /// How many bytes of the newest entries stay in memory.
    pub keep_bytes: usize,
    /// The size of sled's cache.
    pub cache_bytes: u64,
    /// How many threads may read the values.
    pub threads: usize,
    /// What happens if sled's files cannot be copied.
    pub without_room: WithoutRoom,
}

/// What a data directory holds.
pub struct Examined {
    /// What follows from the other fields.
    pub startup_check: StartupCheck,
    /// The log, unless it is missing or unreadable.
    pub log: Option<Unopened>,
    /// The checkpoint, or what is wrong with it.
    pub checkpoint: Result<Loaded, String>,
    /// The record in the file `applied`.
    pub applied: Option<Applied>,
}

impl<'a> StartupExaminer<'a> {
    /// For a command that only reads the directory.
    #[must_use]
    pub fn offline(data: &'a DataDir) -> Self {
        Self {
            data,
            disk: Arc::new(Disk::read_only(data.path())),
            // The sizes matter only for writing.
            options: Options {
                segment_bytes: u64::MAX,
                preallocate_bytes: 0,
                identity: data.log_owner(),
            },
            keep_bytes: 0,
            cache_bytes: 64 << 20,
            threads: 1,
            without_room: WithoutRoom::Fail,
        }
    }

    /// Reads and judges the directory.
    ///
    /// # Errors
    /// An I/O error, which does not show that the data is damaged.
    pub fn examine(&self) -> Result<Examined, StoreError> {
        self.examine_with(&self.data.path().join("state"))
    }

    /// The newest checkpoint that was set aside, and with which the node could start.
    #[must_use]
    pub fn usable_aside(&self) -> Option<PathBuf> {
        let is_usable = |path: &PathBuf| {
            self.examine_with(path).is_ok_and(|it| it.startup_check == StartupCheck::Start)
        };
        damaged_checkpoints::found(&self.data.path().join("state")).into_iter().find(is_usable)
    }

    /// Reads only the log; `None` if it has no files.
    ///
    /// # Errors
    /// If it is damaged or another node's, or the disk fails.
    pub fn log(&self, keep: Keep) -> Result<Option<Unopened>, StoreError> {
        log_engines::read(&self.disk, &self.options, keep, self.without_room)
    }

    fn examine_with(&self, state: &Path) -> Result<Examined, StoreError> {
        let applied = applied_watermark::read(self.data.path(), self.data.incarnation())?;
        let checkpoint = match self.checkpoint(state, applied) {
            Ok(loaded) => Ok(loaded),
            Err(CheckpointError::Damaged { what, .. }) => Err(what),
            Err(CheckpointError::Store(error)) => return Err(error),
        };
        let describe =
            |loaded: &Loaded| file_consistency::Checkpoint::of(&loaded.state, self.data.node());
        let described = checkpoint.as_ref().map(describe).map_err(String::as_str);
        let after = described.unwrap_or_default().position.index;
        let log = match self.log(Keep { after, bytes: self.keep_bytes }) {
            Err(error @ StoreError::Io { .. }) => return Err(error),
            log => log,
        };
        let startup_check = file_consistency::judge(&Evidence {
            is_initialized: self.data.initialized(),
            has_joined: self.data.joined(),
            log: log.as_ref().map(|log| log.as_ref().map(Unopened::found)),
            checkpoint: described,
            applied,
        });
        Ok(Examined { startup_check, log: log.ok().flatten(), checkpoint, applied })
    }

    fn checkpoint(&self, path: &Path, applied: Option<Applied>) -> Result<Loaded, CheckpointError> {
        let loaded = Loaded::records(path, self.cache_bytes, self.without_room)?;
        loaded.with_values(self.threads, |state| {
            _ = applied.map(|applied| self.replay(state, applied));
        })
    }

    /// Applies the entries that the node had applied before it stopped, if its log has them.
    fn replay(&self, state: &mut StateMachine, applied: Applied) {
        let Ok(Some(log)) = self.log(Keep::after(state.applied())) else { return };
        if log.found().term_at(applied.entry.index) != Some(applied.entry.term) {
            return;
        }
        let entries: Salvaged = log.found().entries.iter().cloned().collect();
        let mut replay = Replay::default();
        for entry in
            entries.after(state.position()).take_while(|it| it.index <= applied.entry.index)
        {
            replay.apply(state, entry);
        }
    }
}
