//! Messages about members, leadership and the connections to peers.

use std::collections::BTreeMap;

use actix::{Message, Recipient};
use quorate_core::types::{Change, Member, MemberRole, NodeId};
use quorate_core::wire::client::Admin;

use super::Transmit;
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
    /// Make a checkpoint.
    Checkpoint,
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

/// Replace the set of peers that messages are sent to.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Peers(pub BTreeMap<NodeId, Recipient<Transmit>>);

/// Close the connection to this peer and stop its actor.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Retire;

/// Translates an operator's request for RaftActor.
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

/// A part of a long Raft message has arrived from this peer.
#[derive(Message)]
#[rtype(result = "()")]
pub struct BytesArrived(pub NodeId);

/// This node no longer leads: do not send the appends that are still queued.
#[derive(Message)]
#[rtype(result = "()")]
pub struct DropBacklog;
