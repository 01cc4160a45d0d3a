//! How a node answers a client's request, once Raft has applied, allowed or refused it.

use quorate_core::raft::Refusal;
use quorate_core::types::{ChangeRefusal, Index, NodeId, Ticket};
use quorate_core::wire::client::{ErrorCode, Failure, Leader, OpResult};

use super::World;
use super::connections::{CLUSTER, Standing};
use super::process::{Question, Waiting};
use super::strangers::reply;
use crate::coverage::Sometimes;

impl World {
    /// A read may be answered once that index is applied.
    pub(super) fn read_at(&mut self, node: NodeId, ticket: Ticket, index: Index) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let Some(Waiting::Read(question)) = process.tickets.remove(&ticket) else { return };
        if index <= process.state.answerable() {
            self.answer_read(node, &question);
        } else {
            process.reads.entry(index).or_default().push(question);
        }
    }

    pub(super) fn answer_read(&mut self, node: NodeId, question: &Question) {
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

    pub(super) fn answer_write(
        &mut self,
        node: NodeId,
        ticket: Ticket,
        index: Index,
        result: OpResult,
    ) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let waiting = process.tickets.remove(&ticket);
        if matches!(waiting, Some(Waiting::Change)) {
            return self.observer.sometimes(Sometimes::ChangeDone);
        }
        if let Some(Waiting::Renewed(questions)) = waiting {
            process.pacemaker.settled();
            return questions.iter().for_each(|question| self.answer_read(node, question));
        }
        let Some(Waiting::Write { conn, id, .. }) = waiting else { return };
        if !self.send_back(conn, id, index, &result) {
            self.answer_entry(node, conn, id, index, result);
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

    pub(super) fn refuse(&mut self, node: NodeId, ticket: Ticket, why: Refusal) {
        let failure = self.failure(node, why);
        let Some(process) = &mut self.machine_mut(node).process else { return };
        match process.tickets.remove(&ticket) {
            Some(Waiting::Write { conn, id, .. }) => {
                if let Some(known) = self.conns.get_mut(&conn)
                    && id == 0
                {
                    known.standing = Standing::New;
                }
                self.answer(conn, id, &Err(failure));
            }
            Some(Waiting::Read(Question { conn, id, .. })) => {
                if why == Refusal::NoLeader && self.machine(node).leads() {
                    self.observer.sometimes(Sometimes::ReadRefusedOnStepDown);
                }
                self.answer(conn, id, &Err(failure));
            }
            Some(Waiting::Renewed(questions)) => {
                process.pacemaker.settled();
                process.doubts.advance_failed(ticket);
                for Question { conn, id, .. } in questions {
                    self.answer(conn, id, &Err(failure.clone()));
                }
            }
            Some(Waiting::Change) if why == Refusal::Unknown => {
                self.observer.sometimes(Sometimes::ChangeEndedUnknown);
            }
            Some(Waiting::Change) if why == Refusal::Change(ChangeRefusal::UnderWay) => {
                self.observer.sometimes(Sometimes::ChangeUnderWay);
            }
            Some(Waiting::Change | Waiting::Nobody) | None => {}
        }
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

    pub(super) fn not_leader(&self, node: NodeId) -> Refusal {
        self.leader_of(node).map_or(Refusal::NoLeader, |leader| Refusal::NotLeader(leader.id))
    }

    pub(super) fn failure(&mut self, node: NodeId, refusal: Refusal) -> Failure {
        let code = match refusal {
            Refusal::NotLeader(_) => ErrorCode::NotLeader,
            Refusal::NoLeader | Refusal::Transferring(_) => ErrorCode::NoLeader,
            Refusal::Overloaded => ErrorCode::Overloaded,
            Refusal::Unknown => ErrorCode::UnknownOutcome,
            Refusal::Change(_) | Refusal::NoTarget | Refusal::TransferFailed => {
                ErrorCode::BadRequest
            }
        };
        if code == ErrorCode::NotLeader {
            self.observer.sometimes(Sometimes::SentToLeader);
        }
        let leader = self.leader_of(node);
        Failure { code, message: format!("node {node}: {refusal:?}"), leader, revision: None }
    }

    pub(super) fn answer(&mut self, conn: u64, id: u64, result: &OpResult) {
        if self.send_back(conn, id, Index(0), result) {
            return;
        }
        self.count_answer(conn);
        let listed = if id == 0 { self.plan.machines() } else { 0 };
        let members: Vec<String> = (1..=listed).map(|node| format!("n{node}")).collect();
        let store = self.conns.get(&conn).map(|known| self.store_of(known.node));
        self.send_down(conn, reply(id, result, CLUSTER, store.unwrap_or_default(), &members));
    }
}
