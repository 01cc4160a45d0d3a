//! How a node answers a client's request, once Raft has applied, allowed or refused it.

use quorate_core::replica::Outcome;
use quorate_core::types::{Index, NodeId};
use quorate_core::wire::client::{ErrorCode, Failure, Leader, OpResult};

use super::World;
use super::connections::{CLUSTER, Standing};
use super::process::{Question, Reply};
use super::strangers::reply;
use crate::coverage::Sometimes;

impl World {
    /// Answers each question once its index is applied.
    pub(super) fn ask_state(&mut self, node: NodeId, questions: Vec<(Index, Question)>) {
        let Some((process, now)) = self.wind(node).filter(|_| !questions.is_empty()) else {
            return;
        };
        for question in process.reads.ask(&process.shared, now, questions) {
            self.answer_read(node, &question);
        }
    }

    /// Answers the questions that have waited for the state as it is now.
    pub(super) fn answer_reads(&mut self, node: NodeId) {
        let Some((process, now)) = self.wind(node) else { return };
        for question in process.reads.ready(&process.shared, now) {
            self.answer_read(node, &question);
        }
    }

    fn answer_read(&mut self, node: NodeId, question: &Question) {
        if self.is_turned_out(question.conn, node) {
            return;
        }
        let Some(process) = &self.machine(node).process else { return };
        let result = process.state.read(&question.op);
        if !self.machine(node).leads() {
            self.observer.sometimes(Sometimes::FollowerRead);
        }
        self.answer_restricted(question.conn, question.id, result);
    }

    pub(super) fn refuse_read(&mut self, node: NodeId, question: &Question, failure: Failure) {
        if failure.code == ErrorCode::NoLeader && self.machine(node).leads() {
            self.observer.sometimes(Sometimes::ReadRefusedOnStepDown);
        }
        self.answer(question.conn, question.id, &Err(failure));
    }

    pub(super) fn answer_write(&mut self, node: NodeId, reply: &Reply, outcome: Outcome) {
        let Outcome { index, result } = outcome;
        let is_unknown = result.as_ref().is_err_and(|it| it.code == ErrorCode::UnknownOutcome);
        match *reply {
            Reply::Client { conn: (conn, _), id, .. } => {
                if !self.send_back(conn, id, index, &result) {
                    self.answer_entry(node, conn, id, index, result);
                }
            }
            Reply::Change if index > Index(0) => self.observer.sometimes(Sometimes::ChangeDone),
            Reply::Change if is_unknown => self.observer.sometimes(Sometimes::ChangeEndedUnknown),
            Reply::Change | Reply::Nobody => {}
        }
    }

    /// Answers a request that needed a log entry.
    pub(super) fn answer_entry(
        &mut self,
        node: NodeId,
        conn: u64,
        id: u64,
        index: Index,
        result: OpResult,
    ) {
        let standing = self.conns.get(&conn).map(|known| known.standing);
        let result = match standing {
            Some(Standing::Greeting(session)) if id == 0 => {
                self.greeted(conn, node, session, index, result)
            }
            Some(Standing::New | Standing::Greeting(_) | Standing::Open(_)) | None => result,
        };
        self.answer(conn, id, &result);
    }

    /// Whether a node believes that it is still receiving new entries.
    pub(super) fn is_kept_up(&self, node: NodeId) -> bool {
        let machine = self.machine(node);
        let now = machine.clock.at(self.now);
        machine.status().is_some_and(|status| status.is_kept_up(now))
    }

    pub(super) fn leader_of(&self, node: NodeId) -> Option<Leader> {
        let id = self.machine(node).status()?.leader?;
        Some(Leader { id, address: format!("n{id}") })
    }

    /// Sends a client to the leader.
    pub(super) fn redirect(&mut self, node: NodeId, conn: u64, id: u64) {
        let Some(process) = &self.machine(node).process else { return };
        let failure = process.shared.not_leader(|| None);
        self.answer(conn, id, &Err(failure));
    }

    pub(super) fn answer(&mut self, conn: u64, id: u64, result: &OpResult) {
        if self.send_back(conn, id, Index(0), result) {
            return;
        }
        if result.as_ref().is_err_and(|failure| failure.code == ErrorCode::NotLeader) {
            self.observer.sometimes(Sometimes::SentToLeader);
        }
        self.count_answer(conn);
        let listed = if id == 0 { self.plan.machines() } else { 0 };
        let members: Vec<String> = (1..=listed).map(|node| format!("n{node}")).collect();
        let store = self.conns.get(&conn).map(|known| self.store_of(known.node));
        self.send_down(conn, reply(id, result, CLUSTER, store.unwrap_or_default(), &members));
    }
}
