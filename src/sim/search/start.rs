//! Where a search starts: what the nodes find on their disks.

use quorate_protocol::types::{
    Entry, HardState, Index, Member, MemberRole, Membership, NodeId, Payload, Term,
};
use quorate_raft::Boot;

use super::machine::{Disk, Machine};

/// The disks of a cluster.
#[derive(Clone, Debug)]
pub struct Start {
    term: Term,
    logs: Vec<Vec<u64>>,
    /// How many nodes vote. Those with higher ids are standbys.
    voters: usize,
    pub(super) has_leader: bool,
}

impl Start {
    /// The disks of 1 to 7 nodes at their first boot, holding only the membership.
    #[must_use]
    pub fn fresh(nodes: usize) -> Self {
        Self { term: Term(1), logs: vec![vec![]; nodes], voters: nodes, has_leader: false }
    }

    /// A fresh cluster that has elected node 1. All nodes know that its first entry is committed.
    #[must_use]
    pub fn led(voters: usize, standbys: usize) -> Self {
        Self { voters, has_leader: true, ..Self::fresh(voters + standbys) }
    }

    /// Disks in `term` without a vote. Each log lists the terms of the entries after the initial
    /// membership entry.
    #[must_use]
    pub fn seeded(term: u64, logs: &[&[u64]]) -> Self {
        Self {
            term: Term(term),
            logs: logs.iter().map(|log| log.to_vec()).collect(),
            ..Self::fresh(logs.len())
        }
    }

    pub(super) fn term(&self) -> Term {
        if self.has_leader { self.term.next() } else { self.term }
    }

    /// Whether the nodes differ only in their ids.
    pub(super) fn is_symmetric(&self) -> bool {
        !self.has_leader && self.logs.windows(2).all(|pair| pair[0] == pair[1])
    }

    pub(super) fn machines(&self) -> Vec<Machine> {
        assert!((1..=7).contains(&self.logs.len()), "a search is of 1 to 7 nodes");
        let ids = (1..).map(NodeId).take(self.logs.len());
        let member = |id| Member::voter(id, String::new(), String::new());
        let mut membership = Membership::of(ids.clone().map(member).collect());
        for standby in membership.members.iter_mut().skip(self.voters) {
            standby.role = MemberRole::Standby;
        }
        let disks = self.logs.iter().map(|log| self.disk(&membership, log));
        ids.zip(disks).map(|(id, disk)| Machine::new(id, disk)).collect()
    }

    fn disk(&self, membership: &Membership, log: &[u64]) -> Disk {
        let mut entries = Boot::first(membership.clone()).entries;
        let behind = (2u64..).zip(log).map(|(index, term)| {
            let command = format!("{index}@{term}").into_bytes().into();
            Entry { term: Term(*term), index: Index(index), payload: Payload::Command(command) }
        });
        entries.extend(behind);
        Disk { hard_state: HardState { term: self.term, vote: None }, entries }
    }
}
