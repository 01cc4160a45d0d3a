//! A node's settings, which `src/node/settings.rs` builds from config.toml.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::capacity::{Capacity, Policy};
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_protocol::wire::client::Limits;
use quorate_raft as raft;
use quorate_state::kv::Page;
use quorate_state::watch::Bounds;

use crate::jwt::Verifier;
use crate::runtime::sockets::tls::Tls;

mod exposure;
#[cfg(test)]
pub(crate) mod fixture;
mod memory_table;
mod peer_secrets;

pub use exposure::{Exposure, FirstTokens};
pub(crate) use memory_table::InUse;
pub use memory_table::MemoryTable;
pub use peer_secrets::Secrets;

/// A node's settings.
#[derive(Clone)]
pub struct Settings {
    /// This node's id.
    pub id: NodeId,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, from its first membership.
    pub cluster_id: ClusterId,
    /// The hash of the history that this node was restored with, if it had one.
    pub restored_history: Option<u64>,
    /// The incarnation of this node's disk.
    pub incarnation: u64,
    /// The lowest level that could open the data directory when this node started.
    pub directory_level: u64,
    /// Whether the node joined an existing cluster.
    pub joined: bool,
    /// The version of the binary.
    pub version: String,
    /// Where clients are served, `host:port`.
    pub client_address: String,
    /// Where peers are served, `host:port`.
    pub peer_address: String,
    /// The address that clients dial to reach this node.
    pub client_advertise: String,
    /// The address that peers dial to reach this node.
    pub peer_advertise: String,
    /// Addresses to dial instead of the peers' own, such as proxies.
    pub dial: BTreeMap<NodeId, String>,
    /// The peers' addresses in the configuration, which may differ from the membership.
    pub configured: BTreeMap<NodeId, String>,
    /// The TLS certificates and mode.
    pub tls: Tls,
    /// The keys and rules for JWTs; `None` if the node accepts none.
    pub jwt: Option<Arc<Verifier>>,
    /// The secrets that peers share.
    pub secrets: Secrets,
    /// Raft's own settings.
    pub raft: raft::Config,
    /// The clients' limits.
    pub limits: Limits,
    /// The bounds of the queues.
    pub queues: Queues,
    /// The HTTP routes, and the allowed hosts and origins.
    pub web: Web,
    /// Whether `GET /metrics` answers.
    pub metrics: bool,
    /// How many threads serve clients.
    pub client_threads: usize,
    /// How long a stopping leader tries to transfer leadership; zero disables the transfer.
    pub transfer_on_stop: Duration,
    /// Whether a leader in trouble hands leadership over to another node.
    pub step_aside: bool,
    /// A leader with less space left than this on its disk refuses writes; 0: never.
    pub min_free_bytes: u64,
    /// What the node can hold.
    pub room: Room,
    /// A sync that takes longer than this is logged.
    pub slow_sync: Duration,
    /// How long a stopping node waits for its connections to close.
    pub close_wait: Duration,
    /// The playground's folder, if this node is a part of one.
    pub playground: Option<PathBuf>,
    /// The file in which the node records that its cluster runs without it. Only a node with an
    /// etcd name has this file.
    pub fenced_file: Option<PathBuf>,
    /// Whether this node has bootstrapped its cluster without data.
    pub has_bootstrapped: bool,
    /// The cluster that this node has left by etcd's `--force-new-cluster`.
    pub former_cluster: Option<ClusterId>,
    /// The values of the configuration on which all members must agree.
    pub agreed: BTreeMap<String, String>,
    /// Whether the data directory is in memory.
    pub is_on_tmpfs: bool,
    /// Returns the resource usage of the process, for the metrics.
    pub process: fn() -> ProcessUse,
}

impl Settings {
    /// The most bytes of values that one read may hold at once. A plain range holds only a few.
    #[must_use]
    pub fn most_read_bytes(&self) -> usize {
        usize::try_from(self.room.table.total / 16).unwrap_or(usize::MAX).min(256 << 20)
    }
}

