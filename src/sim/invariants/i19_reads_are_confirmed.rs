//! I19: a read is approved only after a majority has answered a heartbeat round of the current term
//! that started after the read arrived. The read index must be an entry of that term (dissertation
//! §6.4, steps 1 to 3).
//!
//! For a follower's read, the round must start after the follower's request to the leader. This is
//! stronger than I13, which detects only reads that were actually stale. I15 checks reads that may
//! use the read lease, and I37 those that a follower confirms itself.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, NodeId, Term, Ticket};
use quorate_raft::{Message, RoleKind, Shortcut};

use super::Invariant;
use super::heartbeat_rounds::Rounds;
use crate::facts::Fact;
use crate::global_state::{GlobalState, NodeImage};

/// Leadership is confirmed for each read.
#[derive(Debug, Default)]
pub(super) struct ReadsAreConfirmed {
    asked: BTreeMap<(NodeId, Ticket), u64>,
    /// When each follower sent its `ReadIndex` request.
    questions: BTreeMap<(NodeId, u64), u64>,
    rounds: Rounds,
}

impl ReadsAreConfirmed {
    fn released(
        &self,
        known: &GlobalState,
        (node, term): (NodeId, Term),
        asked: u64,
        index: Index,
    ) -> Result<(), String> {
        let Some(image) = known.nodes.get(&node) else { return Ok(()) };
        let of = image.log.get(index).map(|entry| entry.term);
        if of != Some(term) {
            return Err(format!(
                "node {node} allows a read at {index} of term {of:?}, before its own term {term} \
                 has committed anything"
            ));
        }
        if !self.rounds.confirmed_since(image, (node, term), asked) {
            let answered = self.rounds.answered(node, term);
            return Err(format!(
                "node {node} allows a read that no quorum has confirmed since it was asked for \
                 (rounds answered: {answered:?})"
            ));
        }
        Ok(())
    }
}

impl Invariant for ReadsAreConfirmed {
    fn id(&self) -> &'static str {
        "I19"
    }

    fn claim(&self) -> &'static str {
        "a read waits until the leader has committed in its term and a majority has answered a \
         heartbeat sent after the read arrived"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        self.rounds.observe(fact);
        let facts = self.rounds.facts();
        match fact {
            Fact::Asked { node, ticket, command: None, lease: None } => {
                self.asked.insert((*node, *ticket), facts);
            }
            Fact::Refused { node, ticket, .. } => drop(self.asked.remove(&(*node, *ticket))),
            Fact::Started { node, .. } => self.asked.retain(|(of, _), _| of != node),
            Fact::Sent { from, to, message: Message::ReadIndexReply { term, id, index } } => {
                let asked = self.questions.get(&(*to, *id)).copied().unwrap_or(facts);
                return self.released(known, (*from, *term), asked, *index);
            }
            Fact::Sent { from, message: Message::ReadIndex { id, .. }, .. } => {
                self.questions.insert((*from, *id), facts);
            }
            Fact::Sent {
                from, message: Message::Shortcut { step: Shortcut::Ask(id), .. }, ..
            } => {
                self.questions.insert((*from, *id), facts);
            }
            Fact::Released { node, ticket, index } => {
                let Some(asked) = self.asked.remove(&(*node, *ticket)) else { return Ok(()) };
                let leads = |image: &&NodeImage| image.role == Some(RoleKind::Leader);
                if let Some(leader) = known.nodes.get(node).filter(leads) {
                    return self.released(known, (*node, leader.term), asked, *index);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
