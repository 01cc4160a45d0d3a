//! The faults that a plan can contain.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Order;
use crate::chance::Chance;

/// A fault and its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timed {
    /// When, in milliseconds of virtual time.
    pub at_ms: u64,
    /// Selects the fault's own random stream, so that it behaves the same in a shrunk plan.
    pub id: u64,
    /// The fault.
    #[serde(flatten)]
    pub fault: Fault,
}

/// A fault to inject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// A node crashes and restarts after a while.
    Crash {
        /// The affected node.
        node: Target,
        /// Which unsynced data survives.
        power: Power,
        /// How long the node is down.
        down_ms: u64,
    },
    /// A node crashes when it next reaches a crash point.
    CrashAt {
        /// The affected node.
        node: Target,
        /// The crash point.
        point: Point,
        /// Which unsynced data survives.
        power: Power,
        /// How long the node is down.
        down_ms: u64,
    },
    /// A node crashes repeatedly, each time shortly after starting.
    CrashLoop {
        /// The affected node.
        node: Target,
        /// The number of crashes.
        times: u64,
        /// The time between two crashes.
        every_ms: u64,
        /// Which unsynced data survives.
        power: Power,
    },
    /// All nodes crash at once.
    CrashAll {
        /// Which unsynced data survives.
        power: Power,
        /// Roughly how long each node is down.
        down_ms: u64,
    },
    /// A node is paused, then processes everything that has queued up.
    Pause {
        /// The affected node.
        node: Target,
        /// How long the fault lasts.
        ms: u64,
    },
    /// A node's processor is slow.
    Slow {
        /// The affected node.
        node: Target,
        /// The slowdown factor.
        factor: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// One direction of one link is cut.
    Cut {
        /// The sender.
        from: Target,
        /// The receiver.
        to: Target,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Many links are cut.
    Partition {
        /// Which links are cut.
        shape: Shape,
        /// How long the fault lasts.
        ms: u64,
    },
    /// The leader's peer connections break and stay down for a while. The other nodes notice at
    /// once, while the leader still believes that it leads.
    Usurp {
        /// How long the fault lasts.
        ms: u64,
    },
    /// The connections between two nodes break, and messages in flight are lost.
    Reset {
        /// The first node.
        a: Target,
        /// The second node.
        b: Target,
    },
    /// Messages of one direction wait, then all arrive at once.
    Clog {
        /// The sender.
        from: Target,
        /// The receiver.
        to: Target,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Every link loses and duplicates many messages.
    Storm {
        /// The percentage of messages that are lost.
        loss_percent: u64,
        /// The percentage of messages that arrive twice.
        duplicate_percent: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// Old messages are delivered again.
    Replay {
        /// The number of messages.
        messages: u64,
    },
    /// A disk's syncs hang.
    Stall {
        /// The affected node.
        node: Target,
        /// How long the fault lasts.
        ms: u64,
    },
    /// A disk's next sync fails.
    SyncError {
        /// The affected node.
        node: Target,
        /// How long the node is down then.
        down_ms: u64,
        /// Whether the power also fails before the restart, which discards the page cache.
        power: bool,
    },
    /// A disk's next write fails.
    WriteError {
        /// The affected node.
        node: Target,
        /// How long the node is down then.
        down_ms: u64,
    },
    /// A disk is full for a while. The node keeps crashing and restarting until there is space.
    Full {
        /// The affected node.
        node: Target,
        /// The free space that is left.
        bytes: u64,
        /// How long the fault lasts.
        ms: u64,
    },
    /// A node's log is damaged, mostly while it is down. The node must repair that, or else stay
    /// down.
    Rot {
        /// The affected node.
        node: Target,
    },
    /// A node crashes and its disk is wiped. The node stays down.
    Wipe {
        /// The affected node.
        node: Target,
    },
    /// A node crashes and loses its checkpoint. It must get the trimmed part of its log from the
    /// leader as a snapshot, and keeps voting meanwhile.
    LoseCheckpoint {
        /// The affected node.
        node: Target,
        /// How long the node is down.
        down_ms: u64,
    },
    /// A bit of a value flips in a node's memory. The node finds it when that value would leave
    /// memory, or by its scrub.
    FlipBit {
        /// The affected node.
        node: Target,
        /// How long the scrub takes to get there.
        ms: u64,
    },
    /// A running node's checkpoint becomes unreadable.
    DamageCheckpoint {
        /// The affected node.
        node: Target,
        /// How long the scrub takes to find that.
        ms: u64,
    },
    /// A node's state begins to differ from the others', and matches its own hashes.
    GoWrong {
        /// The affected node.
        node: Target,
        /// How long it takes to set that state aside, once it is found.
        ms: u64,
    },
    /// A node's state machine stops, while the rest of the node works.
    Freeze {
        /// The affected node.
        node: Target,
        /// How long the fault lasts.
        ms: u64,
    },
    /// An operator wants a checkpoint now.
    Checkpoint {
        /// The affected node.
        node: Target,
    },
    /// A node's clock jumps ahead.
    ClockJump {
        /// The affected node.
        node: Target,
        /// The size of the jump.
        ms: u64,
    },
    /// A node is asked to step down.
    StepDown {
        /// The affected node.
        node: Target,
    },
    /// The leader is asked to transfer leadership.
    Transfer {
        /// The target. If it already leads, it picks the best successor.
        to: Target,
    },
    /// An operator changes the members.
    Members(Order),
    /// A client's connection breaks.
    ClientReset {
        /// Which client.
        client: u64,
    },
    /// A client's connection goes silent without being closed.
    ClientSilence {
        /// Which client.
        client: u64,
        /// Whether the client's requests still arrive.
        requests_arrive: bool,
    },
}

impl Fault {
    /// The name under which the ledger counts this fault.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Fault::Crash { power: Power::Process, .. } => "process killed",
            Fault::Crash { .. } => "power lost",
            Fault::CrashAt { .. } => "killed at a point",
            Fault::CrashLoop { .. } => "restart loop",
            Fault::CrashAll { .. } => "all killed at once",
            Fault::Pause { .. } => "paused",
            Fault::Slow { .. } => "slow processor",
            Fault::Cut { .. } => "one-way cut",
            Fault::Partition { shape, .. } => shape.kind(),
            Fault::Usurp { .. } => "leader disconnected",
            Fault::Reset { .. } => "connection reset",
            Fault::Clog { .. } => "clogged link",
            Fault::Storm { .. } => "loss and duplication",
            Fault::Replay { .. } => "old messages replayed",
            Fault::Stall { .. } => "disk stalled",
            Fault::SyncError { .. } => "sync failed",
            Fault::WriteError { .. } => "write failed",
            Fault::Full { .. } => "disk full",
            Fault::Rot { .. } => "bit rot",
            Fault::Wipe { .. } => "disk wiped",
            Fault::LoseCheckpoint { .. } => "checkpoint lost",
            Fault::FlipBit { .. } => "bit flipped in memory",
            Fault::DamageCheckpoint { .. } => "checkpoint damaged",
            Fault::GoWrong { .. } => "state gone wrong",
            Fault::Freeze { .. } => "state machine frozen",
            Fault::Checkpoint { .. } => "checkpoint asked for",
            Fault::ClockJump { .. } => "clock jumped",
            Fault::StepDown { .. } => "told to step down",
            Fault::Transfer { .. } => "told to hand over",
            Fault::Members(order) => order.kind(),
            Fault::ClientReset { .. } => "client cut off",
            Fault::ClientSilence { .. } => "client unheard",
        }
    }

    /// Every kind, in the order of the ledger's table.
    pub const KINDS: &'static [&'static str] = &[
        "process killed",
        "power lost",
        "killed at a point",
        "restart loop",
        "all killed at once",
        "paused",
        "slow processor",
        "one-way cut",
        "partition: isolated node",
        "partition: halves",
        "partition: bridge",
        "partition: chain",
        "partition: ring",
        "leader disconnected",
        "connection reset",
        "clogged link",
        "loss and duplication",
        "old messages replayed",
        "disk stalled",
        "sync failed",
        "write failed",
        "disk full",
        "bit rot",
        "disk wiped",
        "checkpoint lost",
        "bit flipped in memory",
        "checkpoint damaged",
        "state gone wrong",
        "state machine frozen",
        "checkpoint asked for",
        "clock jumped",
        "told to step down",
        "told to hand over",
        "member added",
        "learner promoted",
        "voter demoted",
        "member removed",
        "member replaced",
        "members swapped",
        "client cut off",
        "client unheard",
    ];
}

