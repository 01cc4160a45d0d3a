//! I13: a linearizable read sees everything committed before it began (dissertation §6.4). Only a
//! leader approves reads: its own directly, and a follower's with a `ReadIndexReply` or an `Offer`.
//!
//! This catches reads answered without a heartbeat round, with a round that started before the
//! read, or before the term's first commit.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::{Index, NodeId, Ticket};
use quorate_raft::{Message, RoleKind, Shortcut};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// Reads are not stale.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The highest committed index at the time each read arrived.
    floors: BTreeMap<(NodeId, Ticket), Index>,
    /// The read indexes that leaders sent to followers.
    reported: BTreeSet<(NodeId, Index)>,
}

impl Invariant for Reads {
    fn id(&self) -> &'static str {
        "I13"
    }

    fn claim(&self) -> &'static str {
        "a read is approved by a leader and sees everything that was committed before it began"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Asked { node, ticket, command: None, .. } => {
                self.floors.insert((*node, *ticket), known.committed.last().index);
            }
            Fact::Sent { from, to, message: Message::ReadIndexReply { term, index, .. } } => {
                // The reply may be sent after its sender has lost leadership.
                let led = known.nodes.get(from).and_then(|image| image.led_in);
                if led != Some(*term) {
                    return Err(format!(
                        "node {from} allows a follower's read in term {term}, and led in {led:?}"
                    ));
                }
                self.reported.insert((*to, *index));
            }
            Fact::Sent {
                to,
                message: Message::Shortcut { step: Shortcut::Offer(_, offer), .. },
                ..
            } => {
                self.reported.insert((*to, offer.index));
            }
            Fact::Refused { node, ticket, .. } => drop(self.floors.remove(&(*node, *ticket))),
            Fact::Stopped { node, .. } => self.floors.retain(|(of, _), _| of != node),
            Fact::Released { node, ticket, index } => {
                let Some(floor) = self.floors.remove(&(*node, *ticket)) else {
                    return Err(format!("node {node} allows a read that nobody waits for"));
                };
                let role = known.nodes.get(node).and_then(|image| image.role);
                if role != Some(RoleKind::Leader) && !self.reported.contains(&(*node, *index)) {
                    return Err(format!("node {node} allows a read at {index} and is {role:?}"));
                }
                if *index < floor {
                    return Err(format!(
                        "node {node} allows a read at {index}; {floor} was committed when it was \
                         asked for"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
