//! One sled database with one generation: the whole state, and the runs of changes after it.

use std::path::Path;
use std::sync::atomic::Ordering;

use quorate_protocol::store::StoreError;
use xxhash_rust::xxh3::xxh3_64;

use super::eviction::Evictor;
use super::pieces::{Part, Run, Writer};
use super::{CheckpointError, damaged, not_opened};
use crate::sled_db::{Db, NotOpened, Space};

const CURRENT: &[u8] = b"current";

/// An open database.
pub(super) struct Database {
    pub(super) evictor: Evictor,
    pub(super) db: Db,
    pub(super) current: Current,
    /// Whether another run may be added. Otherwise the next checkpoint replaces the database.
    pub(super) takes_runs: bool,
    /// The bytes of the whole state, and of the changes since.
    pub(super) whole: u64,
    pub(super) changed: u64,
}

/// Identifies the current checkpoint.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Current {
    /// The generation, which is part of each tree's name; 0 if there is no checkpoint yet.
    pub(super) generation: u64,
    /// How many runs of changes follow the whole state.
    pub(super) runs: u64,
}

impl Database {
    /// Opens or creates a database, and adds nothing to it.
    pub(super) fn open(path: &Path, cache_bytes: u64) -> Result<Self, CheckpointError> {
        let opened = |error| not_opened(path, NotOpened::of(path, error));
        let db = Db::open(path, cache_bytes, Space::Kept).map_err(|it| not_opened(path, it))?;
        let current = db.db.get(CURRENT).map_err(opened)?;
        let current = current.as_deref().map_or(Some(Current::default()), Current::decode);
        let current =
            current.ok_or_else(|| damaged(path, "its main record is unreadable".to_owned()))?;
        let names = db.db.tree_names();
        // An interrupted checkpoint leaves trees that the next run would need.
        let is_leftover = |name: &sled::IVec| {
            name.starts_with(b"state-")
                && !Part::of_tree(name).is_some_and(|it| current.counts(it.run))
        };
        let takes_runs = current.generation > 0 && !names.iter().any(is_leftover);
        let evictor = Evictor::open(&db.db).map_err(opened)?;
        Ok(Self { evictor, db, current, takes_runs, whole: 0, changed: 0 })
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.db.shared.is_damaged.load(Ordering::Acquire)
    }

    pub(super) fn note_damage(&self) {
        self.db.shared.is_damaged.store(true, Ordering::Release);
    }

    /// Writes the last run of `next`, and then makes `next` the current checkpoint. Each step is
    /// durable before the next one. If `rests` is set, the writer pauses half of the time.
    pub(super) fn add_run(
        &mut self,
        next: Current,
        rests: bool,
        write: impl FnOnce(&mut Writer<'_>) -> Result<(), sled::Error>,
    ) -> Result<(), sled::Error> {
        let mut run = Writer::new(&self.db, &self.evictor, next.run(next.runs), rests);
        write(&mut run)?;
        *if next.runs == 0 { &mut self.whole } else { &mut self.changed } += run.finish()?;
        self.db.make_durable()?;
        self.db.db.insert(CURRENT, next.encode())?;
        self.db.make_durable()?;
        self.current = next;
        Ok(())
    }

    /// Starts evicting from sled's cache.
    pub(super) fn limit_cache(&mut self) -> Result<(), sled::Error> {
        self.evictor.enable(&self.db.db)
    }

    pub(super) fn failed(&self, error: sled::Error) -> StoreError {
        self.db.failed("write", error)
    }
}

impl Current {
    pub(super) fn run(self, number: u64) -> Run {
        Run { generation: self.generation, number }
    }

    pub(super) fn counts(self, run: Run) -> bool {
        run.generation == self.generation && run.number <= self.runs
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
