//! etcd's API as its clients see it.

#![expect(clippy::unwrap_used, reason = "tests")]

use std::path::Path;

use quorate_harness::Cluster;

#[path = "etcd/calls.rs"]
mod calls;
#[path = "etcd/chunks.rs"]
mod chunks;
#[path = "etcd/forwarding.rs"]
mod forwarding;
#[path = "etcd/gateway.rs"]
mod gateway;
#[path = "etcd/grpc/mod.rs"]
mod grpc;
#[path = "etcd/history.rs"]
mod history;
#[path = "etcd/in_memory.rs"]
mod in_memory;
#[path = "etcd/lagging_rights.rs"]
mod lagging_rights;
#[path = "etcd/leases.rs"]
mod leases;
#[path = "etcd/levels.rs"]
mod levels;
#[path = "etcd/limits.rs"]
mod limits;
#[path = "etcd/locks.rs"]
mod locks;
#[path = "etcd/maintenance.rs"]
mod maintenance;
#[path = "etcd/members.rs"]
mod members;
#[path = "etcd/one_moment.rs"]
mod one_moment;
#[path = "etcd/one_trip.rs"]
mod one_trip;
#[path = "etcd/probes.rs"]
mod probes;
#[path = "etcd/real_clients.rs"]
mod real_clients;
#[path = "etcd/recorded/mod.rs"]
mod recorded;
#[path = "etcd/restarts.rs"]
mod restarts;
#[path = "etcd/reused_ids.rs"]
mod reused_ids;
#[path = "etcd/rights.rs"]
mod rights;
#[path = "etcd/rights_table.rs"]
mod rights_table;
#[path = "etcd/streams.rs"]
mod streams;
#[path = "etcd/translation.rs"]
mod translation;
#[path = "etcd/users.rs"]
mod users;
#[path = "etcd/watch_faults.rs"]
mod watch_faults;
#[path = "etcd/watches.rs"]
mod watches;

use gateway::{Gateway, b64};
use grpc::client::Grpc;

fn quorate() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_quorate"))
}

/// Starts a cluster with `more` in its configuration, and waits until every node is healthy.
fn start(size: u64, more: &str) -> Cluster {
    let cluster = Cluster::start(quorate(), size, more);
    cluster.endpoints().iter().for_each(|address| Gateway::at(address).wait_until_healthy());
    cluster
}
