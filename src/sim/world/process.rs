//! What a running node holds in memory, and loses when it crashes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::floor::Floor;
use quorate_core::kv::{Changes, ReadOp, Spill, StateMachine};
use quorate_core::raft::{Persist, Status};
use quorate_core::replica::{self, Apply, Asked, Proposal, Reads, Replica, Shared};
use quorate_core::types::{Index, Moment, NodeId, Ticket};
use quorate_core::wal::Wal;
use quorate_core::watch::Publisher;

use super::snapshots::{Incoming, Sending};
use super::tunnels::Relays;
use crate::host::{self, Address};

pub(super) type Host = host::Host<Reply, Question>;
pub(super) type Input = replica::Input<Host>;

/// A running node.
pub(super) struct Process {
    pub(super) replica: Replica<Host>,
    pub(super) reads: Reads<Question>,
    pub(super) shared: Arc<Shared>,
    pub(super) wal: Wal,
    pub(super) state: StateMachine,
    pub(super) floor: Floor,
    pub(super) publisher: Publisher,
    pub(super) spill: Spill,
    /// False in a run without small limits, and on a node of an older version.
    pub(super) has_quota: bool,
    /// Whether watches are catching up from the history, one part at a time.
    pub(super) catches_up: bool,
    /// Whether the data directory was lost at the last tick.
    pub(super) is_secluded: bool,
    /// The last write that the checkers know.
    pub(super) staged: u64,
    /// The status that the core last reported.
    pub(super) status: Status,
    /// When the process started, by the node's clock.
    pub(super) since: Moment,
    /// A drain is scheduled.
    pub(super) dirty: bool,
    /// Changes that are queued for the log.
    pub(super) handed: VecDeque<Persist>,
    /// Changes that are being written and synced.
    pub(super) syncing: Vec<Persist>,
    /// A trim that waits for a truncation among these changes.
    pub(super) trim_after: Option<Index>,
    /// Work that is queued for the state machine.
    pub(super) work: VecDeque<Work>,
    /// Checkpoints that are waiting to be written, in order.
    pub(super) storing: VecDeque<Storing>,
    /// Whether the first entry of `storing` is being written.
    pub(super) stores: bool,
    /// The followers that need a snapshot.
    pub(super) targets: Vec<NodeId>,
    /// How many pieces of snapshots it has sent.
    pub(super) pieces: u64,
    /// Snapshots on their way out.
    pub(super) sending: BTreeMap<NodeId, Sending>,
    /// The snapshot that is coming in.
    pub(super) incoming: Option<Incoming>,
    /// A complete snapshot that the core has not yet accepted or rejected.
    pub(super) received: Option<StateMachine>,
    /// Whether an accepted snapshot is waiting to be installed.
    pub(super) installs: bool,
    /// The connections with a write that was refused because of an earlier one.
    pub(super) held_up: BTreeSet<u64>,
    pub(super) relays: Relays,
    /// Reads that arrived since the last drain and may use the read lease.
    pub(super) leased: Vec<Ticket>,
    /// The time until which the core is idle, according to its last drain.
    pub(super) rests_until: Option<Moment>,
}

/// A piece of work for the state machine.
pub(super) enum Work {
    /// Entries with their requests, and the ticket of each entry that this node has proposed.
    Apply(Apply<Reply>, Vec<(Index, Ticket)>),
    /// Answer these repeated writes.
    Recall(Vec<Proposal<Reply>>),
    /// Find the first replies of these writes.
    LookUp(Vec<Bytes>),
    /// Make a checkpoint of the state as it is then.
    Capture,
    /// Replace the state with a snapshot.
    Install(Box<StateMachine>),
}

/// A checkpoint that is waiting to be written.
pub(super) struct Storing {
    pub(super) state: StateMachine,
    /// The changes since the previous checkpoint; `None` when installing a snapshot.
    pub(super) changes: Option<Changes>,
}

/// Who waits for the answer to a command.
#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// A request of the connection with this number and window. See
    /// [`Fact::Weighed`](crate::facts::Fact::Weighed) for `reached`.
    Client {
        conn: (u64, u64),
        id: u64,
        reached: Index,
    },
    /// An operator's membership change.
    Change,
    Nobody,
}

impl Address for Reply {
    fn connection(&self) -> Option<&(u64, u64)> {
        if let Self::Client { conn, .. } = self { Some(conn) } else { None }
    }
}

/// A read of a connection.
#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) conn: u64,
    pub(super) id: u64,
    pub(super) op: ReadOp,
}

impl Asked for Question {
    fn read(&self) -> Option<&ReadOp> {
        Some(&self.op)
    }
}
