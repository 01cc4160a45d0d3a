//! I1, election safety (Raft §5.2): each term has at most one leader.
//!
//! Leaders are remembered for the whole run, even after they crash. This catches votes that are
//! cast twice, forgotten in a crash, or counted without having been cast.

use std::collections::BTreeMap;

use quorate_protocol::types::{NodeId, Term};
use quorate_raft::RoleKind;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// At most one leader in a term.
#[derive(Debug, Default)]
pub(super) struct ElectionSafety {
    leaders: BTreeMap<Term, NodeId>,
}

impl Invariant for ElectionSafety {
    fn id(&self) -> &'static str {
        "I1"
    }

    fn claim(&self) -> &'static str {
        "each term has at most one leader"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Drained { node, status, .. } = fact else { return Ok(()) };
        if status.role != RoleKind::Leader {
            return Ok(());
        }
        let first = *self.leaders.entry(status.term).or_insert(*node);
        if first != *node {
            return Err(format!("nodes {first} and {node} both lead in term {}", status.term));
        }
        Ok(())
    }
}
