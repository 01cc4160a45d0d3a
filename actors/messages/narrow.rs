//! The messages that matter on narrow links.

use actix::{Message, Recipient};
use quorate_core::types::NodeId;

use super::Proposal;

/// A part of a long Raft message has arrived from this peer.
#[derive(Message)]
#[rtype(result = "()")]
pub struct BytesArrived(pub NodeId);

/// This node no longer leads: do not send the appends that are still queued.
#[derive(Message)]
#[rtype(result = "()")]
pub struct DropBacklog;

/// Answer these repeated writes from their sessions.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Recall {
    /// The writes, whose first copies are applied.
    pub repeats: Vec<Proposal>,
    /// Receives those that need an entry after all.
    pub otherwise: Recipient<ProposeAgain>,
}

/// Append these writes although they are repeats.
#[derive(Message)]
#[rtype(result = "()")]
pub struct ProposeAgain(pub Vec<Proposal>);
