//! Two state machines that apply one log. The follower restarts from incremental checkpoints.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::OpResult;
use quorate_state::kv::{Builder, Change, Command, Record, RecordError, StateMachine, WriteOp};

#[derive(Default)]
pub(super) struct Replicas {
    pub(super) leader: StateMachine,
    pub(super) follower: StateMachine,
    checkpoint: BTreeMap<Bytes, Bytes>,
}

impl Replicas {
    pub(super) fn write(&mut self, op: WriteOp) -> Result<OpResult, String> {
        self.apply(&Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1_024, op })
    }

    pub(super) fn apply(&mut self, command: &Command) -> Result<OpResult, String> {
        let index = self.leader.position().index.next();
        let entry = Entry { term: Term(1), index, payload: Payload::Command(command.encode()) };
        let result = self.leader.apply(&entry);
        let agree = self.follower.apply(&entry) == result
            && self.follower.hash() == self.leader.hash()
            && self.follower.history().fingerprint() == self.leader.history().fingerprint();
        result.filter(|_| agree).ok_or_else(|| format!("the replicas differ at index {index}"))
    }

    /// Writes the follower's checkpoint, and returns the state that it holds.
    pub(super) fn save(&mut self) -> Result<StateMachine, RecordError> {
        for change in self.follower.take_changes().records(&self.follower) {
            match change {
                Change::Now(Record { name, value }) => drop(self.checkpoint.insert(name, value)),
                Change::Gone(name) => drop(self.checkpoint.remove(&name)),
            }
        }
        let mut builder = Builder::new();
        self.checkpoint.iter().try_for_each(|(name, value)| builder.add(name, value))?;
        builder.finish()
    }
}
