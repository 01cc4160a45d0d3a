//! The inputs and outputs of a [`Node`](super::Node).

use std::time::Duration;

use bytes::Bytes;

use super::events::Note;
use super::leader::duplicates::Proposal;
use super::message::Message;
use crate::log::store::{Fetched, LogStore};
use crate::store::StoreError;
use crate::succession::bid::Surroundings;
use crate::types::{
    Change, ChangeRefusal, Entry, HardState, Index, Membership, NodeId, Position, Ticket,
};

/// An event or a request for the node to handle.
#[derive(Clone, Debug)]
pub enum Input {
    /// Time has passed. `drain` checks the deadlines, after all queued inputs.
    Tick,
    /// A message came in from a peer.
    Received {
        /// The sender.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A part of a long message came in from a peer.
    Arriving {
        /// The sender.
        from: NodeId,
    },
    /// Commands to append, each with its request's ticket. If one is refused, so are all after it.
    Propose(Vec<(Ticket, Bytes)>),
    /// Like `Propose`, but a write that this leader has already appended is returned in `repeats`.
    ProposeOnce(Vec<Proposal>),
    /// Linearizable reads, identified by their tickets.
    Read(Vec<Ticket>),
    /// The `Persist` with this sequence number and all earlier ones are durable.
    Persisted {
        /// The sequence number.
        seq: u64,
    },
    /// The state machine has applied everything up to this index.
    Applied {
        /// The applied index.
        index: Index,
    },
    /// The connection to a peer is up.
    Connected {
        /// The peer.
        peer: NodeId,
    },
    /// The connection to a peer is down. Messages in flight may be lost.
    Disconnected {
        /// The peer.
        peer: NodeId,
    },
    /// The incoming connection from a peer has closed, so the peer may have died.
    Silenced {
        /// The peer.
        peer: NodeId,
    },
    /// This node, or a peer that has connected, names the address at which other nodes reach it.
    Advertised {
        /// The node.
        node: NodeId,
        /// Its peer address, from its own configuration.
        address: String,
    },
    /// The process is about to stop: give up leadership and answer all pending requests.
    StepDown,
    /// Reads that may use the read lease. Without a valid read lease they are handled like `Read`.
    LeaseRead(Vec<Ticket>),
    /// An operator changes the membership. The ticket is answered when the change is complete.
    ChangeMembers {
        /// The request's ticket.
        ticket: Ticket,
        /// The changes, which are made together.
        changes: Vec<Change>,
        /// Proceed even if a learner to be promoted lags or too few voters are reachable.
        force: bool,
    },
    /// Transfer leadership to another voter.
    TransferLeadership {
        /// Answered when the transfer has succeeded or failed.
        ticket: Ticket,
        /// The target; `None` picks the nearest voter of the highest priority.
        to: Option<NodeId>,
    },
    /// An operator wants a checkpoint now.
    Checkpoint,
    /// The checkpoint is damaged, or wastes the space of a full disk. So another one is needed even
    /// without new entries.
    CheckpointDamaged,
    /// The log on disk is damaged, or wastes the space of a full disk, until it is trimmed through this
    /// entry. It is repeated until then.
    LogDamaged(Index),
    /// A checkpoint could not be saved, and is to be tried again.
    CaptureFailed,
    /// A checkpoint has become durable.
    Captured {
        /// The last entry that the checkpoint covers.
        position: Position,
        /// How long to delay the next checkpoint, unless it becomes urgent.
        rest: Duration,
        /// The size of the whole state at this checkpoint.
        state_bytes: u64,
    },
    /// The result of a `Fetch`.
    Fetched {
        /// The follower.
        peer: NodeId,
        /// The `after` of the `Fetch`.
        after: Index,
        /// The entries; `None` if the disk does not have them or cannot read them.
        found: Option<Fetched>,
    },
    /// Whether the disk is short of space. If so, no entries are kept for lagging members.
    ShortOfSpace(bool),
    /// Whether the state machine's thread has stopped responding. Without writes, nothing else
    /// would show that.
    StateSilent(bool),
    /// Whether the node may use its state. An installed snapshot does not change that by itself.
    Trust(crate::Trust),
    /// Another node reports that this index was committed in this term or an earlier one. This
    /// node can then apply it without waiting for the leader's next message.
    Committed(Position),
    /// Whether to send [`Message::Shortcut`], which all members must understand. Off at first.
    /// Safety does not depend on the members agreeing about it.
    Shortcuts(bool),
    /// Updates the facts from outside Raft that affect the choice of a successor.
    Surroundings(Surroundings),
    /// A distant member waits for the commands proposed so far: let followers commit them early.
    Expedite,
    /// This node has started to send a snapshot to a follower.
    SnapshotStarted {
        /// The follower.
        peer: NodeId,
        /// The snapshot's last index.
        index: Index,
    },
    /// A follower has installed a snapshot, or already had everything in it.
    SnapshotSent {
        /// The follower.
        peer: NodeId,
        /// The snapshot's last index.
        index: Index,
    },
    /// A chunk of a snapshot has arrived, so the entries that it covers need not be applied.
    SnapshotComes,
    /// A follower did not accept its snapshot.
    SnapshotFailed {
        /// The follower.
        peer: NodeId,
    },
    /// A complete snapshot has arrived, and its checksums are correct.
    SnapshotReceived {
        /// The last entry that the snapshot covers.
        position: Position,
        /// The membership in effect at that entry.
        membership: Membership,
    },
    /// The accepted snapshot is durable as this node's checkpoint, and the state machine uses it.
    Installed {
        /// The last entry that the snapshot covers.
        position: Position,
        /// How long to delay the next checkpoint, unless it becomes urgent.
        rest: Duration,
    },
}

/// The actions that the caller must perform, in this order.
#[derive(Debug, Default)]
pub struct Effects {
    /// Messages that may be sent at once.
    pub messages: Vec<(NodeId, Message)>,
    /// The data to make durable, and the messages to send afterwards.
    pub persist: Option<Persist>,
    /// The entries to apply, and the requests that wait for them.
    pub apply: Option<Apply>,
    /// Repeated writes whose first copy is in this `apply` or an earlier one. Answer each with the
    /// reply stored in its session, or else pass it to `Input::Propose`.
    pub repeats: Vec<(Ticket, Bytes)>,
    /// Reads, each with the index that must be applied before it is answered.
    pub reads: Vec<(Ticket, Index)>,
    /// Refused requests. Each ticket appears exactly once, here or in another field.
    pub refused: Vec<(Ticket, Refusal)>,
    /// Completed operator requests that have no log entry.
    pub done: Vec<Ticket>,
    /// Make a checkpoint after this `apply`, and send `Input::Captured` when it is durable. At most
    /// one checkpoint is in progress.
    pub capture: bool,
    /// The log may drop the entries up to this index, because a durable checkpoint covers them.
    pub trim: Option<Index>,
    /// Entries to read from disk, all from a `Persist` of an earlier drain. Answer each fetch with
    /// `Input::Fetched`.
    pub fetches: Vec<Fetch>,
    /// All followers that need a snapshot. Set only when the list changes.
    pub snapshots: Option<Vec<NodeId>>,
    /// Whether to install a received snapshot.
    pub install: Option<Install>,
    /// The membership in effect, whenever it changes.
    pub membership: Option<Membership>,
    /// Events to log for the operator.
    pub notes: Vec<Note>,
}

impl Effects {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
            && self.persist.is_none()
            && self.apply.is_none()
            && self.repeats.is_empty()
            && self.reads.is_empty()
            && self.refused.is_empty()
            && self.done.is_empty()
            && self.notes.is_empty()
            && !self.capture
            && self.trim.is_none()
            && self.fetches.is_empty()
            && self.snapshots.is_none()
            && self.install.is_none()
            && self.membership.is_none()
    }
}

