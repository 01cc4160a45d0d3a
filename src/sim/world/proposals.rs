//! Entries that a leader proposes on its own: the store's initialization, and advances of the
//! cluster's clock, which carry lease renewals. This simulates that part of `RaftActor`.

use bytes::Bytes;
use quorate_core::kv::{Command, Timed, drawn};
use quorate_core::raft::Input;
use quorate_core::types::{NodeId, StoreId, Ticket};
use quorate_core::wire::client::Failure;
use quorate_core::wire::forward::Request;

use super::World;
use super::machine::{Process, Question, Waiting};
use crate::chance::Chance;
use crate::facts::Fact;

impl World {
    /// Has the leader give the store an id and a history, if it lacks them.
    pub(super) fn found_store(&mut self, id: NodeId) {
        let now = self.now;
        let history_bytes = self.plan.upkeep.history_bytes as u64;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let leads = machine.leads();
        let epoch = machine.epoch;
        let number = StoreId(drawn(Chance::stream(self.plan.seed, "store", id.0, epoch).draw()));
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let mut lacks = process.state.lacks(number, history_bytes);
        lacks.retain(|command| self.may_found_with(id, command));
        let Some(process) = &mut self.machine_mut(id).process else { return };
        if !process.pacemaker.founds_store(local, leads, !lacks.is_empty()) {
            return;
        }
        let commands = lacks.iter().map(|command| (command.encode(), Waiting::Nobody));
        let tickets = self.propose_itself(id, commands.collect());
        if let Some(process) = &mut self.machine_mut(id).process
            && process.node.refused().iter().any(|(refused, _)| tickets.contains(refused))
        {
            process.pacemaker.founding_refused();
        }
    }

    /// Proposes commands that come from the node itself.
    fn propose_itself(&mut self, id: NodeId, commands: Vec<(Bytes, Waiting)>) -> Vec<Ticket> {
        let Some(process) = &mut self.machine_mut(id).process else { return vec![] };
        let ticketed = commands.into_iter();
        let ticketed = ticketed.map(|(command, waiting)| (process.ticket(waiting), command));
        let ticketed: Vec<(Ticket, Bytes)> = ticketed.collect();
        for (ticket, command) in &ticketed {
            let ticket = *ticket;
            let command = Some(command);
            self.observer.tell(self.now, &Fact::Asked { node: id, ticket, command, lease: None });
        }
        let tickets = ticketed.iter().map(|(ticket, _)| *ticket).collect();
        self.feed(id, Input::Propose(ticketed));
        tickets
    }

    /// A leader advances the cluster's clock while something depends on it.
    pub(super) fn propose_clock(&mut self, id: NodeId) {
        let now = self.now;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return };
        let leads = process.node.has_applied_earlier_terms();
        let timed = process.timed();
        let Some(advance_ms) = process.pacemaker.due(local, leads, timed) else {
            return self.refuse_renewals(id);
        };
        let (mut renewed, questions): (Vec<u64>, Vec<Question>) =
            process.renewals.drain(..).unzip();
        renewed.sort_unstable();
        renewed.dedup();
        let command = Command::Clock { advance_ms, renewed }.encode();
        self.propose_itself(id, vec![(command, Waiting::Renewed(questions))]);
    }

    /// Queues a lease renewal for the next clock advance. The request is answered then.
    pub(super) fn renew(&mut self, id: NodeId, lease: u64, question: Question) {
        if self.is_relayed(question.conn) {
            return self.pass_on(id, question.conn, Some(question.id), Request::Renew(lease));
        }
        if !self.machine(id).leads() {
            return self.refuse_question(id, &question);
        }
        if let Some(failure) = self.renewal_postponed(id) {
            return self.answer(question.conn, question.id, &Err(failure));
        }
        if let Some(process) = &mut self.machine_mut(id).process {
            process.renewals.push((lease, question));
        }
    }

    /// Refuses the queued renewals if the node is no longer the leader.
    fn refuse_renewals(&mut self, id: NodeId) {
        if self.machine(id).leads() {
            return;
        }
        let Some(process) = &mut self.machine_mut(id).process else { return };
        for (_, question) in std::mem::take(&mut process.renewals) {
            self.refuse_question(id, &question);
        }
    }

    fn refuse_question(&mut self, id: NodeId, question: &Question) {
        let failure: Failure = self.failure(id, self.not_leader(id));
        self.answer(question.conn, question.id, &Err(failure));
    }
}

impl Process {
    /// The sessions and leases that depend on the cluster's clock.
    fn timed(&self) -> Timed {
        let summary = self.state.summary();
        let count = usize::try_from(summary.sessions + summary.leases).unwrap_or(usize::MAX);
        let next_end = self.state.next_end();
        let has_renewals = !self.renewals.is_empty();
        Timed { count, next_end, has_renewals }
    }
}
