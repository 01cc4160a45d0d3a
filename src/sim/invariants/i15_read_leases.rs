//! I15: a leader uses its read lease only while no other node can lead (dissertation §6.4.1).
//!
//! When the read arrives, a quorum must have answered a heartbeat round that began less than one
//! lease period ago on the leader's clock. No leadership transfer may have begun, and no node may
//! have led a later term. Two nodes therefore never hold a read lease at once. A read confirmed by
//! a later round needs no read lease.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::{Index, NodeId, Term, Ticket};
use quorate_raft::{Message, RoleKind};

use super::Invariant;
use super::heartbeat_rounds::Rounds;
use crate::facts::{Fact, Lease};
use crate::global_state::GlobalState;

/// A read that may use the read lease, and the state of that lease when the read arrived.
#[derive(Debug)]
struct Asked {
    fact: u64,
    /// Why no read lease was held.
    none: Option<String>,
}

/// The holder of a read lease is the only node that can lead.
#[derive(Debug, Default)]
pub(super) struct LeasesExclude {
    rounds: Rounds,
    asked: BTreeMap<(NodeId, Ticket), Asked>,
    /// The leaders and terms in which a transfer was attempted.
    handed_over: BTreeSet<(NodeId, Term)>,
}

impl LeasesExclude {
    fn none(&self, known: &GlobalState, node: NodeId, lease: &Lease) -> Option<String> {
        let image = known.nodes.get(&node)?;
        let term = image.term;
        let later = known.nodes.iter().find(|(_, other)| other.led_in > Some(term));
        if let Some((other, image)) = later {
            let later = image.led_in.unwrap_or_default();
            return Some(format!("node {other} leads in term {later}, and it leads in {term}"));
        }
        if self.handed_over.contains(&(node, term)) {
            return Some(format!("it has handed its leadership of term {term} over"));
        }
        if !self.rounds.leased(image, node, lease.now, lease.length) {
            let answered = self.rounds.answered(node, term);
            let length = lease.length;
            return Some(format!(
                "no quorum has answered a round of the last {length:?} (answered: {answered:?})"
            ));
        }
        None
    }

    fn released(
        &mut self,
        known: &GlobalState,
        node: NodeId,
        ticket: Ticket,
        index: Index,
    ) -> Result<(), String> {
        let Some(Asked { fact, none }) = self.asked.remove(&(node, ticket)) else { return Ok(()) };
        let Some(image) = known.nodes.get(&node) else { return Ok(()) };
        if image.role != Some(RoleKind::Leader) {
            return Ok(());
        }
        let of = image.log.get(index).map(|entry| entry.term);
        if of != Some(image.term) {
            let term = image.term;
            return Err(format!(
                "node {node} allows a read at {index} of term {of:?}, before its own term {term} \
                 has committed anything"
            ));
        }
        match none {
            Some(none) if !self.rounds.confirmed_since(image, (node, image.term), fact) => {
                Err(format!("node {node} answers under its read lease, but {none}"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Invariant for LeasesExclude {
    fn id(&self) -> &'static str {
        "I15"
    }

    fn claim(&self) -> &'static str {
        "a leader uses its read lease only while a quorum prevents any other node from leading"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        self.rounds.observe(fact);
        match fact {
            Fact::Asked { node, ticket, command: None, lease: Some(lease) } => {
                let none = self.none(known, *node, lease);
                let fact = self.rounds.facts();
                self.asked.insert((*node, *ticket), Asked { fact, none });
            }
            Fact::Sent { from, message: Message::TimeoutNow { term }, .. } => {
                self.handed_over.insert((*from, *term));
            }
            Fact::Refused { node, ticket, .. } => drop(self.asked.remove(&(*node, *ticket))),
            Fact::Stopped { node, .. } => self.asked.retain(|(of, _), _| of != node),
            Fact::Released { node, ticket, index } => {
                return self.released(known, *node, *ticket, *index);
            }
            _ => {}
        }
        Ok(())
    }
}
