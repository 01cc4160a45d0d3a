//! Lets clients' commands into the log, unless space, the members' levels or a connection's order
//! forbids that. A write that may be a retry is [looked up](Doubts) before it is refused.

use bytes::Bytes;

use super::consensus::Consensus;
use super::{Effects, Host, Outcome, Proposal};
use crate::gateway::{Doubts, check_proposal};
use crate::kv::Command;
use crate::raft::Refusal;
use crate::types::Ticket;

/// The commands that a leader holds.
pub(super) struct Admission<H: Host> {
    pub(super) doubts: Doubts<Proposal<H::Reply>>,
}

impl<H: Host> Admission<H> {
    pub(super) fn new(held_bytes: usize) -> Self {
        Self { doubts: Doubts::new(held_bytes) }
    }

    /// Returns the proposals that may go to Raft, and holds or refuses the rest. The first
    /// `looked_up` of them are known not to be retries.
    pub(super) fn admit(
        &mut self,
        proposals: Vec<Proposal<H::Reply>>,
        looked_up: usize,
        raft: &mut Consensus<H>,
    ) -> Vec<Proposal<H::Reply>> {
        // On a follower, Raft refuses everything and names the leader.
        if !raft.node.leads() {
            return proposals;
        }
        let shortage = raft.host.disk_shortage().or_else(|| raft.shared.quota_shortage());
        let is_orderly = !raft.tickets.awaits_writes() && self.doubts.is_empty();
        if shortage.is_none() && is_orderly && raft.shared.allows_everything() {
            return proposals;
        }
        let judge = |(number, proposal)| {
            self.judge(proposal, number < looked_up, shortage.as_deref(), raft)
        };
        proposals.into_iter().enumerate().filter_map(judge).collect()
    }

    fn judge(
        &mut self,
        proposal: Proposal<H::Reply>,
        is_looked_up: bool,
        shortage: Option<&str>,
        raft: &mut Consensus<H>,
    ) -> Option<Proposal<H::Reply>> {
        let command = &proposal.command;
        let mut checked = raft.shared.with_upgrade(|it| check_proposal(command, shortage, it));
        let connection = H::connection_of(&proposal.reply).map(|it| H::number_and_window(it).0);
        let may_be_retry = !is_looked_up && Command::write_id(command).is_some();
        let is_blocked = connection.is_some_and(|connection| self.doubts.blocks(connection));
        if is_blocked || (checked.is_err() && may_be_retry) {
            if !self.doubts.is_full() {
                let (bytes, ordered) = (command.len(), proposal.place.and(connection));
                self.doubts.hold(proposal, bytes, ordered);
                return None;
            }
            checked = Err(raft.failure(Refusal::Overloaded));
        }
        let Err(failure) = raft.tickets.check_order(&proposal, raft.now, checked) else {
            return Some(proposal);
        };
        raft.refuse(proposal, failure);
        None
    }

    /// Notes the end of an advance of the clock. Returns the commands to look up after it.
    pub(super) fn advance_settled(
        &mut self,
        ticket: Ticket,
        is_committed: bool,
    ) -> Option<Vec<Bytes>> {
        if !is_committed {
            self.doubts.advance_failed(ticket);
        }
        Some(self.doubts.covered_by(ticket)?.iter().map(|it| it.command.clone()).collect())
    }

    /// Ends a round, and answers the retries. Returns the other commands, and how many of them were
    /// looked up.
    pub(super) fn release(
        &mut self,
        outcomes: Vec<Option<Outcome>>,
        raft: &mut Consensus<H>,
        out: &mut Effects<H>,
    ) -> (Vec<Proposal<H::Reply>>, usize) {
        let mut held = self.doubts.release().into_iter();
        let mut proposals = Vec::new();
        for (outcome, proposal) in outcomes.into_iter().zip(&mut held) {
            if let Some(outcome) = outcome {
                raft.tickets.note_answer(&proposal);
                out.answers.push((proposal.reply, outcome));
            } else {
                proposals.push(proposal);
            }
        }
        let looked_up = proposals.len();
        proposals.extend(held);
        (proposals, looked_up)
    }
}
