//! Messages about watches.

use std::sync::{Arc, Weak};

use actix::{Message, Recipient};
use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::WatchOp;
use quorate_state::kv::Loan;
use quorate_state::watch::{Notice, StreamOp};
use tokio::sync::mpsc::UnboundedSender;

use super::reply::ClientThread;
use crate::monitoring::client_stats::{Meter, WatchCount};

/// A message from a connection about its watches.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Watching {
    /// The connection's number.
    pub connection: u64,
    /// The request or event.
    pub(crate) what: Attention,
}

/// A request or event that concerns a connection's watches.
pub(crate) enum Attention {
    /// A websocket's request, with its id.
    Asked(u64, WatchOp, Arc<Listener>),
    /// A request from a stream of etcd's API.
    Streamed(StreamOp, Arc<Listener>, WatchEnd),
    /// Events have been handed to the socket.
    Taken {
        /// The number of replies that carried events.
        events: usize,
        /// The total size of those replies.
        bytes: usize,
    },
    /// All watches of the connection end.
    Ended(WatchEnd),
}

/// Where the answers and events of some watches go.
pub(crate) struct Listener {
    pub(crate) thread: Arc<ClientThread>,
    /// The socket's number. All streams of a gRPC connection have the same number.
    pub(crate) socket: u64,
    /// The token whose share has these watches.
    pub(crate) token: Option<TokenId>,
    /// Only a client thread may upgrade it; see [`WatchCount`].
    pub(crate) meter: Weak<Meter>,
    /// The watches of the whole socket, and those of this listener.
    pub(crate) count: Option<WatchCount>,
    pub(crate) running: WatchCount,
    pub(crate) inbox: Inbox,
}

impl Listener {
    /// Counts the watches that have begun and ended.
    pub(crate) fn count_watches(&self, change: isize) {
        self.count.iter().chain([&self.running]).for_each(|count| count.change(change));
    }
}

/// The receiver of notices. The limits on watches bound its queue.
pub enum Inbox {
    /// A websocket's actor.
    Session(Recipient<Noticed>),
    /// A stream of etcd's API.
    Stream(UnboundedSender<Noticed>),
}

/// Hand these notices to the thread's clients.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Notify(pub(crate) Vec<(Arc<Listener>, Noticed)>);

/// Why a watch has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchEnd {
    /// Its client has cancelled it.
    Cancelled,
    /// Its connection or stream has closed.
    Closed,
    /// Its next event has left the history, or is too long to be sent.
    Compacted,
    /// Its token is no longer valid, or no longer covers its keys.
    Rights,
    /// It needs a leader, and this node has none or has lost its tunnel.
    Leader,
    /// This node stops.
    Stopping,
}

impl WatchEnd {
    /// The word in the log and the metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cancelled => "cancelled",
            Self::Closed => "closed",
            Self::Compacted => "compacted",
            Self::Rights => "rights",
            Self::Leader => "leader",
            Self::Stopping => "stopping",
        }
    }
}

/// Watch notices for a connection, in order, each with its request id.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Noticed(pub Vec<(u64, Notice)>);

/// Send each watch its current revision, so that its client can resume on another node. Used when
/// the node stops.
#[derive(Message)]
#[rtype(result = "()")]
pub struct SendProgress;

/// Ends all watches, because the state is wrong.
#[derive(Message)]
#[rtype(result = "()")]
pub struct EndWatches;

/// Continue the work that did not fit in the last time slice.
#[derive(Message)]
#[rtype(result = "()")]
pub struct CatchUp;

/// The values that old events need are in memory. StateMachineActor sends this to itself.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Loaded(pub(crate) Loan);
