//! What goes into a [`Node`](super::Node) and what comes out of it.

use std::time::Duration;

use bytes::Bytes;

use super::message::Message;
use super::notes::Note;
use crate::store::{Fetched, LogStore, StoreError};
use crate::types::{
    Change, ChangeRefusal, Entry, HardState, Index, Membership, NodeId, Position, Ticket,
};

/// A fact or a request.
#[derive(Clone, Debug)]
pub enum Input {
    /// Time has passed. Deadlines are judged in `drain`, after all that is queued.
    Tick,
    /// A message came in from a peer.
    Received {
        /// Who sent it.
        from: NodeId,
        /// What it says.
        message: Message,
    },
    /// Commands to append, each with the ticket of who waits for it. Behind one that is refused
    /// none of them is appended.
    Propose(Vec<(Ticket, Bytes)>),
    /// Linearizable reads, each with the ticket of who waits for it.
    Read(Vec<Ticket>),
    /// The `Persist` of that number, and all before it, are durable.
    Persisted {
        /// The number.
        seq: u64,
    },
    /// The state machine has applied everything up to this index.
    Applied {
        /// The applied index.
        index: Index,
    },
    /// The connection to a peer stands.
    Connected {
        /// The peer.
        peer: NodeId,
    },
    /// The connection to a peer is gone; what was on its way may be lost.
    Disconnected {
        /// The peer.
        peer: NodeId,
    },
    /// The connection on which a peer's messages came in is gone: it may have died.
    Silenced {
        /// The peer.
        peer: NodeId,
    },
    /// The process is about to stop: lead no longer, answer everyone who waits.
    StepDown,
    /// Reads that may be answered under a lease; where there is none, as `Read`.
    LeaseRead(Vec<Ticket>),
    /// An operator changes the members. The ticket waits until the change is complete.
    ChangeMembers {
        /// Who waits.
        ticket: Ticket,
        /// What to change, as one.
        changes: Vec<Change>,
        /// Also where a promoted learner lags or too few voters are reachable.
        force: bool,
    },
    /// Hand leadership over, to a node or to whoever is best placed.
    TransferLeadership {
        /// Who waits until it is done or has failed.
        ticket: Ticket,
        /// To whom.
        to: Option<NodeId>,
    },
    /// An operator wants a checkpoint now.
    Checkpoint,
    /// A checkpoint that holds everything up to there is durable.
    Captured {
        /// Its last entry.
        position: Position,
        /// How long the next one may wait, if it is not urgent.
        rest: Duration,
        /// The bytes of the whole state there.
        state_bytes: u64,
    },
    /// What became of a `Fetch`.
    Fetched {
        /// The follower.
        peer: NodeId,
        /// The entry behind which it was to be read.
        after: Index,
        /// What was read; `None` where the disk does not hold it, or cannot read it.
        found: Option<Fetched>,
    },
    /// Whether the disk is short of space: then the log is kept for nobody who lags.
    ShortOfSpace(bool),
    /// The sending of a snapshot to a follower has begun.
    SnapshotStarted {
        /// The follower.
        peer: NodeId,
        /// The snapshot's last index.
        index: Index,
    },
    /// A follower has installed a snapshot, or holds all of it anyway.
    SnapshotSent {
        /// The follower.
        peer: NodeId,
        /// The snapshot's last index.
        index: Index,
    },
    /// A part of a snapshot from another member has come in; what it holds need not be applied here.
    SnapshotComes,
    /// A follower does not take the snapshot that was to be sent there.
    SnapshotFailed {
        /// The follower.
        peer: NodeId,
    },
    /// A snapshot from another member has come in whole, and its checksums hold.
    SnapshotReceived {
        /// Its last entry.
        position: Position,
        /// The membership in effect there.
        membership: Membership,
    },
    /// The snapshot that was accepted is durable as this node's checkpoint, and is the state
    /// machine's state.
    Installed {
        /// Its last entry.
        position: Position,
        /// How long the next checkpoint may wait.
        rest: Duration,
    },
}

