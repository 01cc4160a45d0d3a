//! RaftActor's handlers for what clients ask: repeated writes, reads, renewals and operators' commands.

use actix::prelude::*;
use quorate_core::raft::Input;
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure};

use super::{RaftActor, Waiting};
use crate::messages::reply::Reply;
use crate::messages::{Command, Operation, Proposal, ProposeAgain, Question, Read, Renew};
use crate::view::levels::with_upgrade;
use crate::view::refusals::{leaving, lost_directory, not_leader};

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
