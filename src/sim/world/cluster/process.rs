//! What a running node holds in memory, and loses when it crashes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::applied_watermark::AppliedWatermark;
use quorate_core::gateway::{Dispatcher, Round};
use quorate_core::replica::{self, Apply, Asked, Outcome, Proposal, Reads, Replica, Shared};
use quorate_core::wal::Wal;
use quorate_protocol::types::{Entry, Index, Moment, NodeId, Position, Term, Ticket};
use quorate_protocol::wire::client::OpResult;
use quorate_raft::{self as raft, Message, Persist, Shortcut, Status};
use quorate_state::kv::{Changes, ReadOp, Repack, Spill, StateMachine};
use quorate_state::watch::{Notice, Publisher};

use super::audit::checkpoint_schedule::Schedule;
use super::audit::unanswered_requests::Waits;
use super::damage::{Damage, Flip};
use super::snapshots::{Incoming, Sending};
use super::timer_checks::Timers;
use crate::coverage::{Coverage, Sometimes};
use crate::host::{self, Address};
use crate::world::server::tunnels::Relays;

pub(crate) type Host = host::Host<Reply, Question>;
pub(crate) type Input = replica::Input<Host>;

/// A running node.
pub(crate) struct Process {
    pub(crate) replica: Replica<Host>,
    pub(crate) dispatcher: Dispatcher<Reply, Question>,
    pub(crate) reads: Reads<Question>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) wal: Wal,
    pub(crate) state: StateMachine,
    /// What is [wrong](super::corruption_check) with the hash of the state; 0 if it is right.
    pub(crate) error: u64,
    pub(crate) damage: Damage,
    pub(crate) repack: Repack,
    pub(crate) frozen: Range<u64>,
    pub(crate) watermark: AppliedWatermark,
    pub(crate) publisher: Publisher,
    pub(crate) spill: Spill,
    pub(crate) waits: Waits,
    pub(crate) schedule: Schedule,
    /// Whether an orderly stop has begun.
    pub(crate) is_leaving: bool,
    /// Whether that stop has reached its last step.
    pub(crate) refuses_requests: bool,
    /// See [`Fact::Admits`](crate::facts::Fact::Admits).
    pub(crate) has_followed: bool,
    /// False in a run without small limits.
    pub(crate) has_quota: bool,
    /// Whether watches are catching up from the history, one part at a time.
    pub(crate) catches_up: bool,
    /// Whether the data directory was missing at the last tick.
    pub(crate) is_secluded: bool,
    /// The sequence number of the last `Persist` that was reported to the checkers.
    pub(crate) staged: u64,
    /// The status that the core last reported.
    pub(crate) status: Status,
    /// When the process started, by the node's clock.
    pub(crate) since: Moment,
    /// A drain is scheduled.
    pub(crate) dirty: bool,
    /// Changes that are queued for the log.
    pub(crate) handed: VecDeque<Persist>,
    /// Changes that are being written and synced.
    pub(crate) syncing: Vec<Persist>,
    /// A trim that waits for a truncation among these changes.
    pub(crate) trim_after: Option<Index>,
    /// Work that is queued for the state machine.
    pub(crate) work: VecDeque<Work>,
    /// Checkpoints that are waiting to be written, in order.
    pub(crate) storing: VecDeque<Storing>,
    /// Whether the first entry of `storing` is being written.
    pub(crate) stores: bool,
    /// The followers that need a snapshot.
    pub(crate) targets: Vec<NodeId>,
    /// How many pieces of snapshots it has sent.
    pub(crate) pieces: u64,
    /// Snapshots on their way out.
    pub(crate) sending: BTreeMap<NodeId, Sending>,
    /// The snapshot that is coming in.
    pub(crate) incoming: Option<Incoming>,
    /// A complete snapshot that the core has not yet accepted or rejected, with its error.
    pub(crate) received: Option<(StateMachine, u64)>,
    /// Whether an accepted snapshot is waiting to be installed.
    pub(crate) installs: bool,
    /// The last index of that snapshot.
    pub(crate) accepted: Index,
    /// The connections with a write that was refused because of an earlier one.
    pub(crate) held_up: BTreeSet<u64>,
    pub(crate) relays: Relays,
    /// The applied index in the latest report to each peer.
    pub(crate) reported: BTreeMap<NodeId, Index>,
    /// `None` unless the process has a gateway.
    pub(crate) mailbox: Option<Mailbox>,
    /// Reads that arrived since the last drain and may use the read lease.
    pub(crate) leased: Vec<Ticket>,
    /// The time until which the core is idle, according to its last drain.
    pub(crate) rests_until: Option<Moment>,
}

impl Process {
    /// The hash that the node takes its state to have.
    pub(crate) fn hash(&self) -> u64 {
        self.state.hash() ^ self.error
    }
}

/// What a real process draws at random, to distinguish its writes without a session.
pub(crate) fn salt(node: NodeId, epoch: u64) -> u64 {
    (node.0 << 32) | epoch
}

/// The connection number that represents a process's gateway.
pub(crate) const GATEWAY: u64 = u64::MAX;
/// The one that represents its clients of etcd's API.
pub(crate) const ETCD: u64 = u64::MAX - 2;

