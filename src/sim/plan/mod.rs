//! A plan describes a run: all settings and faults that the seed chose in advance. Plans can be
//! saved, edited, shrunk ([`crate::shrink`]) and replayed. A plan gives the same run on every
//! machine.

use serde::{Deserialize, Serialize};

mod faults;
mod freeze;
mod generate;
mod members;
mod presets;
mod quiet;
mod repeated_faults;
mod slowness;
mod storage;
mod swarm;
mod toml_file;
mod wrong_apply;

pub use faults::{Fault, Point, Power, Shape, Target, Timed};
pub use freeze::{Freeze, Frozen};
pub use generate::Wish;
pub use members::{Members, Order};
pub use presets::Theme;
pub use slowness::Slowness;
pub use storage::Storage;
pub use swarm::Swarm;
pub use toml_file::PlanError;
pub use wrong_apply::WrongState;

/// The full description of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed for all random choices during the run.
    pub seed: u64,
    /// How many nodes the cluster begins with.
    pub nodes: u64,
    /// The settings for membership changes.
    #[serde(default)]
    pub members: Members,
    /// How long clients work and faults happen, in milliseconds of virtual time.
    pub run_ms: u64,
    /// Which nodes heal before the final checks.
    pub ending: Ending,
    /// The nodes' settings.
    pub knobs: Knobs,
    /// The clients' workload.
    pub workload: Workload,
    /// The links between nodes.
    pub network: NetworkPlan,
    /// Checkpoints and snapshots.
    #[serde(default)]
    pub upkeep: Upkeep,
    /// The disks.
    pub disks: DiskPlan,
    /// Each node's clock, in parts per million of true time; nodes without one keep true time.
    pub clock_rates: Vec<u64>,
    /// Whether the store is recreated at the same addresses after healing, while clients keep
    /// running. The seed decides whether a backup is restored after that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub made_anew: bool,
    /// When each initial member is upgraded. Empty if all start with the current version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgrade_ms: Vec<u64>,
    /// The percentage of explorers' writes that come through etcd's API.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub etcd_percent: u64,
    /// How long clients stay idle after healing.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub idle_ms: u64,
    /// Small limits for the data and the history. Without them, no leader proposes a retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// A period in which all nodes are slow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowness: Option<Slowness>,
    /// A period in which state machines apply nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freeze: Option<Freeze>,
    /// A node that executes an entry wrongly.
    #[serde(default)]
    pub wrong: Option<WrongState>,
    /// When the clients leave. They come back only after the cluster has repaired itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiet_from_ms: Option<u64>,
    /// What the world does to drive the seed's features hard.
    #[serde(default)]
    pub swarm: Swarm,
    /// The faults, in time order.
    pub faults: Vec<Timed>,
}

impl Plan {
    /// The total number of nodes, including spares.
    #[must_use]
    pub fn machines(&self) -> u64 {
        self.nodes + self.members.spares
    }
}

/// Which nodes heal before the final checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// All nodes.
    All,
    /// A random quorum; the others stay down, cut off, or cut off one way.
    Quorum,
}

/// The nodes' settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Knobs {
    /// The leader's heartbeat interval.
    pub heartbeat_ms: u64,
    /// The shortest election timeout.
    pub election_timeout_ms: u64,
    /// The most entries of one AppendEntries.
    pub batch_entries: usize,
    /// The most bytes of one AppendEntries.
    pub batch_bytes: usize,
    /// The most AppendEntries in flight to one follower.
    pub inflight_batches: usize,
    /// The most bytes in flight to one follower.
    pub inflight_bytes: usize,
    /// The most bytes of entries not committed.
    pub uncommitted_bytes: usize,
    /// The most bytes of entries that are handed out to be applied.
    pub apply_bytes: usize,
    /// A segment of the log ends at about this size.
    pub segment_bytes: u64,
    /// Segments grow by this much.
    pub preallocate_bytes: u64,
    /// The delay between an input and the next drain. Inputs that arrive meanwhile share that
    /// drain.
    pub drain_us: u64,
    /// How long applying a batch takes.
    pub apply_us: u64,
    /// How often a node checks its deadlines.
    pub tick_ms: u64,
    /// Messages between nodes go through the wire's codec.
    pub wire: bool,
    /// How many writes of a session may be unanswered.
    pub window: u64,
    /// How long a session lives without activity.
    pub session_ttl_ms: u64,
    /// How often the cluster's clock advances.
    pub clock_interval_ms: u64,
    /// How many sessions there may be.
    pub max_sessions: u64,
    /// The longest value that an append may make.
    pub value_bytes: u64,
    /// Syncs report success without doing anything. Used by the canary, which must fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lying_disks: bool,
    /// Whether leaders use read leases. If so, clock drift stays within the read lease's margin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lease_reads: bool,
    /// Whether leaders announce commits between heartbeats.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub announce_commits: bool,
    /// Whether followers count majorities themselves, as they do far from their leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shortcuts: bool,
    /// Whether nodes have priorities, which are drawn from the seed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub priorities: bool,
}