/// What a node wants done, in this order.
#[derive(Debug, Default)]
pub struct Effects {
    /// Messages that may leave at once.
    pub messages: Vec<(NodeId, Message)>,
    /// What to make durable, and what may leave only then.
    pub persist: Option<Persist>,
    /// What to apply, and who waits for it.
    pub apply: Option<Apply>,
    /// Reads that may be answered once the applied index has reached theirs.
    pub reads: Vec<(Ticket, Index)>,
    /// Requests that end here. Each ticket is answered exactly once, here, in `apply`, in
    /// `done` or in `reads`.
    pub refused: Vec<(Ticket, Refusal)>,
    /// Requests of an operator that are done, and no entries of the log.
    pub done: Vec<Ticket>,
    /// Make a checkpoint of the state behind this `apply`; `Input::Captured` tells when it is
    /// durable. At most one is on its way.
    pub capture: bool,
    /// The entries up to this one are in a durable checkpoint: the log may let them go.
    pub trim: Option<Index>,
    /// Entries to read from the disk; `Input::Fetched` answers each. Only what a `Persist` from
    /// before this drain holds.
    pub fetches: Vec<Fetch>,
    /// Who is to be sent a snapshot, whenever that changes: all of them.
    pub snapshots: Option<Vec<NodeId>>,
    /// What becomes of a snapshot that came in.
    pub install: Option<Install>,
    /// The membership in effect, whenever it changes.
    pub membership: Option<Membership>,
    /// What a person may want to read in the log.
    pub notes: Vec<Note>,
}

impl Effects {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
            && self.persist.is_none()
            && self.apply.is_none()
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

/// Entries in `(after, to]` that memory does not hold. The disk answers before it reports any later
/// `Persist`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The follower that lacks them, or this node itself, which stops if they cannot be read.
    pub peer: NodeId,
    /// The entry before the first one wanted.
    pub after: Index,
    /// The last one that may be read.
    pub to: Index,
    /// The most entries.
    pub entries: usize,
    /// The most bytes of them; a single larger one may come alone.
    pub bytes: usize,
}

/// The verdict on a snapshot that came in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Install {
    /// Its last entry.
    pub position: Position,
    /// Whether to make it durable as the checkpoint, then the state machine's state, and to
    /// answer with `Input::Installed`. Else it is to be dropped: this node has what it holds,
    /// or is busy with another.
    pub accept: bool,
}

/// To be made durable as one: first the truncation, then the entries and the hard state.
#[derive(Clone, Debug, Default)]
pub struct Persist {
    /// Its number; `Input::Persisted` bears it back. Rises by one each time.
    pub seq: u64,
    /// The term and vote, where they changed.
    pub hard_state: Option<HardState>,
    /// Where the log begins anew: behind a snapshot that is this node's durable checkpoint.
    pub reset: Option<Position>,
    /// The first entry to remove, with all behind it.
    pub truncate_from: Option<Index>,
    /// The entries to append.
    pub entries: Vec<Entry>,
    /// The messages that may leave only when all of this, and every `Persist` before it, is
    /// durable: votes, acknowledgements, requests of a new term. They are made nowhere else.
    pub then: Vec<(NodeId, Message)>,
}

impl Persist {
    /// Stages all of it, in the one order in which a crash in the middle does no harm: the log
    /// is never newer than the term that is saved before it.
    ///
    /// # Errors
    /// The store's; fatal.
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
    /// Who waits for which of them, in order of the index.
    pub waiting: Vec<(Index, Ticket)>,
}

/// Why a request ends without its effect being known or done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Never appended; that node leads.
    NotLeader(NodeId),
    /// Never appended; no leader is known.
    NoLeader,
    /// Never appended; too many bytes wait to be committed.
    Overloaded,
    /// Appended here, and leadership was lost before it was committed: it may yet be.
    Unknown,
    /// Never appended; leadership is being handed over to that node.
    Transferring(NodeId),
    /// The members cannot be changed so.
    Change(ChangeRefusal),
    /// Leadership is not handed over: that node is no voter, or there is nobody to hand it to.
    NoTarget,
    /// Leadership was not handed over in time; this node leads on.
    TransferFailed,
}
