//! Every message between actors. Commands are imperatives, events past participles.
//!
//! | message | from → to |
//! |---|---|
//! | [`Tick`] | clock → raft |
//! | `Dispatch` | gateway → dispatch |
//! | [`Propose`], [`Read`], [`Renew`] | dispatch, forward → raft |
//! | `Deliver` | raft, state machine → dispatch |
//! | `Confirmed` | raft, state machine, forward → dispatch |
//! | [`Submit`] | gateway, dispatch → forward |
//! | [`Returned`] | connection to the leader → forward, tunnel |
//! | [`Bind`], [`Unbind`] | client session → tunnel |
//! | [`PassOn`] | gateway → tunnel |
//! | [`Unbound`] | tunnel → client session |
//! | [`Committed`], [`Expedite`] | forward → raft |
//! | [`Received`], [`BytesArrived`], [`Silenced`] | accepted peer connection → raft |
//! | [`Connected`], [`Disconnected`] | peer → raft |
//! | [`Persist`], [`Fetch`] | raft → log store |
//! | [`Persisted`], [`Fetched`] | log store → raft |
//! | [`ReadLog`] | gateway, scrub → log store |
//! | [`Transmit`] | raft → peer |
//! | [`LinkUp`], [`LinkDown`] | dialling task → peer |
//! | [`Apply`], [`Query`] | raft → state machine (reads that must wait: dispatch) |
//! | [`Recall`], [`LookUp`] | raft → state machine |
//! | [`RecallMissed`] | forward, tunnel → state machine |
//! | [`Applied`], [`ProposeAgain`], [`LookedUp`] | state machine → raft |
//! | [`Answered`] | raft, state machine → forward; dispatch → client session |
//! | [`HelloAnswered`] | tunnel, dispatch, state machine → client session |
//! | [`ReadLoaded`] | a task of a read → client session |
//! | [`Frame`], [`PartArrived`], [`SocketClosed`], [`Written`] | socket tasks → client session |
//! | [`Close`] | node → client session |
//! | [`Stop`], [`HandOver`] | node → raft |
//! | `node_status::event_store_handle::Message` | any thread → event store |
//! | `node_status::metadata_handle::Write` | raft, handshakes → metadata |
//! | [`CountWaiting`] | node → raft, forward, tunnel |
//! | [`Flush`] | node → log store, dispatch |
//! | [`SendProgress`] | node → state machine |
//! | [`EndWatches`], [`Rebuilt`] | scrub → state machine |
//! | [`LoadCheckpoint`] | scrub → state machine → checkpoint |
//! | [`Command`] | gateway, forward → raft |
//! | [`Introduced`] | accepted peer connection → raft |
//! | [`Trim`] | raft → log store |
//! | [`Retire`], [`DropBacklog`] | raft → peer |
//! | [`Capture`] | raft, snapshot → state machine |
//! | [`Save`] | state machine, snapshot → checkpoint |
//! | [`Discard`] | state machine → checkpoint |
//! | [`Reload`] | checkpoint, state machine → state machine |
//! | [`RepackSome`] | repack → state machine |
//! | [`Tidy`] | snapshot → checkpoint |
//! | [`Captured`], [`CaptureFailed`], [`Postponed`] | checkpoint → raft |
//! | [`RepairLog`] | the scrub → log store |
//! | [`Serve`], [`Install`] | raft → snapshot |
//! | [`Taken`] | state machine → snapshot |
//! | [`Offered`], [`PieceCame`] | accepted snapshot connection → snapshot |
//! | [`SnapshotStarted`], [`SnapshotSent`], [`SnapshotFailed`] | sending task → raft, snapshot |
//! | [`SnapshotComes`], [`SnapshotReceived`] | snapshot → raft |
//! | [`SendingEnded`] | sending task → snapshot |
//! | [`Below`](crate::background::snapshot::Below) | node → snapshot |
//! | [`Saved`] | checkpoint → snapshot |
//! | [`Replace`] | snapshot → state machine |
//! | [`Installed`] | state machine → raft, snapshot |
//! | [`Watching`], [`ListWatches`] | gateway → state machine |
//! | `Notify` | state machine → dispatch |
//! | [`Noticed`] | dispatch → client session |
//! | [`Drain`], [`CatchUp`], [`Loaded`], `Reclaim`, `MarkDurable` | an actor → itself |

use actix::{Message, Recipient};
use bytes::Bytes;
use quorate_core::gateway::{Round, Submission};
use quorate_core::replica;
use quorate_protocol::types::{Entry, Index, NodeId};
use quorate_protocol::wire::client::{Failure, OpResult};
use quorate_raft as raft;
use tokio::sync::mpsc;

mod compaction;
mod forwarding;
mod hello;
mod members;
mod reads;
pub mod reply;
mod watches;

pub use compaction::*;
pub use forwarding::*;
pub use hello::*;
pub use members::*;
pub use reads::*;
use reply::{Outcome, Reply};
pub use watches::*;