/// A request to read the entries in `(after, to]` from disk. It must be answered before any later
/// `Persist` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The follower that lacks the entries, or this node itself. In the second case, the node stops
    /// if the entries cannot be read.
    pub peer: NodeId,
    /// The entry before the first one wanted.
    pub after: Index,
    /// The last entry that may be read.
    pub to: Index,
    /// The most entries to read.
    pub entries: usize,
    /// The most bytes to read. A larger entry may be returned on its own.
    pub bytes: usize,
}

/// The decision on a received snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Install {
    /// The last entry that the snapshot covers.
    pub position: Position,
    /// If true, save the snapshot as the checkpoint, give it to the state machine, and then send
    /// `Input::Installed`. If false, drop it: this node cannot use it or is installing another.
    pub accept: bool,
}

/// Changes to make durable together: first the truncation, then the hard state and the entries.
#[derive(Clone, Debug, Default)]
pub struct Persist {
    /// The sequence number, which `Input::Persisted` returns. It increases by one each time.
    pub seq: u64,
    /// The term and vote, if they changed.
    pub hard_state: Option<HardState>,
    /// Discard the log and restart it after this entry, the last one of an installed snapshot.
    pub reset: Option<Position>,
    /// Remove this entry and all after it.
    pub truncate_from: Option<Index>,
    /// The entries to append.
    pub entries: Vec<Entry>,
    /// Messages to send only after this and every earlier `Persist` is durable. Votes,
    /// acknowledgements and the requests of a new term are only ever sent this way.
    pub then: Vec<(NodeId, Message)>,
}

impl Persist {
    /// Stages all changes in a crash-safe order. The term is saved before the entries, so no entry
    /// is newer than the saved term.
    ///
    /// # Errors
    /// Any error from `store`. It is fatal.
    pub fn stage(&self, store: &mut dyn LogStore) -> Result<(), StoreError> {
        if let Some(base) = self.reset {
            store.reset(base)?;
        }
        if let Some(from) = self.truncate_from {
            store.truncate_from(from)?;
        }
        if let Some(hard_state) = self.hard_state {
            store.save_hard_state(hard_state)?;
        }
        if !self.entries.is_empty() {
            store.append(&self.entries)?;
        }
        Ok(())
    }
}

/// Entries that are committed and durable here, in order, without a gap.
#[derive(Clone, Debug, Default)]
pub struct Apply {
    /// The entries.
    pub entries: Vec<Entry>,
    /// The requests that wait for these entries, ordered by index.
    pub waiting: Vec<(Index, Ticket)>,
}

/// Why a request was not executed, or why its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Never appended; the given node is the leader.
    NotLeader(NodeId),
    /// Never appended; no leader is known.
    NoLeader,
    /// Never appended; too many bytes wait to be committed.
    Overloaded,
    /// Appended, but this node lost leadership before the commit. The entry may still be committed.
    Unknown,
    /// Never appended; leadership is being handed over to that node.
    Transferring(NodeId),
    /// The membership change was refused.
    Change(ChangeRefusal),
    /// The target of a leadership transfer is not a voter, or no suitable target exists.
    NoTarget,
    /// The leadership transfer did not complete in time.
    TransferFailed,
}
