//! Passes clients' commands to the core, unless space, the members' levels or a connection's order
//! forbids that. A write that may be a retry is [looked up](quorate_core::gateway::Doubts) first.

use actix::prelude::*;
use quorate_core::gateway::check_proposal;
use quorate_core::kv::Command;
use quorate_core::raft::{Input, Refusal, RoleKind};

use super::{RaftActor, Waiting};
use crate::messages::reply::Answers;
use crate::messages::{LookedUp, Proposal, Propose};
use crate::view::levels::with_upgrade;
use crate::view::refusals::{failure, leaving};

impl Handler<Propose> for RaftActor {
    type Result = ();
    fn handle(&mut self, Propose(proposals): Propose, ctx: &mut Self::Context) {
        self.propose(proposals, 0, ctx);
    }
}

impl Handler<LookedUp> for RaftActor {
    type Result = ();
    fn handle(&mut self, LookedUp(outcomes): LookedUp, ctx: &mut Self::Context) {
        let mut held = self.doubts.release().into_iter();
        let mut answers = Answers::default();
        let mut proposals = Vec::new();
        for (outcome, proposal) in outcomes.into_iter().zip(&mut held) {
            if let Some(outcome) = outcome {
                self.tickets.note_answer(&proposal);
                answers.add(proposal.reply, outcome);
            } else {
                proposals.push(proposal);
            }
        }
        answers.send();
        let looked_up = proposals.len();
        proposals.extend(held);
        self.propose(proposals, looked_up, ctx);
    }
}

impl RaftActor {
    /// Has the core refuse the held commands, if this node does not lead.
    pub(super) fn refuse_doubts(&mut self, ctx: &mut Context<Self>) {
        if self.doubts.needs_round() && self.node.status().role != RoleKind::Leader {
            let held = self.doubts.release();
            self.propose(held, 0, ctx);
        }
    }

    /// The first `looked_up` proposals are known not to be retries.
    fn propose(&mut self, proposals: Vec<Proposal>, looked_up: usize, ctx: &mut Context<Self>) {
        if self.stopping {
            return proposals.into_iter().for_each(|proposal| proposal.reply.fail(leaving()));
        }
        self.initialize_store(ctx);
        self.propose_time(ctx);
        self.advance_before_commands(ctx);
        let ticketed = self.admitted(proposals, looked_up).into_iter().map(|proposal| {
            let Proposal { command, reply, place } = proposal;
            let write = Command::write_id(&command);
            let ticket = self.tickets.add(Waiting::Write(reply, place));
            self.tickets.time(ticket, || self.view.clock.now());
            (ticket, command, write)
        });
        let input = Input::ProposeOnce(ticketed.collect());
        self.absorb(input, ctx);
    }

    /// Returns the proposals that may go to the core, and holds or refuses the rest.
    fn admitted(&mut self, proposals: Vec<Proposal>, looked_up: usize) -> Vec<Proposal> {
        let Self { view, tickets, node, doubts, upkeep, .. } = self;
        let shortage = view.space_shortage();
        let is_orderly = !tickets.awaits_writes() && doubts.is_empty();
        let is_calm = shortage.is_none() && is_orderly && view.levels.allows_everything();
        // On a follower, the core refuses everything and names the leader.
        if is_calm || node.status().role != RoleKind::Leader {
            return proposals;
        }
        let now = view.clock.now();
        let admitted = proposals.into_iter().enumerate().filter_map(|(number, proposal)| {
            let checked = with_upgrade(view, |upgrade| {
                check_proposal(&proposal.command, shortage.as_deref(), upgrade)
            });
            let connection = proposal.reply.connection().map(|connection| connection.number);
            let may_be_retry =
                number >= looked_up && Command::write_id(&proposal.command).is_some();
            let is_blocked = connection.is_some_and(|connection| doubts.blocks(connection));
            if !(is_blocked || (checked.is_err() && may_be_retry)) {
                return tickets.admit(proposal, now, checked.err());
            }
            if doubts.is_full() {
                return tickets.admit(proposal, now, Some(failure(Refusal::Overloaded, view)));
            }
            let bytes = proposal.command.len();
            let ordered = proposal.place.and(connection);
            doubts.hold(proposal, bytes, ordered);
            upkeep.resume_ticks();
            None
        });
        admitted.collect()
    }
}
