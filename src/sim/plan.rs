//! A run, written down: everything that the seed decided before it began. A plan can be read,
//! edited, made smaller ([`crate::shrink`]) and run again; the same plan gives the same run on
//! every machine.

use serde::{Deserialize, Serialize};

mod faults;
mod generate;
mod members;
mod text;
mod themes;

pub use faults::{Fault, Point, Power, Shape, Target, Timed};
pub use generate::Wish;
pub use members::{Members, Order};
pub use text::PlanError;
pub use themes::Theme;

/// A run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Decides every draw during the run.
    pub seed: u64,
    /// How many nodes the cluster begins with.
    pub nodes: u64,
    /// Nodes that come and go.
    #[serde(default)]
    pub members: Members,
    /// How long clients work and faults happen, in milliseconds of virtual time.
    pub run_ms: u64,
    /// What of the cluster heals in the end.
    pub ending: Ending,
    /// The nodes' settings.
    pub knobs: Knobs,
    /// What clients do.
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
    /// When all is well in the end, the store is made anew at the same addresses, and clients go on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub made_anew: bool,
    /// When each founder is upgraded from version 0.1.0; empty where all begin with this version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgrade_ms: Vec<u64>,
    /// How long clients have nothing to do, once all is well in the end.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub idle_ms: u64,
    /// What goes wrong, in order of time.
    pub faults: Vec<Timed>,
}

impl Plan {
    /// How many nodes there are, with those that are not members at the beginning.
    #[must_use]
    pub fn machines(&self) -> u64 {
        self.nodes + self.members.spares
    }
}

/// What heals before the final checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// Everything.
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
    /// The most bytes of entries handed out to be applied.
    pub apply_bytes: usize,
    /// A segment of the log ends at about this size.
    pub segment_bytes: u64,
    /// Segments grow by this much.
    pub preallocate_bytes: u64,
    /// Between a fact's arrival and the drain: what arrives meanwhile shares it.
    pub drain_us: u64,
    /// How long applying a batch takes.
    pub apply_us: u64,
    /// How often a node looks at its deadlines.
    pub tick_ms: u64,
    /// Messages between nodes go through the wire's codec.
    pub wire: bool,
    /// How many writes of a session may be unanswered.
    pub window: u64,
    /// How long a session lives without a sign.
    pub session_ttl_ms: u64,
    /// How often the cluster's clock advances.
    pub clock_interval_ms: u64,
    /// How many sessions there may be.
    pub max_sessions: u64,
    /// The longest value that an append may make.
    pub value_bytes: u64,
    /// The disks lie: a sync reports success and does nothing. This must be found; a
    /// campaign's canary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lying_disks: bool,
    /// Reads are answered under a lease where there is one. Clocks then keep to its margin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lease_reads: bool,
}

/// What clients do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// How many clients.
    pub clients: u64,
    /// How many keys.
    pub keys: u64,
    /// The calls after which a key is left for a new one, so that histories stay short.
    pub calls_per_key: u64,
    /// How many calls of a client may be open.
    pub outstanding: u64,
    /// The mean time between a client's calls.
    pub think_us: u64,
    /// How many of a hundred pauses are a hundred times as long.
    pub quiet_percent: u64,
    /// How long a call may take.
    pub deadline_ms: u64,
    /// How long a client waits for a word from a node before it leaves it.
    pub silence_ms: u64,
    /// How many of a hundred calls are reads.
    pub read_percent: u64,
    /// The longest value beside its token.
    pub padding_bytes: u64,
    /// The mean latency between a client and a node.
    pub latency_us: u64,
    /// How many of a million messages between clients and nodes take up to three seconds more.
    pub late_millionths: u64,
    /// How many of a hundred clients know only one node; every other of them follows no hint.
    pub stuck_percent: u64,
    /// How many of a hundred calls are the bank's, which are transactions and ranges.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub bank_percent: u64,
    /// How many of a thousand calls are made by a new program, which takes up the session of the one
    /// before.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub heirs_per_mille: u64,
    /// How many of a hundred writes that end as unknown are asked about again.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub resolved_percent: u64,
    /// How many of a hundred calls are a tenant's, which are about leases and about the past.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lease_percent: u64,
    /// How many of a hundred calls of a tenant are about the line of a lock.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub line_percent: u64,
    /// Whether there is one more client, which gives tokens to the others and takes them: 1 or 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub wardens: u64,
    /// Whether most of these tokens are for some keys only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub limited_tokens: bool,
    /// How many of a hundred calls are an explorer's, which are put together at random.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub explorer_percent: u64,
    /// How many more clients there are that only watch.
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
    /// Links are streams, as websockets are: in order, nothing lost but with the connection.
    /// Otherwise every message goes its own way.
    pub streams: bool,
    /// The shortest delay.
    pub delay_us: u64,
    /// The mean of what comes on top.
    pub jitter_us: u64,
    /// How many of a million messages are lost (streams: break the connection).
    pub loss_millionths: u64,
    /// How many of a million messages arrive twice.
    pub duplicate_millionths: u64,
    /// How many of a million messages take a hundred times as long.
    pub late_millionths: u64,
}

/// Checkpoints, and snapshots for followers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upkeep {
    /// The entries after which a checkpoint is made, ...
    pub snapshot_entries: u64,
    /// ... or their bytes, whichever is first.
    pub snapshot_bytes: usize,
    /// The entries that stay in the log behind a checkpoint.
    pub trailing_entries: u64,
    /// The size of a piece of a snapshot.
    pub piece_bytes: usize,
    /// A piece without an answer is sent again after so long.
    pub resend_ms: u64,
    /// How long it takes until a checkpoint is durable.
    pub store_us: u64,
    /// The most bytes of entries in memory beside what is not applied.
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
    /// How many events of the history are told at a time to watches that are behind.
    #[serde(default = "plenty")]
    pub part_events: usize,
    /// Whether a start loads only a piece of the log, however short the log is.
    #[serde(default)]
    pub loads_in_pieces: bool,
}

/// More than any run writes.
fn plenty() -> usize {
    1 << 30
}

/// As if there were none.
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
    /// The mean of what comes on top.
    pub jitter_us: u64,
    /// How many of a million syncs take a hundred times as long.
    pub slow_millionths: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_survives_its_text() {
        for seed in 0..300 {
            let plan = Plan::of_seed(seed, Wish::default());
            let text = plan.to_text();
            assert_eq!(Plan::from_text(&text).unwrap(), plan, "{text}");
        }
    }

    #[test]
    fn every_kind_of_fault_is_drawn() {
        let plans = (0..400).map(|seed| Plan::of_seed(seed, Wish::default()));
        let drawn: Vec<Timed> = plans.flat_map(|plan| plan.faults).collect();
        for kind in Fault::KINDS {
            assert!(drawn.iter().any(|timed| timed.fault.kind() == *kind), "never: {kind}");
        }
    }
}
