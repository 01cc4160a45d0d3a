//! Safety checks that apply to every script, whatever its expected output.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::{Entry, Index, NodeId, Term, Ticket};
use quorate_raft::{Effects, RoleKind, Status};

use super::dump;

/// The history that each event is checked against.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    leaders: BTreeMap<Term, NodeId>,
    applied: BTreeMap<Index, Entry>,
    ended: BTreeSet<Ticket>,
}

impl Checks {
    /// Checks that each term has one leader, each index one entry, and each ticket one outcome.
    ///
    /// # Errors
    /// If one of these is violated, which means a bug in the core.
    pub(crate) fn look(&mut self, status: &Status, effects: &Effects) -> Result<(), String> {
        if status.role == RoleKind::Leader {
            let known = *self.leaders.entry(status.term).or_insert(status.id);
            if known != status.id {
                return Err(format!("unsafe: two leaders in term {}", status.term));
            }
        }
        for entry in effects.apply.iter().flat_map(|apply| &apply.entries) {
            let known = self.applied.entry(entry.index).or_insert_with(|| entry.clone());
            if known != entry {
                return Err(format!("unsafe: node {} applies another entry", status.id));
            }
        }
        let answered = effects.apply.iter().flat_map(|apply| &apply.waiting);
        let tickets = answered.map(|(_, ticket)| *ticket);
        let tickets = tickets.chain(effects.reads.iter().map(|(ticket, _)| *ticket));
        for ticket in tickets.chain(effects.refused.iter().map(|(ticket, _)| *ticket)) {
            if !self.ended.insert(ticket) {
                return Err(format!("unsafe: {} ends a second time", dump::ticket(ticket)));
            }
        }
        Ok(())
    }
}
