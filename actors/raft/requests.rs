//! RaftActor's handlers for what clients ask: writes, reads, renewals and operators' commands.

use actix::prelude::*;
use quorate_core::gateway::check_proposal;
use quorate_core::kv;
use quorate_core::raft::{Input, RoleKind};
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure};

use super::{RaftActor, Waiting};
use crate::messages::reply::Reply;
use crate::messages::{Command, Operation, Proposal, Propose, ProposeAgain, Question, Read, Renew};
use crate::view::levels::with_upgrade;
use crate::view::refusals::{leaving, lost_directory, not_leader};

impl Handler<Propose> for RaftActor {
    type Result = ();
    fn handle(&mut self, Propose(proposals): Propose, ctx: &mut Self::Context) {
        if self.stopping {
            return proposals.into_iter().for_each(|proposal| proposal.reply.fail(leaving()));
        }
        self.initialize_store(ctx);
        self.propose_time(ctx);
        self.advance_before_commands(ctx);
        let ticketed = admitted(self, proposals).into_iter().map(|proposal| {
            let Proposal { command, reply, place } = proposal;
            let write = kv::Command::write_id(&command);
            let ticket = self.tickets.add(Waiting::Write(reply, place));
            self.tickets.time(ticket, || self.view.clock.now());
            (ticket, command, write)
        });
        let input = Input::ProposeOnce(ticketed.collect());
        self.absorb(input, ctx);
    }
}

/// Returns the proposals that may go to the core, and refuses the rest.
fn admitted(actor: &mut RaftActor, proposals: Vec<Proposal>) -> Vec<Proposal> {
    let RaftActor { view, tickets, node, .. } = actor;
    let shortage = view.space_shortage();
    let is_calm = shortage.is_none() && !tickets.awaits_writes() && view.levels.allows_everything();
    // On a follower, the core refuses everything and names the leader.
    if is_calm || node.status().role != RoleKind::Leader {
        return proposals;
    }
    let now = view.clock.now();
    let admitted = proposals.into_iter().filter_map(|proposal| {
        let checked = with_upgrade(view, |upgrade| {
            check_proposal(&proposal.command, shortage.as_deref(), upgrade)
        });
        tickets.admit(proposal, now, checked.err())
    });
    admitted.collect()
}

impl Handler<ProposeAgain> for RaftActor {
    type Result = ();
    fn handle(&mut self, ProposeAgain(repeats): ProposeAgain, ctx: &mut Self::Context) {
        // A repeat sets its session's deadline, and may have waited long for the first write.
        self.advance_before_commands(ctx);
        let ticketed =
            |it: Proposal| (self.tickets.add(Waiting::Write(it.reply, None)), it.command);
        let input = Input::Propose(repeats.into_iter().map(ticketed).collect());
        self.absorb(input, ctx);
    }
}

impl Handler<Read> for RaftActor {
    type Result = ();
    fn handle(&mut self, Read { questions, may_use_lease }: Read, ctx: &mut Self::Context) {
        if self.stopping {
            return Question::refuse_all(questions, &leaving());
        }
        let tickets = vec![self.tickets.add(Waiting::Reads(questions))];
        let input = if may_use_lease { Input::LeaseRead } else { Input::Read };
        self.absorb(input(tickets), ctx);
    }
}

impl Handler<Renew> for RaftActor {
    type Result = ();
    fn handle(&mut self, Renew(renewals): Renew, ctx: &mut Self::Context) {
        let refusal = match (self.stopping, self.view.leads()) {
            (true, _) => Some(leaving()),
            (false, false) => Some(not_leader(&self.view)),
            (false, true) => with_upgrade(&self.view, |upgrade| {
                upgrade.and_then(|(levels, members)| levels.renewals_postponed(members))
            }),
        };
        if let Some(failure) = refusal {
            return Question::refuse_all(renewals.into_iter().map(|(_, it)| it), &failure);
        }
        self.upkeep.renewals.extend(renewals);
        self.upkeep.resume_ticks();
        // The drain proposes them, together with those that are still in the mailbox.
        self.absorb(Input::Tick, ctx);
    }
}

impl Handler<Command> for RaftActor {
    type Result = ();
    fn handle(&mut self, Command { what, reply }: Command, ctx: &mut Self::Context) {
        let mut ticket = |reply| self.tickets.add(Waiting::Write(reply, None));
        let input = match what {
            _ if self.stopping => return reply.fail(leaving()),
            Operation::ChangeMembers { changes, force } => {
                Input::ChangeMembers { ticket: ticket(reply), changes, force }
            }
            Operation::TransferLeadership { to } => {
                Input::TransferLeadership { ticket: ticket(reply), to }
            }
            Operation::Checkpoint => return self.checkpoint(reply, ctx),
        };
        self.absorb(input, ctx);
    }
}

impl RaftActor {
    /// Answers once a durable checkpoint covers all applied entries.
    fn checkpoint(&mut self, reply: Reply, ctx: &mut Context<Self>) {
        let status = self.node.status();
        if self.view.findings.is_directory_lost() {
            // The client must not retry, since no other node can do this.
            reply.fail(Failure { code: ErrorCode::Unsupported, ..lost_directory(&self.view) });
        } else if status.applied == status.checkpoint_index {
            reply.succeed(Index(0));
        } else {
            self.checkpoint_asked.push(reply);
            self.absorb(Input::Checkpoint, ctx);
        }
    }
}
