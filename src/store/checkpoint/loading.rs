//! Loads the records of a state: the run with the whole state, merged with the later runs of changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_state::kv::{Builder, RecordError, Salvager, StateMachine, ValueStore};

use super::database::Database;
use super::pieces::{Part, Reader, Run, Unreadable};
use super::{CheckpointError, damaged, not_opened};
use crate::sled_db::{NotOpened, catching};

impl Database {
    /// Loads the state; `None` if no checkpoint was ever written.
    pub(super) fn load(
        &mut self,
        values: Arc<dyn ValueStore>,
    ) -> Result<Option<StateMachine>, CheckpointError> {
        if self.current.generation == 0 {
            return Ok(None);
        }
        let mut builder = Builder::of_checkpoint(values);
        let mut progress = Progress::new();
        self.read(|name, value| {
            progress.one_more(builder.records());
            builder.add(name, value)
        })?;
        self.evictor.release().map_err(|error| self.unreadable(Unreadable::Sled(error)))?;
        builder.finish().map(Some).map_err(|error| damaged(&self.db.path, error.to_string()))
    }

    /// Calls `each` with the name and the value of each record, in the order of their names.
    pub(super) fn read(
        &mut self,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<(), RecordError>,
    ) -> Result<(), CheckpointError> {
        let mut changes = BTreeMap::new();
        let mut changed_bytes = 0;
        let mut readers = self.readers()?.into_iter();
        let mut whole = readers.next().ok_or_else(|| self.unreadable("no state".into()))?;
        for mut reader in readers {
            while let Some((name, value)) = reader.record().map_err(|it| self.unreadable(it))? {
                changes.insert(name.to_vec(), value.map(<[u8]>::to_vec));
            }
            changed_bytes += reader.bytes();
        }
        let mut add = |name: &[u8], value: Option<&[u8]>| {
            let Some(value) = value else { return Ok(()) };
            each(name, value).map_err(|error| damaged(&self.db.path, error.to_string()))
        };
        let mut changes = changes.into_iter().peekable();
        while let Some((name, value)) = whole.record().map_err(|it| self.unreadable(it))? {
            let mut is_overridden = false;
            while let Some((changed, value)) = changes.next_if(|(changed, _)| **changed <= *name) {
                is_overridden = changed == name;
                add(&changed, value.as_deref())?;
            }
            add(name, value.filter(|_| !is_overridden))?;
        }
        changes.try_for_each(|(name, value)| add(&name, value.as_deref()))?;
        self.whole = whole.bytes();
        self.changed = changed_bytes;
        Ok(())
    }

    /// Collects what can be read of the whole state, and the runs of changes before the first damaged
    /// one. Such a run has no order, so nothing would show which of its keys are missing.
    pub(super) fn salvage(&mut self) -> Result<Salvager, CheckpointError> {
        self.forget_damaged_runs()?;
        let mut found = Salvager::default();
        for mut reader in self.readers()? {
            let mut last = Vec::new();
            let mut is_after_gap = false;
            loop {
                match reader.record() {
                    Ok(Some((name, value))) => {
                        if std::mem::take(&mut is_after_gap) {
                            found.skip(&last, Some(name));
                        }
                        found.set(name, value);
                        name.clone_into(&mut last);
                    }
                    Ok(None) => break,
                    Err(_) => {
                        is_after_gap = true;
                        if !reader.skip_damage() {
                            found.skip(&last, None);
                            break;
                        }
                    }
                }
            }
        }
        Ok(found)
    }

    /// A reader for each current run, starting with the whole state.
    fn readers(&self) -> Result<Vec<Reader>, CheckpointError> {
        let open = |name: &[u8]| {
            let opened = self.db.db.open_tree(name);
            opened.map_err(|error| self.unreadable(Unreadable::Sled(error)))
        };
        let runs = (0..=self.current.runs).map(|number| self.current.run(number));
        let mut parts = BTreeMap::<u64, BTreeMap<u32, sled::Tree>>::new();
        for name in self.db.db.tree_names() {
            if let Some(part) = Part::of_tree(&name).filter(|part| self.current.counts(part.run)) {
                parts.entry(part.run.number).or_default().insert(part.number, open(&name)?);
            }
        }
        let mut parts_of = |run: Run| parts.remove(&run.number).unwrap_or_default();
        let reader =
            |run| Reader::new(run, parts_of(run).into_values().collect(), self.evictor.clone());
        Ok(runs.map(reader).collect())
    }

    fn unreadable(&self, error: Unreadable) -> CheckpointError {
        let path = &self.db.path;
        match error {
            Unreadable::Sled(error) => not_opened(path, NotOpened::of(path, error)),
            Unreadable::Damaged(what) => damaged(path, what),
        }
    }

    /// Goes back to the last checkpoint whose runs of changes can all be read. Writes nothing.
    fn forget_damaged_runs(&mut self) -> Result<(), CheckpointError> {
        let read = |mut run: Reader| {
            while run.record()?.is_some() {}
            Ok::<(), Unreadable>(())
        };
        let changes = self.readers()?.into_iter().skip(1);
        self.current.runs =
            changes.map_while(|run| catching(|| read(run)).ok()?.ok()).count() as u64;
        Ok(())
    }
}

/// Logs progress once a second while a large state is loaded.
struct Progress {
    done: u64,
    said: Instant,
}

impl Progress {
    fn new() -> Self {
        Self { done: 0, said: Instant::now() }
    }

    fn one_more(&mut self, all: Option<u64>) {
        self.done += 1;
        if self.done.is_multiple_of(1_024) && self.said.elapsed() >= Duration::from_secs(1) {
            self.said = Instant::now();
            let all = all.unwrap_or(self.done);
            let percent = self.done * 100 / all.max(1);
            log::info!("checkpoint: loaded {} of {all} records ({percent} %)", self.done);
        }
    }
}
