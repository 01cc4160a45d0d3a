//! The inputs and the effects of a [`Replica`](super::Replica).

use std::time::Duration;

use bytes::Bytes;

use super::Host;
use crate::write_order::WritePosition;
use quorate_protocol::types::{
    Change, Entry, Index, Member, MemberRole, Membership, NodeId, Position,
};
use quorate_protocol::wire::client::{Admin, Failure, OpResult, Success};
use quorate_raft::{self as raft, Fetch, Install, Message, Note, Persist};
use quorate_state::kv::{Claim, StateMachine, Timed};

/// A command, with the handle that receives its result.
pub struct Proposal<R> {
    /// The encoded command.
    pub command: Bytes,
    /// Receives the result.
    pub reply: R,
    /// For a write from a websocket client, its place in that connection's order.
    pub place: Option<WritePosition>,
}

/// An operation that an operator can request.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Change the members.
    ChangeMembers {
        /// The changes, which are applied together.
        changes: Vec<Change>,
        /// Proceed even if a quorum may be unreachable afterwards.
        force: bool,
    },
    /// Hand leadership over.
    TransferLeadership {
        /// The new leader; `None` picks the most up-to-date voter.
        to: Option<NodeId>,
    },
    /// Write a checkpoint.
    Checkpoint,
}

impl Operation {
    /// The same operation, without the checks that protect the quorum.
    #[must_use]
    pub fn forced(mut self) -> Self {
        if let Self::ChangeMembers { force, .. } = &mut self {
            *force = true;
        }
        self
    }
}

impl From<Admin> for Operation {
    fn from(admin: Admin) -> Self {
        let (changes, force) = match admin {
            Admin::TransferLeadership { to } => {
                return Operation::TransferLeadership { to: (to.0 != 0).then_some(to) };
            }
            Admin::Snapshot => return Operation::Checkpoint,
            Admin::AddMember { id, peer, client, standby } => {
                let role = if standby { MemberRole::Standby } else { MemberRole::Learner };
                (Change::Add(Member { role, ..Member::voter(id, peer, client) }), false)
            }
            Admin::PromoteMember { id, force } => (Change::Promote(id), force),
            Admin::RemoveMember { id, force } => (Change::Remove(id), force),
            Admin::MoveMember { id, peer, client } => (Change::Move { id, peer, client }, false),
        };
        Operation::ChangeMembers { changes: vec![changes], force }
    }
}

/// A request's result, and the log index at which it took effect (0 for none).
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The index of the entry, or of the read point.
    pub index: Index,
    /// The result.
    pub result: OpResult,
}

impl Outcome {
    /// The outcome of a request at this index.
    #[must_use]
    pub fn at(index: Index, result: OpResult) -> Self {
        Self { index, result }
    }

    /// The outcome of a request that has no place in the log.
    #[must_use]
    pub fn failed(failure: Failure) -> Self {
        Self::at(Index(0), Err(failure))
    }

    pub(super) fn done() -> Self {
        Self::at(Index(0), Ok(Success::Empty))
    }
}

/// What the state says of a write that a leader holds.
#[derive(Clone, Debug)]
pub enum Lookup {
    /// It is a retry, and this was its outcome.
    Retry(Outcome),
    /// It is not a retry, and executing it would add this much.
    New(Claim),
}

/// How far the state machine has got.
#[derive(Clone, Copy, Debug)]
pub struct Applied {
    /// The last applied entry.
    pub position: Position,
    /// A summary of the sessions and leases that can expire.
    pub timed: Timed,
    /// Whether the entries advanced the cluster's clock.
    pub moved_clock: bool,
    /// How long it took to apply them.
    pub took: Duration,
}

impl Applied {
    /// The report after some entries, before which the cluster's clock was at `clock_ms`.
    #[must_use]
    pub fn of(state: &StateMachine, clock_ms: u64, took: Duration) -> Self {
        let moved_clock = state.clock_ms() != clock_ms;
        Self { position: state.position(), timed: state.timed(), moved_clock, took }
    }
}

