//! The state machine of a run, with all that a node does to it besides applying entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::Entry;
use quorate_protocol::wire::client::OpResult;
use quorate_state::kv::{
    Builder, Change, Executed, MemoryFiles, Record, RecordError, Repack, Spill, StateMachine,
    Writer,
};

use super::Checked;
use crate::chance::Chance;

/// Old values move to files soon, so that reads need those.
const RECENT_VALUES_BYTES: usize = 5_000;

pub(super) struct Node {
    pub(super) state: StateMachine,
    /// A replica that only applies the entries. The oracle has no hashes, so this one gives them.
    plain: StateMachine,
    files: Arc<MemoryFiles>,
    spill: Spill,
    repack: Repack,
    /// The records of the last checkpoint; `None` if the next one must have all records.
    checkpoint: Option<BTreeMap<Bytes, Bytes>>,
}

impl Default for Node {
    fn default() -> Self {
        let files = Arc::<MemoryFiles>::default();
        Self {
            state: StateMachine::new(),
            plain: StateMachine::new(),
            spill: Spill::new(files.clone(), RECENT_VALUES_BYTES),
            files,
            repack: Repack::default(),
            checkpoint: None,
        }
    }
}

impl Node {
    pub(super) fn apply(&mut self, entry: &Entry) -> Result<OpResult, String> {
        let mut result = None;
        let entries = std::slice::from_ref(entry);
        let keep = |_: &Entry, done: Executed| result = done.result;
        let written = self.state.apply_all(entries, &mut self.spill, u64::MAX, keep);
        written.map_err(|error| error.to_string())?;
        let of_plain = self.plain.apply(entry);
        self.plain.trim_history();
        if result != of_plain {
            return Err(super::difference("one replica's result", &result, &of_plain));
        }
        self.compare_replicas()?;
        Ok(result.expect("a command has a result"))
    }

    fn compare_replicas(&self) -> Checked {
        let essence = |it: &StateMachine| (it.hash(), it.history().fingerprint(), it.store());
        if essence(&self.state) == essence(&self.plain) {
            return Ok(());
        }
        Err("the replicas have different states or histories".to_owned())
    }

    pub(super) fn repack_some(&mut self) {
        (0..7).for_each(|_| self.repack.step(&mut self.state));
        if self.repack.is_done() {
            self.repack = Repack::default();
        }
    }

    pub(super) fn save_checkpoint(&mut self) -> Checked {
        let changes = self.state.take_changes();
        let changed = self.checkpoint.is_some().then(|| changes.records(&self.state));
        let values =
            changed.as_ref().map_or_else(|| self.state.checkpoint_values(), |it| it.values());
        values.write(&*self.files, Writer::Checkpoint, |_| Ok(())).map_err(|it| it.to_string())?;
        self.state.verify_for_checkpoint()?;
        let records = self.checkpoint.get_or_insert_default();
        let Some(changed) = changed else {
            records.extend(self.state.checkpoint_records().map(|it| (it.name, it.value)));
            return Ok(());
        };
        for change in changed {
            match change {
                Change::Now(Record { name, value }) => records.insert(name, value),
                Change::Gone(name) => records.remove(&name),
            };
        }
        Ok(())
    }

    /// Replaces the state with one from its checkpoint or from a snapshot.
    pub(super) fn reload(&mut self, chance: &mut Chance) -> Checked {
        let loaded = if chance.percent(50) {
            self.save_checkpoint()?;
            self.load_checkpoint()
        } else {
            self.checkpoint = None;
            let sender = if chance.percent(50) { &self.state } else { &self.plain };
            sender.verify()?;
            self.load_snapshot(sender, chance.pick(&[1, 2_000, 1 << 20]))
        };
        self.state = loaded.map_err(|error| error.0)?;
        self.state.current_values().load().map_err(|error| error.to_string())?;
        self.spill = Spill::new(self.files.clone(), RECENT_VALUES_BYTES);
        self.repack = Repack::default();
        self.compare_replicas()
    }

    fn load_checkpoint(&self) -> Result<StateMachine, RecordError> {
        let mut builder = Builder::of_checkpoint(self.files.clone());
        self.checkpoint.iter().flatten().try_for_each(|(name, value)| builder.add(name, value))?;
        builder.finish()
    }

    fn load_snapshot(
        &self,
        sender: &StateMachine,
        chunk_bytes: usize,
    ) -> Result<StateMachine, RecordError> {
        let mut builder = Builder::of_snapshot(self.files.clone());
        loop {
            let chunk = sender.chunk(&Bytes::copy_from_slice(builder.last()), chunk_bytes);
            builder.add_chunk(&chunk.bytes)?;
            if chunk.done {
                return builder.finish();
            }
        }
    }
}
