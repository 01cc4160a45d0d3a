//! Entries that a leader proposes on its own: the store's initialization, and advances of the
//! cluster's clock, which carry lease renewals. This simulates that part of `RaftActor`.

use bytes::{Bytes, BytesMut};
use quorate_core::kv::{Command, WriteOp, drawn, due_time};
use quorate_core::raft::Input;
use quorate_core::types::{NodeId, StoreId, Ticket};
use quorate_core::wire::client::Failure;
use quorate_core::wire::forward::Request;

use super::World;
use super::process::{Question, Waiting};
use super::recreate::founding;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;

impl World {
    /// Has the leader give the store an id and a history, if it lacks them, and a new retention.
    pub(super) fn found_store(&mut self, id: NodeId) {
        let now = self.now;
        let history_bytes = self.plan.upkeep.history_bytes as u64;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let leads = machine.leads();
        let epoch = machine.epoch;
        let number = StoreId(drawn(Chance::stream(self.plan.seed, "store", id.0, epoch).draw()));
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let mut lacks = founding(&process.state, number, history_bytes, now);
        lacks.extend(self.due_retention(id));
        lacks.retain(|command| self.may_found_with(id, command));
        let Some(process) = &mut self.machine_mut(id).process else { return };
        if !process.pacemaker.founds_store(local, leads, !lacks.is_empty()) {
            return;
        }
        if let Some(retain @ Command::Retain(_)) = lacks.last() {
            self.tell_weighed(id, &retain.encode(), None);
            if !self.plan.upgrade_ms.is_empty() {
                self.observer.sometimes(Sometimes::RetainedAfterUpgrade);
            }
        }
        let commands = lacks.iter().map(|command| (command.encode(), Waiting::Nobody));
        let tickets = self.propose_itself(id, commands.collect());
        if let Some(process) = &mut self.machine_mut(id).process
            && process.node.refused().iter().any(|(refused, _)| tickets.contains(refused))
        {
            process.pacemaker.founding_refused();
        }
    }

    /// Has the leader put its wall clock in the log. The nodes' clocks are 0.7 s apart.
    pub(super) fn propose_time(&mut self, id: NodeId) {
        let machine = self.machine(id);
        let Some(process) = machine.process.as_ref().filter(|_| machine.leads()) else { return };
        let due = due_time(self.now / 1_000 + id.0 * 700, process.time_ms);
        let is_wanted = self.plan.storage.is_some_and(|storage| storage.has_times);
        let Some(unix_ms) = due.filter(|_| is_wanted && !self.calm) else { return };
        let command = Command::Time { unix_ms };
        if self.may_found_with(id, &command) {
            self.machine_mut(id).process.iter_mut().for_each(|it| it.time_ms = due);
            self.propose_itself(id, vec![(command.encode(), Waiting::Nobody)]);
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
        process.pacemaker.follow(local, process.node.serving_term(), process.state.timed());
        let count = process.renewals.len();
        let doubted = usize::from(process.doubts.asks_for_round(local));
        match process.pacemaker.due(local, count + doubted) {
            Some(advance_ms) => self.propose_advance(id, advance_ms, count),
            None => self.refuse_renewals(id),
        }
        self.refuse_doubts(id);
    }

    /// Brings the cluster's clock up to date before a client's command.
    pub(super) fn advance_before_commands(&mut self, id: NodeId) {
        let now = self.now;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return };
        process.pacemaker.follow(local, process.node.serving_term(), process.state.timed());
        if let Some(advance_ms) = process.pacemaker.before_commands(local) {
            self.propose_advance(id, advance_ms, 0);
        }
    }

    /// Proposes an advance with the first `count` renewals.
    fn propose_advance(&mut self, id: NodeId, advance_ms: u64, count: usize) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let (mut renewed, questions): (Vec<u64>, Vec<Question>) =
            process.renewals.drain(..count).unzip();
        renewed.sort_unstable();
        renewed.dedup();
        let command = Command::Clock { advance_ms, renewed }.encode();
        let tickets = self.propose_itself(id, vec![(command, Waiting::Renewed(questions))]);
        if let Some(process) = &mut self.machine_mut(id).process {
            tickets.iter().for_each(|ticket| process.doubts.advance_proposed(*ticket));
        }
        if let Some(process) = &mut self.machine_mut(id).process
            && process.node.refused().iter().any(|(refused, _)| tickets.contains(refused))
        {
            process.pacemaker.advance_refused();
        }
    }

    /// Reports the tick of a leader that can advance the clock. Now and then it also gets a write
    /// from a program that uses an id twice, which the simulated clients never do.
    pub(super) fn tick_as_leader(&mut self, id: NodeId) {
        let process = self.machine(id).process.as_ref();
        let Some(term) = process.and_then(|process| process.node.serving_term()) else { return };
        let interval_ms = self.plan.knobs.clock_interval_ms;
        self.observer.tell(self.now, &Fact::Ticked { node: id, term, interval_ms });
        let mut chance = Chance::stream(self.plan.seed, "reused id", id.0, self.now);
        if self.calm || self.is_old(id) || chance.below(100) > 0 {
            return;
        }
        let Some((token, session, used)) = self.observer.known().oracle.used_id(chance.draw())
        else {
            return;
        };
        let op = WriteOp::Delete { key: "never written".into(), return_previous: false };
        let write = Command::Write { session, id: used, acked: 0, value_bytes: 1, op };
        let mut command = BytesMut::new();
        write.encode_by(token, &mut command);
        self.observer.sometimes(Sometimes::IdUsedTwice);
        self.propose_encoded(id, command.freeze(), Waiting::Nobody);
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
        // The drain proposes it.
        self.feed(id, Input::Tick);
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