/// The clients' workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// How many clients.
    pub clients: u64,
    /// How many keys.
    pub keys: u64,
    /// How many calls a key gets before clients move to a new one. This keeps histories short.
    pub calls_per_key: u64,
    /// How many calls of a client may be open.
    pub outstanding: u64,
    /// The mean time between a client's calls.
    pub think_us: u64,
    /// The percentage of pauses that last a hundred times longer.
    pub quiet_percent: u64,
    /// How long a call may take.
    pub deadline_ms: u64,
    /// How long a client waits for a silent node before disconnecting.
    pub silence_ms: u64,
    /// The percentage of calls that are reads.
    pub read_percent: u64,
    /// The most padding added to a value's unique marker.
    pub padding_bytes: u64,
    /// The mean latency between a client and a node.
    pub latency_us: u64,
    /// How many of a million messages between clients and nodes take up to three seconds more.
    pub late_millionths: u64,
    /// The percentage of clients that know only one node. Half of them also ignore leader hints.
    pub stuck_percent: u64,
    /// The percentage of calls from the bank workload (transactions and ranges).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub bank_percent: u64,
    /// How many calls in a thousand come from a new program that resumes the client's session.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub heirs_per_mille: u64,
    /// The percentage of connections that lead to a node of another cluster.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub stranger_percent: u64,
    /// The percentage of clients that ask followers to serve them.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub relay_percent: u64,
    /// The percentage of writes with an unknown outcome that clients resolve.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub resolved_percent: u64,
    /// The percentage of calls from the lease workload (leases and old revisions).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lease_percent: u64,
    /// The percentage of the lease workload's calls that use a lock's queue.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub line_percent: u64,
    /// The percentage of calls from the queue workload. With it, clients also wait for items and locks.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub queue_percent: u64,
    /// 1 adds a client that creates and revokes the other clients' tokens; 0 does not.
    #[serde(default, rename = "wardens", skip_serializing_if = "is_zero")]
    pub token_admins: u64,
    /// Whether most tokens are limited to some keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub limited_tokens: bool,
    /// The percentage of calls from the explorer workload (randomly composed operations).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub explorer_percent: u64,
    /// How many reads of a missing key end each branch of an explorer's transaction. Their results take
    /// memory that a session does not count.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub extra_steps: u64,
    /// The percentage of requests whose answers need room, which a node often lacks.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub large_percent: u64,
    /// Whether nodes hold each connection to its window, and answer one whose token is revoked.
    /// Otherwise they take any number of requests, and such a connection breaks before the answer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict_connections: bool,
    /// The number of additional clients that only watch.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub watchers: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks so")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The links between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkPlan {
    /// Whether links are ordered streams, like websockets, that lose messages only when they break.
    /// Otherwise each message is delivered independently.
    pub streams: bool,
    /// The shortest delay.
    pub delay_us: u64,
    /// The mean additional delay.
    pub jitter_us: u64,
    /// How many of a million messages are lost (streams: break the connection).
    pub loss_millionths: u64,
    /// How many of a million messages arrive twice.
    pub duplicate_millionths: u64,
    /// How many of a million messages take a hundred times as long.
    pub late_millionths: u64,
    /// How many bytes of entries a stream carries per second; 0 for no limit.
    #[serde(default)]
    pub bytes_per_second: u64,
    /// Until this time, the plan has no fault other than the limit of `bytes_per_second`.
    #[serde(default)]
    pub only_narrow_ms: u64,
}

/// Checkpoints, and snapshots for followers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upkeep {
    /// The number of new entries that triggers a checkpoint.
    pub snapshot_entries: u64,
    /// The size of new entries that triggers a checkpoint.
    pub snapshot_bytes: usize,
    /// How many entries covered by a checkpoint stay in the log.
    pub trailing_entries: u64,
    /// The size of a piece of a snapshot.
    pub piece_bytes: usize,
    /// How long to wait before resending an unanswered piece.
    pub resend_ms: u64,
    /// How long it takes until a checkpoint is durable.
    pub store_us: u64,
    /// The most bytes of entries kept in memory, in addition to unapplied ones.
    #[serde(default = "plenty")]
    pub memory_bytes: usize,
    /// The most bytes of entries that the disk keeps for members that lag.
    #[serde(default = "plenty")]
    pub catch_up_bytes: usize,
    /// The most bytes of events that a node keeps for watches.
    #[serde(default = "plenty")]
    pub history_bytes: usize,
    /// The most replies with events that may wait for a connection.
    #[serde(default = "plenty")]
    pub lag_events: usize,
    /// How many events are sent at a time to a watch that is catching up.
    #[serde(default = "plenty")]
    pub part_events: usize,
    /// Whether a starting node loads only the newest piece of its log, even if the log is short.
    #[serde(default)]
    pub loads_in_pieces: bool,
}

/// A size limit that no run reaches.
fn plenty() -> usize {
    1 << 30
}

/// The defaults effectively disable checkpoints.
impl Default for Upkeep {
    fn default() -> Self {
        Self {
            snapshot_entries: 1_000_000,
            snapshot_bytes: 1 << 30,
            trailing_entries: 10_000,
            piece_bytes: 1 << 20,
            resend_ms: 200,
            store_us: 1_000,
            memory_bytes: plenty(),
            catch_up_bytes: plenty(),
            history_bytes: plenty(),
            lag_events: plenty(),
            part_events: plenty(),
            loads_in_pieces: false,
        }
    }
}

/// The disks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskPlan {
    /// The shortest sync.
    pub sync_us: u64,
    /// The mean additional delay.
    pub jitter_us: u64,
    /// How many of a million syncs take a hundred times as long.
    pub slow_millionths: u64,
}
