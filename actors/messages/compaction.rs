//! Messages about checkpoints, trimming and snapshots.

use std::sync::mpsc::{Sender, SyncSender};
use std::time::Duration;

use actix::{Message, Recipient};
use bytes::Bytes;
use quorate_core::log_feed::Found;
use quorate_core::state_rebuild::Rebuild;
use quorate_core::wire::peer::SnapshotMessage;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, Membership, NodeId, Position};
use quorate_raft as raft;
use quorate_state::kv::{Changes, LargeValues, Repack, StateMachine, Timed};
use tokio::sync::oneshot;

/// Discard the log's entries up to this index.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Trim(pub Index);

/// Copy the state, after applying all entries that were sent before this message.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Capture {
    /// What the copy is for.
    pub purpose: Purpose,
}

/// What a state is captured for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The next checkpoint.
    Checkpoint,
    /// Followers that need a snapshot.
    Snapshot,
}

/// Save this state as the checkpoint.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Save {
    /// A point-in-time copy of the state.
    pub state: StateMachine,
    /// The changes since the last checkpoint; `None` saves everything.
    pub changes: Option<Changes>,
    /// Whether the state is a received snapshot.
    pub install: bool,
}

/// Free a state that was replaced. Then have the new state's values read into memory.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Discard {
    /// The replaced state.
    pub old: StateMachine,
    /// A copy of the new one.
    pub new: StateMachine,
    /// Reads the values.
    pub reader: Recipient<Reload>,
}

/// Read these values into memory. This runs on the thread that will later free them, because
/// allocators reuse freed memory for the thread that allocated it.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Reload(pub LargeValues);

/// Work on this pass for a slice of time.
#[derive(Message)]
#[rtype(result = "()")]
pub struct RepackSome {
    /// The pass.
    pub pass: Repack,
    /// Gets the pass back, with the time that the work took.
    pub back: SyncSender<(Repack, Duration)>,
}

/// Free the files of a snapshot that was given up.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Tidy;

/// A checkpoint is durable.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Captured {
    /// The checkpoint's last entry.
    pub position: Position,
    /// How long the next checkpoint may wait, unless it is urgent.
    pub rest: Duration,
    /// The size of the whole state at that entry.
    pub state_bytes: u64,
}

/// A checkpoint could not be saved.
#[derive(Message)]
#[rtype(result = "()")]
pub struct CaptureFailed;

/// The disk has no room for a checkpoint of the state at this entry.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Postponed(pub Position);

/// The scrub could not read the log at this place.
#[derive(Message)]
#[rtype(result = "()")]
pub struct RepairLog(pub raft::LogPlace);

/// Read the checkpoint again. It passes through StateMachineActor, so that it follows every [`Save`]
/// of the damaged state.
#[derive(Message)]
#[rtype(result = "()")]
pub struct LoadCheckpoint(pub Sender<Result<StateMachine, String>>);

/// Replace the damaged state with this one. The answer gives it back if that is not due.
#[derive(Message)]
#[rtype(result = "Option<Rebuild>")]
pub struct Rebuilt(pub Rebuild);

/// Read the entries that a follower lacks from disk.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Fetch(pub raft::Fetch);

/// Read committed entries from disk, for an archive or a rebuild.
#[derive(Message)]
#[rtype(result = "Result<Found, StoreError>")]
pub struct ReadLog {
    /// The index just before the requested entries.
    pub after: Index,
    /// The last entry that this node has applied.
    pub applied: Position,
}

/// The result of a [`Fetch`].
#[derive(Message)]
#[rtype(result = "()")]
pub struct Fetched {
    /// The follower.
    pub peer: NodeId,
    /// The index just before the requested entries.
    pub after: Index,
    /// The entries; `None` if the log no longer has them.
    pub found: Option<quorate_raft::Fetched>,
}

/// The received snapshot is durable.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Saved {
    /// How long the next checkpoint may wait.
    pub rest: Duration,
}

/// Send snapshots to exactly these followers.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Serve(pub Vec<(NodeId, String)>);

/// Raft's decision whether to install a received snapshot.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Install(pub raft::Install);

/// The state was captured, for a snapshot.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Taken(pub StateMachine);

/// A peer offers a snapshot.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Offered {
    /// The sender.
    pub from: NodeId,
    /// The snapshot's last entry.
    pub position: Position,
    /// The number of records in the snapshot.
    pub records: u64,
    /// The number of the connection that carries the pieces.
    pub lane: u64,
    /// Receives the answer.
    pub reply: oneshot::Sender<SnapshotMessage>,
}

/// A piece of the snapshot that a peer offered.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PieceCame {
    /// The sender.
    pub from: NodeId,
    /// The number of the connection that carried the piece.
    pub lane: u64,
    /// The piece.
    pub bytes: Bytes,
    /// Receives the answer.
    pub reply: oneshot::Sender<SnapshotMessage>,
}

/// The sending of a snapshot has begun.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SnapshotStarted {
    /// The receiving follower.
    pub peer: NodeId,
    /// The snapshot's last index.
    pub index: Index,
}

/// A follower has the snapshot.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SnapshotSent {
    /// The follower.
    pub peer: NodeId,
    /// The snapshot's last index.
    pub index: Index,
}

/// Sending a snapshot to a follower has failed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SnapshotFailed {
    /// The follower.
    pub peer: NodeId,
}

/// A piece of a snapshot has arrived.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SnapshotComes;

/// A complete snapshot has arrived.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SnapshotReceived {
    /// The snapshot's last entry.
    pub position: Position,
    /// The membership at that entry.
    pub membership: Membership,
}

/// Replace the state with a received snapshot.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Replace {
    /// The state.
    pub state: StateMachine,
    /// How long the next checkpoint may wait.
    pub rest: Duration,
}

/// The state was replaced by a snapshot.
#[derive(Clone, Message)]
#[rtype(result = "()")]
pub struct Installed {
    /// The snapshot's last entry.
    pub position: Position,
    /// A summary of the sessions and leases that can expire.
    pub timed: Timed,
    /// How long the next checkpoint may wait.
    pub rest: Duration,
}

/// A task that sent a snapshot has ended.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SendingEnded {
    /// The receiving follower.
    pub peer: NodeId,
    /// True if the snapshot arrived, false if the task gave up.
    pub sent: bool,
}

/// Free the next part of the trimmed log.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Reclaim;
