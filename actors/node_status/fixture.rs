//! A status for tests that start no node.

use std::sync::Arc;

use quorate_protocol::store::FreeSpace;
use quorate_protocol::types::Moment;
use quorate_raft as raft;
use quorate_state::kv::MemoryFiles;

use crate::node_status::NodeStatus;
use crate::node_status::event_store_handle::EventStore;
use crate::node_status::metadata_handle::Metadata;
use crate::node_status::space::Space;
use crate::runtime::clock::Clock;

#[derive(Debug)]
struct Free(u64);

impl FreeSpace for Free {
    fn free_bytes(&self) -> std::io::Result<u64> {
        Ok(self.0)
    }

    fn place(&self) -> String {
        "nowhere".to_owned()
    }
}

/// The status of a starting node whose disk has `free` bytes and must keep `reserve` bytes free.
pub(crate) fn node_status(free: u64, reserve: u64) -> Arc<NodeStatus> {
    let settings = crate::settings::fixture::settings(1, None);
    let node = raft::Node::new(settings.raft.clone(), raft::Boot::default(), Moment(0));
    let space = Space::new(Box::new(Free(free)), Arc::new(MemoryFiles::default()), reserve);
    let (event_store, metadata) =
        (EventStore::new().0, Metadata::new([].into(), Default::default()).0);
    let node_status =
        NodeStatus::new(Clock::start(), &settings, node.status(), space, event_store, metadata);
    Arc::new(node_status)
}
