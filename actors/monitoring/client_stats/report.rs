//! The report, as nodes send it to each other and as `/v1/top` returns it. All its text is printable.
//! Every field has a default, so that versions with more or fewer fields understand each other.

use serde::{Deserialize, Serialize};

/// Which connections a caller may know of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// Those of all clients.
    All,
    /// Only the connections that have presented this token or user, and no other.
    Token(u64),
}

/// What the clients are sorted by, largest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Requests a second.
    Requests,
    /// Bytes a second, in both directions.
    Bytes,
    /// New keys a second.
    NewKeys,
    /// Watches.
    Watches,
    /// Leases.
    Leases,
    /// The time spent waiting for a share of a budget.
    Waiting,
    /// The client's largest share of any resource that the other variants name.
    #[default]
    #[serde(other)]
    Share,
}

impl Order {
    /// All orders, the default first.
    pub const ALL: [Self; 7] = [
        Self::Share,
        Self::Requests,
        Self::Bytes,
        Self::NewKeys,
        Self::Watches,
        Self::Leases,
        Self::Waiting,
    ];

    /// The word for it in a URL and on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Share => "share",
            Self::Requests => "requests",
            Self::Bytes => "bytes",
            Self::NewKeys => "new-keys",
            Self::Watches => "watches",
            Self::Leases => "leases",
            Self::Waiting => "waiting",
        }
    }
}

/// What a node is asked to report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Question {
    /// The connections to report.
    pub scope: Scope,
    /// Decides which clients are left out, if there are too many.
    pub order: Order,
    /// Lists only the clients whose address, program or user contains this.
    #[serde(default)]
    pub find: String,
}

/// Who uses a node or a cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Top {
    /// The sum of all clients, including those that are not listed.
    pub total: Rates,
    /// The first clients.
    pub clients: Vec<ClientRow>,
    /// How many clients are not listed.
    pub more_clients: usize,
    /// The programs that stand out only when their connections are added up. In each row, the
    /// address is a host, and the node is the one that the program uses most. A single node's
    /// report lists the candidates for this.
    pub programs: Vec<ClientRow>,
    /// The busiest keys.
    pub keys: Vec<Busy>,
    /// The busiest prefixes.
    pub prefixes: Vec<Busy>,
    /// The slowest requests of the last minute, one for each operation of a host's program.
    pub slowest: Vec<SlowRow>,
    /// Where each node's memory is.
    pub memory: Vec<MemoryRow>,
}

/// Where a node's memory is. The figures for clients are estimates from their usual costs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemoryRow {
    /// The node.
    pub node: u64,
    /// The most that it may use.
    pub limit_bytes: u64,
    /// All that it uses; 0 if it cannot measure that.
    pub used_bytes: u64,
    /// The data.
    pub data_bytes: u64,
    /// The history.
    pub history_bytes: u64,
    /// Open connections.
    pub connections_bytes: u64,
    /// Streams, waiting locks and watches.
    pub streams_bytes: u64,
    /// Requests that are arriving, waiting or being executed.
    pub requests_bytes: u64,
    /// Lists, replies and events that are not sent yet.
    pub replies_bytes: u64,
    /// The sockets' queues.
    pub sockets_bytes: u64,
    /// The most that the last four may take together now.
    pub allowance_bytes: u64,
    /// The client that has most of those four, among those that the caller may know of.
    pub largest: Option<Who>,
    /// How much that client has.
    pub largest_bytes: u64,
}

/// Names a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Who {
    /// The node that it is connected to.
    pub node: u64,
    /// `HOST:PORT`, or only the host for a group of closed connections.
    pub address: String,
    /// The name of its token or user; empty for none. `NAME and others` if it has presented
    /// several.
    pub user: String,
    /// The name that the program gives itself; empty for none.
    pub program: String,
    /// `native`, `relayed`, `http`, `etcd-json` or `grpc`.
    pub protocol: String,
}

/// A client that has granted or renewed a lease.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Holder {
    /// The lease.
    pub lease: u64,
    /// Who it is.
    #[serde(flatten)]
    pub who: Who,
    /// Whether its connection is still open.
    pub is_open: bool,
    /// Whether the node remembers no further leases of this client, which may have more.
    pub has_more: bool,
}

/// What clients use: rates over the last five to ten seconds, and what they hold now.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rates {
    /// Open connections.
    pub connections: u64,
    /// Connections that have closed in that time.
    pub closed_connections: u64,
    /// Requests a second.
    pub requests_per_s: f64,
    /// Bytes a second from the client.
    pub received_bytes_per_s: f64,
    /// Bytes a second to the client.
    pub sent_bytes_per_s: f64,
    /// New keys per second that still exist, estimated from a few writes.
    pub new_keys_per_s: f64,
    /// The total time that calls have waited for their share, in milliseconds per second.
    pub waiting_ms_per_s: f64,
    /// Watches.
    pub watches: u64,
    /// Leases that were granted or renewed through the connection, and have not ended.
    pub leases: u64,
    /// The memory that is held for the client, beyond its connection.
    pub memory_bytes: u64,
}

/// One open connection, or the closed ones of one host, token and program.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientRow {
    /// Who it is.
    #[serde(flatten)]
    pub who: Who,
    /// What it uses.
    #[serde(flatten)]
    pub rates: Rates,
    /// What it mostly does, unless it is idle.
    pub mostly: Option<AccessPattern>,
    /// Why it stands out among the clients, if it does.
    pub remark: Option<String>,
}

/// An operation, and what it works on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessPattern {
    /// The operation's name.
    pub operation: String,
    /// The key or prefix, unless the operation has none.
    pub key: Option<String>,
    /// Whether `key` is a prefix.
    pub is_prefix: bool,
}

/// A busy key or prefix. The rates are estimated from samples.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Busy {
    /// The key or prefix.
    pub key: String,
    /// Reads and new watches a second.
    pub reads_per_s: f64,
    /// Writes a second.
    pub writes_per_s: f64,
    /// The client that uses it most.
    pub client: Who,
    /// That client's requests a second for it.
    pub client_requests_per_s: f64,
}

/// A slow request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRow {
    /// How long the node took to answer, in milliseconds.
    pub took_ms: f64,
    /// How long ago it answered, in seconds.
    pub ago_s: u64,
    /// What was asked.
    pub request: AccessPattern,
    /// Who asked.
    pub client: Who,
}