/// What happens to a replica.
pub enum Input<H: Host> {
    /// Time has passed, and the periodic work is due.
    Tick,
    /// Clients' commands, to be appended in this order.
    Propose(Vec<Proposal<H::Reply>>),
    /// The [repeats](Effects::repeats) that their sessions could not answer, so they need a new
    /// entry.
    ProposeAgain(Vec<Proposal<H::Reply>>),
    /// The result of [`Effects::look_up`].
    LookedUp(Vec<Lookup>),
    /// Linearizable reads.
    Read {
        /// The reads.
        questions: Vec<H::Question>,
        /// Whether a leader with a read lease may answer without asking anybody.
        may_use_lease: bool,
    },
    /// Leases to renew, each with the question that is answered afterwards.
    Renew(Vec<(u64, H::Question)>),
    /// An operator's request.
    Operate(Operation, H::Reply),
    /// The process will stop soon, so another node should lead.
    HandOver,
    /// Refuse all further requests.
    Stop {
        /// Also give up leadership, which fails the requests that still wait.
        steps_down: bool,
    },
    /// The state machine has applied entries.
    Applied(Applied),
    /// A snapshot has replaced the state.
    Installed {
        /// The snapshot's last entry.
        position: Position,
        /// A summary of the sessions and leases that can expire.
        timed: Timed,
        /// How long the next checkpoint may wait.
        rest: Duration,
    },
    /// The disk has no room for a checkpoint of the state at this entry. A newer state may fit.
    CheckpointPostponed(Position),
    /// What a peer or a disk reports. Only the replica itself may create inputs with tickets.
    Raft(raft::Input),
}

impl<H: Host> From<raft::Input> for Input<H> {
    fn from(input: raft::Input) -> Self {
        Self::Raft(input)
    }
}

/// Committed entries, and the requests that wait for them.
pub struct Apply<R> {
    /// The entries, in order.
    pub entries: Vec<Entry>,
    /// The requests, in the order of their indexes.
    pub waiting: Vec<(Index, R)>,
}

/// What the caller must do, in this order. See [`raft::Effects`] for the fields that both types
/// have.
pub struct Effects<H: Host> {
    /// Why the process must end at once. There are no other effects then.
    pub halt: Option<String>,
    /// The membership, if it has changed. The messages may be for its new members.
    pub membership: Option<Membership>,
    /// Events to log.
    pub notes: Vec<Note>,
    /// Messages to send at once.
    pub messages: Vec<(NodeId, Message)>,
    /// Data to make durable, in order.
    pub persists: Vec<Persist>,
    /// Entries to apply.
    pub apply: Option<Apply<H::Reply>>,
    /// Renewals, for [`Reads::ask`](super::Reads::ask).
    pub renewed: Vec<(Index, H::Question)>,
    /// Commands to [look up](super::look_up) after the entries are applied.
    pub look_up: Option<Vec<Bytes>>,
    /// Whether to make a checkpoint after the entries are applied.
    pub capture: bool,
    /// Repeated writes to [recall](super::recall) after the entries are applied.
    pub repeats: Vec<Proposal<H::Reply>>,
    /// The log may drop the entries up to this index.
    pub trim: Option<Index>,
    /// Entries to read from disk.
    pub fetches: Vec<Fetch>,
    /// All followers that need a snapshot, if that list has changed.
    pub snapshots: Option<Vec<NodeId>>,
    /// Whether to install a received snapshot.
    pub install: Option<Install>,
    /// Confirmed reads, for [`Reads::ask`](super::Reads::ask).
    pub reads: Vec<(Index, H::Question)>,
    /// Answers to send in this order.
    pub answers: Vec<(H::Reply, Outcome)>,
    /// Refused reads and renewals.
    pub refused: Vec<(H::Question, Failure)>,
    /// How long a sample of the writes took to commit.
    pub write_took: Option<Duration>,
}

impl<H: Host> Default for Effects<H> {
    fn default() -> Self {
        Self {
            halt: None,
            membership: None,
            notes: Vec::new(),
            messages: Vec::new(),
            persists: Vec::new(),
            apply: None,
            renewed: Vec::new(),
            look_up: None,
            capture: false,
            repeats: Vec::new(),
            trim: None,
            fetches: Vec::new(),
            snapshots: None,
            install: None,
            reads: Vec::new(),
            answers: Vec::new(),
            refused: Vec::new(),
            write_took: None,
        }
    }
}

impl<H: Host> Effects<H> {
    pub(super) fn refuse(&mut self, all: impl IntoIterator<Item = H::Question>, why: &Failure) {
        self.refused.extend(all.into_iter().map(|question| (question, why.clone())));
    }
}