/// The results that wait until the process's gateway takes them.
pub(crate) struct Mailbox {
    pub(crate) timers: Timers,
    /// The latest report of stored entries from each peer.
    pub(crate) reports: BTreeMap<NodeId, Position>,
    /// The commands that were applied, each with its result.
    pub(crate) applied: Vec<(Entry, OpResult)>,
    /// The answers to forwarded writes, each with the term in which it was given.
    pub(crate) answers: Vec<(Sender, Term, Outcome)>,
    /// The rounds of reads that the forwarder must confirm.
    pub(crate) rounds: Vec<Round>,
    /// The answers to the forwarder's requests for a read index, by their tags.
    pub(crate) confirmed: Vec<(u64, Outcome)>,
    /// The answers to reads of etcd's API, by the numbers of their calls.
    pub(crate) reads: Vec<(u64, Outcome)>,
    pub(crate) notices: Vec<Vec<(u64, Notice)>>,
    /// Whether events were left for the gateway's next step.
    pub(crate) has_unsent_events: bool,
}

impl Mailbox {
    pub(crate) fn new(timers: Timers) -> Self {
        Self {
            timers,
            reports: BTreeMap::new(),
            applied: Vec::new(),
            answers: Vec::new(),
            rounds: Vec::new(),
            confirmed: Vec::new(),
            reads: Vec::new(),
            notices: Vec::new(),
            has_unsent_events: false,
        }
    }

    /// Notes an input before the node gets it.
    pub(crate) fn stepped(&mut self, now: Moment, input: &raft::Input, own: &Status) {
        self.timers.stepped(now, input, own);
        if let raft::Input::Received { from, message } = input
            && let Message::Shortcut { term, step: Shortcut::Stored(index) } = *message
        {
            self.reports.insert(*from, Position { term, index });
        }
    }

    /// Counts the reports of earlier terms that cover `last`, which the present leader created.
    pub(crate) fn cover_old_reports(&self, last: Position, own: &Status, seen: &mut Coverage) {
        let Some(leader) = own.leader.filter(|_| last.term == own.term) else { return };
        let is_old = |report: &Position| report.term < last.term && report.index >= last.index;
        for (from, _) in self.reports.iter().filter(|(_, report)| is_old(report)) {
            match (own.membership.voters().count(), *from == leader) {
                (3, true) => seen.hit(Sometimes::OldReportOfTheLeader),
                (5, false) if leader != own.id => seen.hit(Sometimes::OldReportOfAPeer),
                _ => {}
            }
        }
    }
}

/// Identifies a forwarded request. Its answer never reaches a later process of the same node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) node: NodeId,
    pub(crate) epoch: u64,
    pub(crate) tag: u64,
}

/// A piece of work for the state machine.
pub(crate) enum Work {
    /// Entries with their requests, and the ticket of each entry that this node has proposed.
    Apply(Apply<Reply>, Vec<(Index, Ticket)>),
    /// Answer these repeated writes.
    Recall(Vec<Proposal<Reply>>),
    /// Find the first replies of these writes.
    LookUp(Vec<Bytes>),
    /// Make a checkpoint of the state as it is then.
    Capture,
    /// Replace the state with a snapshot that has this error.
    Install(Box<StateMachine>, u64),
}

/// A checkpoint that is waiting to be written.
pub(crate) struct Storing {
    pub(crate) state: StateMachine,
    /// The changes since the previous checkpoint; `None` when installing a snapshot.
    pub(crate) changes: Option<Changes>,
    pub(crate) error: u64,
    pub(crate) flip: Option<Flip>,
    /// Whether it was captured after a snapshot was accepted, which it must not overwrite.
    pub(crate) is_outdated: bool,
}

/// The caller that waits for the answer to a command.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// A client's request. `conn` is the connection's number and window. See
    /// [`Fact::Weighed`](crate::facts::Fact::Weighed) for `reached`.
    Client {
        conn: (u64, u64),
        id: u64,
        reached: Index,
    },
    Forwarded(Sender),
    /// An operator's membership change, with what the operator wants.
    Change(Vec<quorate_protocol::types::Change>),
    /// An operator's request for a checkpoint, with the applied index at its arrival.
    Checkpoint(Index),
    Nobody,
}

impl Address for Reply {
    fn connection(&self) -> Option<&(u64, u64)> {
        if let Self::Client { conn, .. } = self { Some(conn) } else { None }
    }
}

/// A read of a connection.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionRead {
    pub(crate) conn: u64,
    pub(crate) id: u64,
    pub(crate) op: ReadOp,
}

/// What waits for an index to be applied.
#[derive(Clone, Debug)]
pub(crate) enum Question {
    Read(ConnectionRead),
    /// The reads that the dispatcher holds.
    Round(Round),
    /// The forwarder's call with this tag.
    Forwarded(u64),
}

impl Question {
    /// Its connection and id. A round has none: each of its reads is followed by itself.
    pub(crate) fn name(&self) -> Option<(u64, u64)> {
        match self {
            Self::Read(read) => Some((read.conn, read.id)),
            Self::Round(_) => None,
            Self::Forwarded(tag) => Some((GATEWAY, *tag)),
        }
    }
}

impl Asked for Question {
    fn read(&self) -> Option<&ReadOp> {
        if let Self::Read(read) = self { Some(&read.op) } else { None }
    }
}
