//! Carries out the effects of a node's [`Dispatcher`](quorate_core::gateway::Dispatcher), and
//! answers questions from its state. The node is never busy, so no request waits for others.

use quorate_core::gateway::{Confirmer, ReadRoute, Round, Submission};
use quorate_core::replica::Outcome;
use quorate_protocol::types::{Index, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Failure, Success};

use super::Server;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::world::cluster::audit::unanswered_requests::Request;
use crate::world::cluster::process::{ConnectionRead, ETCD, Input, Question, Reply};
use crate::world::cluster::swarm::AIMED;

impl Server<'_> {
    pub(crate) fn submit(&mut self, node: NodeId, new: Submission<Reply, Question>) {
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        process.dispatcher.submit(new);
        self.dispatch(node);
    }

    pub(crate) fn read(&mut self, node: NodeId, route: ReadRoute, read: ConnectionRead) {
        let now = self.cluster.now;
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        process.waits.begin(now, Request::Read(read.conn, read.id));
        let questions = vec![(route, Question::Read(read))];
        self.submit(node, Submission { questions, ..Submission::default() });
    }

    pub(crate) fn confirmed(&mut self, node: NodeId, round: Round, result: Result<(), Failure>) {
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        process.dispatcher.confirmed(round, result);
        self.dispatch(node);
    }

    /// Drains the dispatcher.
    pub(crate) fn dispatch(&mut self, node: NodeId) {
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        let mut effects = process.dispatcher.drain(&process.shared, None);
        if !effects.redirected.is_empty() {
            effects.refused.push((effects.redirected, process.shared.not_leader(|| None)));
        }
        self.cluster.propose(node, effects.proposals);
        if !effects.renewals.is_empty() {
            self.cluster.step(node, Input::Renew(effects.renewals));
        }
        for (round, confirmer) in effects.rounds {
            if confirmer == Confirmer::Forwarder {
                self.cluster.mailbox(node).expect("it has a gateway").rounds.push(round);
            } else {
                let questions = vec![Question::Round(round)];
                let may_use_lease = confirmer == Confirmer::Lease;
                self.cluster.step(node, Input::Read { questions, may_use_lease });
            }
        }
        self.ask_state(node, effects.waiting.into_iter().map(|it| (Index(0), it)).collect());
        effects.ready.iter().for_each(|question| self.answer_question(node, question));
        for (questions, failure) in effects.refused {
            questions.iter().for_each(|question| self.refuse(node, question, failure.clone()));
        }
    }

    /// Answers each question once its index is applied.
    pub(crate) fn ask_state(&mut self, node: NodeId, questions: Vec<(Index, Question)>) {
        let Some((process, now)) = self.cluster.wind(node).filter(|_| !questions.is_empty()) else {
            return;
        };
        for question in process.reads.ask(&process.shared, now, questions) {
            self.answer_question(node, &question);
        }
    }

    /// Answers the waiting questions whose index has been applied.
    pub(crate) fn answer_reads(&mut self, node: NodeId) {
        let Some((process, now)) = self.cluster.wind(node) else { return };
        for question in process.reads.ready(&process.shared, now) {
            self.answer_question(node, &question);
        }
    }

    fn answer_question(&mut self, node: NodeId, question: &Question) {
        self.cluster.note_answer(node, question, None);
        let Some(process) = &self.cluster.machine(node).process else { return };
        let index = process.state.applied();
        let result = match question {
            Question::Read(read) => process.state.read(&read.op),
            Question::Round(_) | Question::Forwarded(_) => Ok(Success::Empty),
        };
        match *question {
            Question::Read(ConnectionRead { conn: AIMED, .. }) => {
                self.cluster.observer.tell(self.cluster.now, &Fact::Served { node, index });
            }
            Question::Read(ConnectionRead { conn, id, .. }) if conn != ETCD => {
                if self.breaks_when_revoked(conn) {
                    return self.break_connection(conn);
                }
                if !self.cluster.machine(node).leads() {
                    self.cluster.observer.sometimes(Sometimes::FollowerRead);
                }
                self.finish_read(node, conn, id, result);
            }
            _ => self.hand_back(node, question, Outcome::at(index, result)),
        }
    }

    pub(crate) fn refuse(&mut self, node: NodeId, question: &Question, failure: Failure) {
        self.cluster.note_answer(node, question, Some(&failure));
        if failure.code == ErrorCode::NoLeader && self.cluster.machine(node).leads() {
            self.cluster.observer.sometimes(Sometimes::ReadRefusedOnStepDown);
        }
        self.hand_back(node, question, Outcome::failed(failure));
    }

    fn hand_back(&mut self, node: NodeId, question: &Question, outcome: Outcome) {
        match (question, self.cluster.mailbox(node)) {
            (Question::Round(round), _) => self.confirmed(node, *round, outcome.result.map(drop)),
            (Question::Forwarded(tag), Some(mailbox)) => mailbox.confirmed.push((*tag, outcome)),
            (Question::Forwarded(_), None) => unreachable!("only a gateway has a forwarder"),
            (Question::Read(ConnectionRead { conn: ETCD, id, .. }), Some(mailbox)) => {
                mailbox.reads.push((*id, outcome));
            }
            (Question::Read(read), _) => self.answer(read.conn, read.id, outcome.result),
        }
    }
}
