//! Every version of every key, each with bytes of its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{Get, Success};
use quorate_state::kv::{ReadOp, StateMachine};

use super::workload::{Action, Write};

#[derive(Default)]
pub(super) struct Model(BTreeMap<&'static str, BTreeMap<u64, Option<Vec<u8>>>>);

impl Model {
    pub(super) fn value_at(&self, key: &str, revision: u64) -> Option<&[u8]> {
        self.0.get(key)?.range(..=revision).next_back()?.1.as_deref()
    }

    pub(super) fn length(&self, key: &str) -> u64 {
        self.value_at(key, u64::MAX).map_or(0, |value| value.len() as u64)
    }

    /// The size of the current values.
    pub(super) fn bytes(&self) -> u64 {
        self.0.keys().map(|key| self.length(key)).sum()
    }

    /// `revision` is the store's, after the write.
    pub(super) fn apply(&mut self, write: &Write, revision: u64) {
        for (key, action) in write.steps.iter().filter(|_| !write.fails) {
            let value = match action {
                Action::Put(value) => Some(value.to_vec()),
                Action::Append(tail) => {
                    Some([self.value_at(key, u64::MAX).unwrap_or(&[]), tail].concat())
                }
                Action::Delete => None,
                Action::Compare => continue,
            };
            self.0.entry(key).or_default().insert(revision, value);
        }
    }
}

/// Reads a key from a real state.
pub(super) fn value_at(
    state: &StateMachine,
    key: &'static str,
    revision: u64,
) -> Result<Option<Bytes>, String> {
    match state.read(&ReadOp::Get(Get { key: key.into(), revision, ..Get::default() })) {
        Ok(Success::Get { entry, .. }) => Ok(entry.map(|entry| entry.value)),
        Ok(other) => Err(format!("{other:?}")),
        Err(failure) => Err(failure.message),
    }
}