/// Leaves out the secret.
impl std::fmt::Debug for Settings {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Settings")
            .field("id", &self.id)
            .field("cluster", &self.cluster)
            .field("raft", &self.raft)
            .field("limits", &self.limits)
            .field("queues", &self.queues)
            .field("web", &self.web)
            .finish_non_exhaustive()
    }
}

/// A node's memory, and the limits that are derived from it.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// How much memory the node may use, and for what.
    pub table: MemoryTable,
    /// The capacity that the node reports to the other members, until it has measured its disk.
    pub capacity: Capacity,
    /// Whether the history may borrow the unused quota. It may not if other nodes count on the same
    /// memory.
    pub may_borrow: bool,
    /// How the node combines the members' reports.
    pub policy: Policy,
    /// Measures the process's memory again. `None` if the node shares its process with another
    /// program.
    pub measure: Option<fn() -> Memory>,
}

/// A measurement of the node's process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// The process's own pages, apart from those that the kernel can reclaim.
    pub used_bytes: u64,
    /// What its cgroup is charged for the sockets' queues; `None` if the kernel does not say.
    pub socket_bytes: Option<u64>,
    /// What its cgroup is charged for other memory of the kernel that cannot be reclaimed.
    pub kernel_bytes: u64,
    /// The current memory limit; `None` if the configuration sets the limit.
    pub limit_bytes: Option<u64>,
}

impl Room {
    /// `own` with the history's memory on a node with this much `memory`, if `used` bytes of its quota
    /// are taken.
    #[must_use]
    pub fn with_history(&self, own: Capacity, memory: u64, used: u64) -> Capacity {
        let quota_bytes = if self.may_borrow { own.quota_bytes } else { 0 };
        Capacity {
            history_memory_bytes: Capacity::history_memory(memory, quota_bytes, used),
            ..own
        }
    }
}

/// No limits.
impl Default for Room {
    fn default() -> Self {
        let capacity = Capacity::UNLIMITED;
        Self {
            table: MemoryTable::of(u64::MAX, 0, 0),
            capacity,
            may_borrow: false,
            policy: Policy::UNLIMITED,
            measure: None,
        }
    }
}

/// The resource usage of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessUse {
    /// User and system CPU time, in seconds.
    pub cpu_seconds: f64,
    /// Resident memory in bytes, if the system reports it.
    pub resident_bytes: Option<u64>,
    /// Open files and sockets, if the system reports them.
    pub open_files: Option<u64>,
    /// The limit on those, if there is one.
    pub most_files: Option<u64>,
    /// Mapped memory in bytes, if the system reports it.
    pub virtual_bytes: Option<u64>,
    /// When the process started, in seconds since 1970, if the system reports it.
    pub started_at: Option<u64>,
}

/// The bounds of a node's queues.
#[derive(Clone, Copy, Debug)]
pub struct Queues {
    /// Sessions in the state.
    pub sessions: u64,
    /// Open sockets in total. At the limit, none is accepted until one closes.
    pub sockets: usize,
    /// Connections of clients.
    pub connections: usize,
    /// Connections of clients from one address.
    pub connections_per_address: usize,
    /// Bytes of partly received client messages, over all connections.
    pub arriving_bytes: u64,
    /// Bytes of memory for the entries of long ranges, until they are sent.
    pub list_bytes: usize,
    /// Bytes of replies that wait for a client's socket before its requests are no longer read.
    pub reply_bytes: usize,
    /// How long a client may go without reading its replies.
    pub client_timeout: Duration,
    /// Messages that a busy actor handles before it acts, even if its mailbox is not empty.
    pub batch: usize,
    /// Bytes that wait for a peer's socket before the connection is given up.
    pub peer_queue_bytes: usize,
    /// HTTP requests that wait for an answer.
    pub http_requests: usize,
    /// The most entries and bytes in one page of a range.
    pub range_page: Page,
    /// The limits on watches and their unsent events.
    pub watches: Bounds,
    /// Bytes of recent events kept for watches; 0 disables watches.
    pub history_bytes: usize,
}

