//! Picks the parts of the node's status that each actor uses.

use std::sync::Arc;

use crate::background::{checkpoint, snapshot};
use crate::node_status::NodeStatus;
use crate::{log_store_actor, raft_actor, state_machine_actor};

pub(super) fn for_raft(node_status: &NodeStatus) -> raft_actor::NodeParts {
    raft_actor::NodeParts {
        clock: node_status.clock,
        shared: Arc::clone(&node_status.shared),
        latencies: Arc::clone(&node_status.latencies),
        event_store: node_status.event_store.clone(),
        metadata: node_status.metadata.clone(),
        shutdown_stage: Arc::clone(&node_status.shutdown_stage),
    }
}

pub(super) fn for_log_store(node_status: &NodeStatus) -> log_store_actor::NodeParts {
    log_store_actor::NodeParts {
        clock: node_status.clock,
        shared: Arc::clone(&node_status.shared),
        space: Arc::clone(&node_status.space),
        findings: Arc::clone(&node_status.findings),
        latencies: Arc::clone(&node_status.latencies),
        event_store: node_status.event_store.clone(),
        shutdown_stage: Arc::clone(&node_status.shutdown_stage),
    }
}

pub(super) fn for_state_machine(node_status: &NodeStatus) -> state_machine_actor::NodeParts {
    state_machine_actor::NodeParts {
        clock: node_status.clock,
        shared: Arc::clone(&node_status.shared),
        space: Arc::clone(&node_status.space),
        scrub: node_status.scrub.clone(),
        event_store: node_status.event_store.clone(),
        shutdown_stage: Arc::clone(&node_status.shutdown_stage),
    }
}

pub(crate) fn for_checkpoints(node_status: &NodeStatus) -> checkpoint::NodeParts {
    checkpoint::NodeParts {
        shared: Arc::clone(&node_status.shared),
        space: Arc::clone(&node_status.space),
        findings: Arc::clone(&node_status.findings),
        scrub: node_status.scrub.clone(),
        shutdown_stage: Arc::clone(&node_status.shutdown_stage),
    }
}

pub(super) fn for_snapshots(node_status: &NodeStatus) -> snapshot::NodeParts {
    snapshot::NodeParts {
        shared: Arc::clone(&node_status.shared),
        space: Arc::clone(&node_status.space),
        transfers: Arc::clone(&node_status.transfers),
        peers: Arc::clone(&node_status.peers),
        scrub: node_status.scrub.clone(),
        shutdown_stage: Arc::clone(&node_status.shutdown_stage),
    }
}
