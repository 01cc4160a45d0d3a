//! Each place where a node must wait before it answers or acts. `tests/order/README.md` lists them.
//!
//! A test holds the awaited event back, demands silence, releases the event, and demands the answer.
//! The proxies hold messages, and the shim holds a file's syncs or writes, so the tests cover the
//! whole way from the socket to the system call.
#![cfg(target_os = "linux")]

use std::time::Duration;

use quorate_client::{Builder, Client};
use quorate_harness::disk::{Calls, Shim};
use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::Status;

use crate::etcd::steady;
use crate::quorate;

mod checkpoints;
mod connections;
mod log_syncs;
mod pending;
mod reads;
mod starts_and_stops;
mod tokens;
mod writes;

/// The key that the tests write and read, its value at first, and its next value.
const KEY: &str = "key";
const OLD: &str = "111";
const NEW: &str = "222";

/// A checkpoint lets a node trim its whole log.
const RAFT: &str = "heartbeat_ms = 20\ntrailing_entries = 0\ncatch_up_bytes = 0\n";

/// How many heartbeats a node gets to answer too early.
const HEARTBEATS: u64 = 8;

/// Gives a node time to act too early, where no message can show that it has had its turn. A slow
/// machine can only hide a bug here.
async fn pause() {
    tokio::time::sleep(Duration::from_millis(200)).await;
}

fn setup(nodes: u64) -> Setup {
    Setup::new(quorate(), nodes).disk_faults(Shim::compile().unwrap())
}

/// A client of one node. It has no session, so it causes no entries but its writes.
fn builder(cluster: &Cluster, node: u64) -> Builder {
    let builder = Client::builder().endpoint(&cluster.addresses[&node]).pinned(true);
    builder.deadline(TIMEOUT).silence(TIMEOUT)
}

async fn status(cluster: &Cluster, node: u64) -> Status {
    wait_for("status", TIMEOUT, async || cluster.status(node).await).await
}

fn hold_log(cluster: &Cluster, node: u64) {
    cluster.disk(node).hold(Calls::Syncs, ".wal");
}

/// The state machine records an entry in the file `applied` before it applies the entry.
fn hold_applying(cluster: &Cluster, node: u64) {
    cluster.disk(node).hold(Calls::Writes, "/applied");
}

/// A single node whose [`KEY`] is [`OLD`], and a client of it.
async fn one() -> (Cluster, Client) {
    one_with("").await
}

/// Like [`one`], with lines for the section `[storage]`.
async fn one_with(storage: &str) -> (Cluster, Client) {
    let cluster = setup(1).more(storage).more("[raft]\n").more(RAFT).start();
    cluster.leader().await;
    let client = builder(&cluster, 1).connect().await.unwrap();
    client.put(KEY, OLD).await.unwrap();
    (cluster, client)
}

/// Three nodes that have applied all entries, and whose [`KEY`] is [`OLD`].
struct Three {
    cluster: Cluster,
    leader: u64,
    follower: u64,
    third: u64,
    /// A client of the leader.
    client: Client,
}

impl Three {
    async fn start() -> Self {
        let cluster = steady::start_from(setup(3).more(steady::RAFT).more(RAFT).proxies(1));
        let leader = cluster.leader().await;
        let client = builder(&cluster, leader).connect().await.unwrap();
        client.put(KEY, OLD).await.unwrap();
        cluster.settled().await;
        Self { cluster, leader, follower: leader % 3 + 1, third: (leader + 1) % 3 + 1, client }
    }

    /// How many messages of a kind one node has sent to another, including those that are held.
    fn sent(&self, from: u64, to: u64, kind: &str) -> u64 {
        self.cluster.net().counts(Way::nodes(from, to)).of(kind)
    }

    /// Holds the messages of one kind until the network is healed.
    fn hold(&self, from: u64, to: u64, kind: &str) {
        self.cluster.net().change(Way::nodes(from, to), |it| it.hold = [kind.to_owned()].into());
    }

    /// Holds all messages until the network is healed.
    fn clog(&self, from: u64, to: u64) {
        self.cluster.net().change(Way::nodes(from, to), |it| it.clogged = true);
    }

    /// Waits until a follower has answered several more heartbeats. Both nodes have then handled all
    /// earlier messages, and the proxy has seen all that the follower sent before.
    async fn barrier(&self, follower: u64) {
        let answered = || self.sent(follower, self.leader, "HeartbeatReply");
        let goal = answered() + HEARTBEATS;
        wait_for("heartbeats", TIMEOUT, async || (answered() >= goal).then_some(())).await;
    }

    /// The last index that a follower has acknowledged to the leader.
    async fn acknowledged(&self, follower: u64) -> u64 {
        let peers = status(&self.cluster, self.leader).await.peers;
        peers.iter().find(|peer| peer.id == follower).unwrap().match_index
    }
}