/// Selects a node by id or by its current role. Written as `n2`, `leader` or `follower1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Target {
    /// By number.
    Node(u64),
    /// The leader of the highest term; node 1 while there is none.
    Leader,
    /// The n-th node other than the leader, counted from 1.
    Follower(u64),
}

/// Draws a target, with a preference for the leader.
pub(super) fn target(chance: &mut Chance, nodes: u64) -> Target {
    match chance.below(5) {
        0 | 1 => Target::Leader,
        2 => Target::Follower(chance.between(1, nodes.saturating_sub(1).max(1))),
        _ => Target::Node(chance.between(1, nodes)),
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Node(id) => write!(f, "n{id}"),
            Target::Leader => f.write_str("leader"),
            Target::Follower(place) => write!(f, "follower{place}"),
        }
    }
}

impl FromStr for Target {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let number = |digits: &str| digits.parse().ok().filter(|number| *number > 0);
        let found = match text {
            "leader" => Some(Target::Leader),
            _ => match text.strip_prefix("follower") {
                Some(place) => number(place).map(Target::Follower),
                None => text.strip_prefix('n').and_then(number).map(Target::Node),
            },
        };
        found.ok_or_else(|| format!("`{text}` is not a valid node: write n1, leader or follower1"))
    }
}

impl TryFrom<String> for Target {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Target> for String {
    fn from(target: Target) -> String {
        target.to_string()
    }
}

/// Which unsynced data a disk keeps in a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Power {
    /// Everything: the process crashed, but the machine keeps running.
    Process,
    /// Nothing.
    Synced,
    /// A random prefix.
    Prefix,
    /// Random pieces.
    Subset,
    /// A random prefix, and part of the next piece.
    Torn,
}

