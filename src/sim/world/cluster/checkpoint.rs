//! A node's durable checkpoint, as records. As in the product, the first one holds the whole state
//! and later ones write only changes. A change that was not tracked is missing after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::Position;
use quorate_state::kv::{
    Builder, Change, Changes, LargeValues, Mismatch, Record, StateMachine, Writer,
};

use super::value_files::Files;

/// The records of a state.
pub(crate) struct Checkpoint {
    position: Position,
    records: BTreeMap<Bytes, Bytes>,
    /// See [`Process::error`](super::process::Process::error).
    pub(crate) error: u64,
    /// Only a full checkpoint ends this.
    pub(crate) is_damaged: bool,
}

impl Checkpoint {
    /// A full checkpoint of a state.
    pub(crate) fn of(state: &StateMachine, files: &Files) -> Result<Self, Mismatch> {
        write(&state.checkpoint_values(), files);
        let records = state.checkpoint_records().map(|Record { name, value }| (name, value));
        let records = records.collect();
        state.verify_for_checkpoint()?;
        Ok(Self { position: state.position(), records, error: 0, is_damaged: false })
    }

    /// Updates the checkpoint with the changes since it was last written.
    pub(crate) fn advance(
        &mut self,
        state: &StateMachine,
        changes: Changes,
        files: &Files,
    ) -> Result<(), Mismatch> {
        let changed = changes.records(state);
        state.verify_totals()?;
        write(&changed.values(), files);
        changed.verify()?;
        self.position = state.position();
        for change in changed {
            match change {
                Change::Now(Record { name, value }) => drop(self.records.insert(name, value)),
                Change::Gone(name) => drop(self.records.remove(&name)),
            }
        }
        Ok(())
    }

    /// The last entry that the checkpoint covers.
    pub(crate) fn position(&self) -> Position {
        self.position
    }

    /// Rebuilds the state from the records.
    pub(crate) fn load(&self, files: Arc<Files>) -> Result<StateMachine, String> {
        let mut builder = Builder::of_checkpoint(files);
        let added = self.records.iter().try_for_each(|(name, value)| builder.add(name, value));
        let state = added.and_then(|()| builder.finish()).map_err(|error| error.to_string())?;
        if state.current_values().load().is_err() || state.history().lost_before().is_some() {
            return Err("it names a wrong place for a value".to_owned());
        }
        Ok(state)
    }
}

fn write(values: &LargeValues, files: &Files) {
    values.write(files, Writer::Checkpoint, |_| Ok(())).expect("files in memory do not fail");
}
