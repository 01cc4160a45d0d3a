//! A node's durable checkpoint, as records: the whole state at first, then only what changed since the
//! one before, as the product writes it. What is not noted as changed is missing at the next start.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::kv::{Builder, Change, Changes, Record, StateMachine};
use quorate_core::types::Position;

/// The records of a state.
pub(super) struct Checkpoint {
    position: Position,
    records: BTreeMap<Bytes, Bytes>,
}

impl Checkpoint {
    /// Of a whole state.
    pub(super) fn of(state: &StateMachine) -> Self {
        let all = Bytes::new();
        let records = state.records(&all).map(|Record { name, value }| (name, value));
        Self { position: state.position(), records: records.collect() }
    }

    /// Brings it to a later state, by what changed since it was made.
    pub(super) fn advance(&mut self, state: &StateMachine, changes: Changes) {
        self.position = state.position();
        for change in changes.records(state) {
            match change {
                Change::Now(Record { name, value }) => drop(self.records.insert(name, value)),
                Change::Gone(name) => drop(self.records.remove(&name)),
            }
        }
    }

    /// What it holds everything up to.
    pub(super) fn position(&self) -> Position {
        self.position
    }

    /// The state in it.
    ///
    /// # Panics
    /// When the records are no state, or not the one that they were made of: a finding.
    pub(super) fn load(&self) -> StateMachine {
        let mut builder = Builder::new();
        for (name, value) in &self.records {
            let added = builder.add(name, value);
            added.unwrap_or_else(|error| panic!("the checkpoint cannot be read: {error}"));
        }
        builder.finish().unwrap_or_else(|error| panic!("the checkpoint cannot be read: {error}"))
    }
}
