//! What a running node holds in memory, and loses when it crashes.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::capacity::Capacities;
use quorate_core::floor::Floor;
use quorate_core::gateway::Doubts;
use quorate_core::kv::{Changes, Pacemaker, ReadOp, Spill, StateMachine};
use quorate_core::order::{Order, Place};
use quorate_core::raft::{Apply, Node, Persist, Refusal, Status};
use quorate_core::types::{Index, Moment, NodeId, Ticket};
use quorate_core::wal::Wal;
use quorate_core::watch::Publisher;

use super::doubts::Proposal;
use super::snapshots::{Incoming, Sending};
use super::tunnels::Relays;

/// A running node.
pub(super) struct Process {
    pub(super) node: Node,
    pub(super) wal: Wal,
    pub(super) state: StateMachine,
    pub(super) floor: Floor,
    pub(super) publisher: Publisher,
    pub(super) spill: Spill,
    /// `None` in a run without small limits, and on a node of an older version.
    pub(super) capacities: Option<Capacities>,
    /// Whether watches are catching up from the history, one part at a time.
    pub(super) catches_up: bool,
    pub(super) pacemaker: Pacemaker,
    /// The wall clock that it has last proposed.
    pub(super) time_ms: Option<u64>,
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
    pub(super) tickets: BTreeMap<Ticket, Waiting>,
    pub(super) next_ticket: u64,
    pub(super) awaited: Awaited,
    pub(super) doubts: Doubts<Proposal>,
    pub(super) relays: Relays,
    /// Reads that arrived since the last drain and may use the read lease.
    pub(super) leased: Vec<Ticket>,
    /// The time until which the core is idle, according to its last drain.
    pub(super) rests_until: Option<Moment>,
    /// Reads whose index is not applied yet.
    pub(super) reads: BTreeMap<Index, Vec<Question>>,
    /// Leases renewed since the last clock advance, each with the request that awaits the answer.
    pub(super) renewals: Vec<(u64, Question)>,
}

/// A piece of work for the state machine.
pub(super) enum Work {
    Apply(Apply),
    /// Answer these repeated writes.
    Recall(Vec<(Ticket, bytes::Bytes)>),
    /// Find the first replies of the oldest held writes, of which there are this many.
    LookUp(usize),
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

/// The request that a ticket belongs to.
#[derive(Clone, Debug)]
pub(super) enum Waiting {
    /// A connection's request that needs a log entry. `place` is set for a client's write.
    Write { conn: u64, id: u64, place: Option<Place> },
    /// A read.
    Read(Question),
    /// The renewal requests that this entry answers.
    Renewed(Vec<Question>),
    /// An operator's membership change.
    Change,
    /// No answer is needed.
    Nobody,
}

/// A read of a connection.
#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) conn: u64,
    pub(super) id: u64,
    pub(super) op: ReadOp,
}

/// The refused writes whose retries a process is waiting for.
#[derive(Default)]
pub(super) struct Awaited {
    /// By the connection's number.
    pub(super) orders: BTreeMap<u64, Order>,
    /// How many of the core's refusals since its last drain are recorded in `orders`.
    noted: usize,
    /// The connection and id of each later write that will be refused at the next drain.
    pub(super) refused: Vec<(u64, u64)>,
}

impl Awaited {
    fn note(
        &mut self,
        refused: &[(Ticket, Refusal)],
        tickets: &BTreeMap<Ticket, Waiting>,
        window: u64,
    ) {
        for (ticket, why) in refused.iter().skip(self.noted) {
            if let Some(Waiting::Write { conn, place: Some(place), .. }) = tickets.get(ticket) {
                let order = self.orders.entry(*conn).or_insert_with(|| Order::new(window));
                order.refused(*place, *why);
            }
        }
        self.noted = refused.len();
    }
}

impl Process {
    /// Records the core's refusals. Call this before proposing anything else.
    pub(super) fn note_refused(&mut self, window: u64) {
        self.awaited.note(self.node.refused(), &self.tickets, window);
    }

    /// Records the refusals in a drain's output, which empties the core's list.
    pub(super) fn note_drained(&mut self, refused: &[(Ticket, Refusal)], window: u64) {
        self.awaited.note(refused, &self.tickets, window);
        self.awaited.noted = 0;
    }
}
