//! I18: a leader received the votes of a majority in its own term (Raft §5.2).
//!
//! A vote request counts as the candidate's own vote. In a one-node cluster, the term on disk does.
//! This catches counting votes of other terms, counting pre-votes as votes, and wrong quorums.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::{NodeId, Term};
use quorate_raft::{Message, RoleKind};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A leader has the votes.
#[derive(Debug, Default)]
pub(super) struct ElectedByAQuorum {
    votes: BTreeMap<(Term, NodeId), BTreeSet<NodeId>>,
    seen: BTreeSet<Term>,
}

impl Invariant for ElectedByAQuorum {
    fn id(&self) -> &'static str {
        "I18"
    }

    fn claim(&self) -> &'static str {
        "a leader received the votes of a majority in its own term"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Sent { from, to, message: Message::RequestVoteReply { term, granted: true } } => {
                self.votes.entry((*term, *to)).or_default().insert(*from);
            }
            Fact::Drained { node, status, .. } if status.role == RoleKind::Leader => {
                if !self.seen.insert(status.term) {
                    return Ok(());
                }
                let votes = self.votes.get(&(status.term, *node));
                let voted = |id| id == *node || votes.is_some_and(|votes| votes.contains(&id));
                if !known.nodes.get(node).is_some_and(|image| image.is_quorum(voted)) {
                    return Err(format!(
                        "node {node} leads in term {} with the votes of {votes:?}",
                        status.term
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