/// A crash point: a moment between two actions of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Point {
    /// After a drain, before acting on its output.
    Drained,
    /// After some of the messages have left.
    BetweenMessages,
    /// After a `Persist` is handed to the log, before any of it is written.
    Handed,
    /// In the middle of the write and sync of the log.
    InSync,
    /// After a sync, before it is reported.
    Synced,
    /// Some of the messages that waited for the sync have left.
    BetweenPromises,
    /// After sending the messages that waited for a sync, before notifying the core.
    Promised,
    /// In the middle of applying.
    BetweenApplies,
    /// After applying entries, before answering clients.
    Applied,
    /// Right after the disk was read at a start.
    Started,
    /// A checkpoint is about to be durable.
    Capturing,
    /// After a checkpoint is durable, before notifying the core.
    Captured,
    /// After accepting a snapshot, before storing it.
    Accepted,
    /// Right after storing a snapshot as the durable checkpoint.
    Installed,
    /// After loading a snapshot as the state, before notifying the core.
    Replaced,
    /// Right after trimming the log.
    Trimmed,
}

impl Point {
    /// Every point.
    pub const ALL: &'static [Point] = &[
        Point::Drained,
        Point::BetweenMessages,
        Point::Handed,
        Point::InSync,
        Point::Synced,
        Point::BetweenPromises,
        Point::Promised,
        Point::BetweenApplies,
        Point::Applied,
        Point::Started,
        Point::Capturing,
        Point::Captured,
        Point::Accepted,
        Point::Installed,
        Point::Replaced,
        Point::Trimmed,
    ];
}

/// Which links a partition cuts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Shape {
    /// One node is cut off in both directions.
    Isolated(Target),
    /// Two groups. The bits of the number select the nodes of the first group.
    Halves(u64),
    /// Two groups that are connected only through this node.
    Bridge(Target),
    /// Each node reaches only the previous and the next node.
    Chain,
    /// As a chain, and the last reaches the first.
    Ring,
}

impl Shape {
    fn kind(self) -> &'static str {
        match self {
            Shape::Isolated(_) => "partition: isolated node",
            Shape::Halves(_) => "partition: halves",
            Shape::Bridge(_) => "partition: bridge",
            Shape::Chain => "partition: chain",
            Shape::Ring => "partition: ring",
        }
    }
}
