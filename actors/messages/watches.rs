//! Messages about watches.

use actix::{Message, Recipient};
use quorate_core::watch::{Notice, StreamOp};
use quorate_core::wire::client::WatchOp;
use tokio::sync::mpsc::UnboundedSender;

/// A message from a connection about its watches.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Watching {
    /// The connection's number.
    pub connection: u64,
    /// The request or event.
    pub what: Attention,
}

/// A request or event that concerns a connection's watches.
pub enum Attention {
    /// A request.
    Asked {
        /// The request's id.
        id: u64,
        /// Whether a watch begins or ends.
        op: WatchOp,
        /// Receives the answer and the watch's events.
        to: Recipient<Noticed>,
    },
    /// A request from a stream of etcd's API.
    Streamed {
        /// The request.
        op: StreamOp,
        /// The highest revision that this node has reported to clients.
        seen: u64,
        /// Receives the answer and the events. The watches bound what waits in it.
        to: UnboundedSender<Noticed>,
    },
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

/// Send the next part of the history to the watches that are behind.
#[derive(Message)]
#[rtype(result = "()")]
pub struct CatchUp;
