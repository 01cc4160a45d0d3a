//! etcd's API as its clients see it.

use quorate_harness::Cluster;
use quorate_harness::json::{Gateway, b64};

mod calls;
mod chunks;
mod damaged_values;
mod degraded_nodes;
mod fairness;
mod flags;
mod forwarding;
mod grpc;
mod history;
mod in_memory;
mod lagging_rights;
mod large_answers;
mod leases;
mod levels;
mod limits;
mod locks;
mod long_history;
mod long_work;
mod maintenance;
pub(crate) mod members;
mod memory;
mod migration;
mod monitoring;
mod old_values;
mod planned_stop;
mod probes;
mod quota;
mod real_clients;
mod recorded;
mod restarts;
mod retries;
mod reused_ids;
mod rights;
mod rights_table;
mod round_trips;
mod space;
pub(crate) mod steady;
mod streams;
mod translation;
mod txn_isolation;
pub(crate) mod users;
mod watch_faults;
mod watches;

use grpc::client::Grpc;

use crate::quorate;

/// Starts a cluster with `more` in its configuration, and waits until every node is healthy.
fn start(size: u64, more: &str) -> Cluster {
    let cluster = Cluster::start(quorate(), size, more);
    cluster.endpoints().iter().for_each(|address| Gateway::at(address).wait_until_healthy());
    cluster
}

fn open_session(node: &Gateway) -> u64 {
    node.send("POST", "/v1/session", "").unwrap().1["session"].as_u64().unwrap()
}

fn gateway(cluster: &Cluster, node: u64) -> Gateway {
    Gateway::at(cluster.endpoint(node))
}