/// Time has passed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Tick;

/// Act on all input received since the last drain.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Drain;

/// Append these commands to the log in order, stopping at the first one that is refused.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Propose(pub Vec<Proposal>);

/// A command with its reply handle.
pub type Proposal = replica::Proposal<Reply>;

/// Answer these questions linearizably.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Read {
    /// The questions.
    pub questions: Vec<Question>,
    /// Whether a leader with a read lease may answer without asking anybody.
    pub may_use_lease: bool,
}

/// Pass these requests of a thread's client on, together with those of its other clients.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Dispatch(pub(crate) Submission<Reply, Question>);

/// The read index of a round of reads is applied, or there will be none.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Confirmed(pub(crate) Round, pub(crate) Result<(), Failure>);

/// Hand these outcomes to the thread's clients.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Deliver(pub(crate) Vec<(Reply, Outcome)>);

/// Renew these leases with the next advance of the cluster's clock, and answer each question then.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Renew(pub Vec<(u64, Question)>);

/// Raft messages have arrived from a peer.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Received {
    /// The sender, as authenticated by the handshake.
    pub from: NodeId,
    /// The messages.
    pub messages: Vec<raft::Message>,
}

/// Make this durable, then send its messages.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Persist(pub raft::Persist);

/// All writes up to this sequence number are durable.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Persisted {
    /// The sequence number of the last durable [`Persist`].
    pub seq: u64,
    /// The messages to peers that have waited for these writes.
    pub then: Vec<(NodeId, raft::Message)>,
}

/// Send these encoded Raft messages to the peer.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Transmit(pub Vec<Bytes>);

/// The connection to the peer is established, and sends what is put into this channel.
#[derive(Message)]
#[rtype(result = "()")]
pub struct LinkUp(pub mpsc::UnboundedSender<Bytes>);

/// The connection to the peer has closed, or could not be established.
#[derive(Message)]
#[rtype(result = "()")]
pub struct LinkDown;

/// Apply these entries and answer the waiting requests.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Apply {
    /// Committed entries, in order.
    pub entries: Vec<Entry>,
    /// The waiting requests, in the order of their indexes.
    pub waiting: Vec<(Index, Reply)>,
}

/// Answer each question once its index is applied.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Query(pub Vec<(Index, Question)>);

/// Everything up to that index is applied.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Applied(pub replica::Applied);

/// The outcomes of some requests of one connection, by request id.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Answered(pub Vec<(u64, Outcome)>);

/// A websocket message has arrived from a client.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Frame(pub Bytes);

/// A part of a long message has arrived from the client.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PartArrived;

/// Nothing more is read from the client's socket.
#[derive(Message)]
#[rtype(result = "()")]
pub enum SocketClosed {
    /// The connection was lost.
    Gone,
    /// The client sent a close frame, with an optional code.
    Goodbye(Option<u16>),
    /// The node must close the connection with this code and reason.
    Refused(u16, String),
}

/// The result of a read at an earlier revision, with the values that were in files.
#[derive(Message)]
#[rtype(result = "()")]
pub struct ReadLoaded {
    /// The request's id.
    pub id: u64,
    /// The result.
    pub result: OpResult,
    /// What further loads wait for. It is dropped when the answer has been sent.
    pub held: Option<Box<dyn Send>>,
}

/// How many bytes of replies went out to the client's socket.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Written(pub usize);

/// Close the connection, because the node is stopping.
#[derive(Clone, Message)]
#[rtype(result = "()")]
pub struct Close;

/// Stop accepting requests.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Stop {
    /// Also step down, which fails the requests that still wait.
    pub now: bool,
}

/// How many requests wait for an answer. Only a node that is stopping asks.
#[derive(Message)]
#[rtype(result = "usize")]
pub struct CountWaiting;

/// Record on disk that the last sync has completed.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct MarkDurable;

/// Finish what is pending: sync all staged writes, or deliver all notices.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Flush;

/// Answer these retried writes with the replies that their sessions have kept.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Recall {
    /// The retries. The first attempt of each is already applied.
    pub repeats: Vec<Proposal>,
    /// Receives the retries that need a log entry after all.
    pub otherwise: Recipient<ProposeAgain>,
}

/// Append these writes although they are repeats.
#[derive(Message)]
#[rtype(result = "()")]
pub struct ProposeAgain(pub Vec<Proposal>);

/// Find the first replies of these writes, which would be refused unless they are retries.
#[derive(Message)]
#[rtype(result = "()")]
pub struct LookUp {
    /// The encoded writes.
    pub commands: Vec<Bytes>,
    /// Receives the replies.
    pub to: Recipient<LookedUp>,
}

/// The first reply of each write that was looked up, if it has one.
#[derive(Message)]
#[rtype(result = "()")]
pub struct LookedUp(pub Vec<quorate_core::replica::Lookup>);
