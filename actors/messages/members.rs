//! Messages about members, leadership and the connections to peers.

use actix::Message;
use quorate_core::replica::Operation;
use quorate_protocol::types::NodeId;

use super::reply::Reply;

/// The outgoing connection to a peer is established.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Connected {
    /// The peer.
    pub peer: NodeId,
}

/// The outgoing connection to a peer is gone.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Disconnected {
    /// The peer.
    pub peer: NodeId,
}

/// An incoming connection from a peer has closed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Silenced {
    /// The peer.
    pub peer: NodeId,
}

/// Start a leadership transfer if this node leads.
#[derive(Message)]
#[rtype(result = "()")]
pub struct HandOver;

/// An operator's command.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Command {
    /// What to do.
    pub what: Operation,
    /// Answered when the command is done.
    pub reply: Reply,
}

/// A peer has connected and announced its address.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Introduced {
    /// The peer.
    pub peer: NodeId,
    /// The address at which the peer accepts other nodes.
    pub address: String,
}

/// Close the connection to this peer and stop its actor.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Retire;

/// A part of a long Raft message has arrived from this peer.
#[derive(Message)]
#[rtype(result = "()")]
pub struct BytesArrived(pub NodeId);

/// This node no longer leads: do not send the appends that are still queued.
#[derive(Message)]
#[rtype(result = "()")]
pub struct DropBacklog;