impl Default for Queues {
    fn default() -> Self {
        Self {
            sessions: 10_000,
            sockets: 25_000,
            connections: 2_000,
            connections_per_address: 1_000_000,
            arriving_bytes: 256 << 20,
            list_bytes: 1 << 30,
            reply_bytes: 8 << 20,
            client_timeout: Duration::from_secs(30),
            batch: 512,
            peer_queue_bytes: 64 << 20,
            http_requests: 1_024,
            range_page: Page { entries: 1_000, bytes: 1 << 20 },
            watches: Bounds::default(),
            history_bytes: 4 << 20,
        }
    }
}

/// The password with which a node enables logins. If it is empty, another node must enable them.
#[derive(Clone)]
pub struct RootPassword(pub String);

impl std::fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

/// The HTTP routes, and the allowed hosts and origins.
#[derive(Clone, Debug, Default)]
pub struct Web {
    /// Whether the HTTP interface for keys is served.
    pub http: bool,
    /// Whether the web UI is served.
    pub page: bool,
    /// Whether etcd's API is served.
    pub etcd: bool,
    /// Whether etcd's API is also served as JSON.
    pub etcd_json: bool,
    /// The version of etcd that the node reports, as three numbers with dots.
    pub etcd_version: String,
    /// The node's name in etcd's list of members; empty for none.
    pub etcd_name: String,
    /// The interval of `progress_notify`, in milliseconds.
    pub etcd_progress_ms: u64,
    /// The most streams of one gRPC connection; 0 for no further limit.
    pub etcd_streams: u64,
    /// How long a login lasts, in milliseconds; 0 for no limit.
    pub login_ttl_ms: u64,
    /// How long a login lasts without a call at this node, in milliseconds; 0 for no limit.
    pub login_idle_ms: u64,
    /// Whether etcd's users cannot log in with their passwords.
    pub refuses_passwords: bool,
    /// If present, the node serves nobody until logins are enabled.
    pub root_password: Option<RootPassword>,
    /// Who gets in without credentials.
    pub exposure: Exposure,
    /// The addresses for probes and metrics alone.
    pub probe_addresses: Vec<FurtherAddress>,
    /// Additional addresses on which clients are served.
    pub client_addresses: Vec<FurtherAddress>,
    /// The addresses for probes, metrics and etcd's JSON calls alone.
    pub http_addresses: Vec<FurtherAddress>,
    /// Additional addresses on which peers are served.
    pub peer_addresses: Vec<FurtherAddress>,
    /// How long a stopping node says that it is not ready, before it sends its clients away.
    pub stop_delay: Duration,
    /// Allowed host names, in addition to loopback names and IP addresses.
    pub allowed_hosts: Vec<String>,
    /// The only hosts that a request without TLS may name, unless this is empty.
    pub only_hosts: Vec<String>,
    /// Allowed origins, in addition to the node's own.
    pub allowed_origins: Vec<String>,
}

/// An address to listen on, in addition to a node's client and peer addresses.
#[derive(Clone, Debug)]
pub struct FurtherAddress {
    /// Its key in config.toml.
    pub key: &'static str,
    /// Its host and port.
    pub address: String,
    /// Whether it has no TLS, whatever `tls.mode` is.
    pub is_plain: bool,
}

/// The most connections to [`Web::probe_addresses`].
pub const PROBE_CONNECTIONS: usize = 128;

/// The size limit of a peer's websocket message. It fits several batches with their framing,
/// because queued messages are sent together.
#[must_use]
pub fn peer_frame_bytes(settings: &Settings) -> usize {
    let entry = usize::try_from(settings.limits.request_bytes).unwrap_or(usize::MAX / 4);
    4 * (settings.raft.batch_bytes.max(entry) + (64 << 10))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peers_message_has_room_for_the_largest_batch_and_for_the_largest_entry() {
        for (batch_bytes, request_bytes) in [(1 << 10, 16 << 20), (16 << 20, 1 << 10)] {
            let mut settings = fixture::settings(1, None);
            settings.raft.batch_bytes = batch_bytes;
            settings.limits.request_bytes = request_bytes;
            assert!(peer_frame_bytes(&settings) > 16 << 20);
        }
    }
}
