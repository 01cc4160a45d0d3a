//! I54: loads each checkpoint and snapshot when it is made. Few of them are ever needed by a node,
//! and the next checkpoint often repairs a bad one.

use bytes::Bytes;
use quorate_protocol::types::NodeId;
use quorate_state::kv::{Builder, RecordError, StateMachine};

use crate::world::cluster::Cluster;
use crate::world::cluster::machine::{Machine, fingerprint};

impl Cluster {
    /// Checks the checkpoint that a node has just made of `state`.
    pub(crate) fn read_checkpoint_back(&mut self, id: NodeId, state: &StateMachine) {
        if let Machine { checkpoint: Some(checkpoint), files, .. } = self.machine(id)
            && self.observer.checks("I54")
            && let Err(what) = compare(state, files.uncounted(|| checkpoint.load(files.clone())))
        {
            self.observer.violated("I54", format!("the checkpoint of node {id} {what}"));
        }
    }

    /// Checks the snapshot that a node begins to send.
    pub(crate) fn read_snapshot_back(&mut self, id: NodeId) {
        if let Some(process) = &self.machine(id).process
            && self.observer.checks("I54")
            && let loaded = through_pieces(&process.state, self.plan.upkeep.piece_bytes)
            && let Err(what) = compare(&process.state, loaded.map_err(|error| error.to_string()))
        {
            self.observer.violated("I54", format!("the snapshot of node {id} {what}"));
        }
    }
}

fn through_pieces(state: &StateMachine, bytes: usize) -> Result<StateMachine, RecordError> {
    let mut builder = Builder::new();
    loop {
        let chunk = state.chunk(&Bytes::copy_from_slice(builder.last()), bytes);
        builder.add_chunk(&chunk.bytes)?;
        if chunk.done {
            return builder.finish();
        }
    }
}

/// Compares the records, and also what a node derives from them, which no hash covers.
fn compare(state: &StateMachine, loaded: Result<StateMachine, String>) -> Result<(), String> {
    let loaded = loaded.map_err(|error| format!("cannot be read: {error}"))?;
    let first = Bytes::new();
    let memory = |it: &StateMachine| it.history().retention().map(|_| it.history().memory_bytes());
    let has_owner = |(lease, _)| state.lease_owner(lease) == loaded.lease_owner(lease);
    let parts = [
        ("records", state.records(&first).eq(loaded.records(&first))),
        ("hash", fingerprint(state) == fingerprint(&loaded)),
        ("figures", state.summary() == loaded.summary()),
        ("quotas", state.quotas().eq(loaded.quotas())),
        ("tokens", state.access() == loaded.access()),
        ("leases", state.lease_times().all(has_owner)),
        ("history", memory(state) == memory(&loaded)),
    ];
    match parts.into_iter().find(|(_, is_equal)| !is_equal) {
        Some((part, _)) => Err(format!("differs in its {part} at {}", state.position())),
        None => Ok(()),
    }
}
