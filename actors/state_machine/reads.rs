//! Answers a client's read from the applied state.

use std::sync::atomic::Ordering;

use actix::prelude::*;
use quorate_core::kv::ReadOp;
use quorate_core::types::Index;
use quorate_core::wire::client::{Consistency, ErrorCode, Failure};

use super::StateMachineActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{ProposeAgain, Question, Recall};

impl StateMachineActor {
    /// Answers a read, or queues it for [`start_large_read`](Self::start_large_read).
    pub(super) fn read(&mut self, op: ReadOp, reply: Reply, answers: &mut Answers) {
        let behind = op.min_revision() > self.state.revision();
        let result = if op.consistency() == Consistency::Stale && behind {
            Err(self.too_old(op.min_revision()))
        } else if let ReadOp::Select(selection) = op {
            match self.selections.read_small(&self.state, &selection) {
                Some(result) => result,
                None => return self.selections.queue(selection, self.view.clock.now(), reply),
            }
        } else {
            self.state.read(&op)
        };
        if let Err(failure) = &result {
            self.watchers.compacted.note(failure);
        }
        answers.add(reply, Outcome { index: self.state.applied(), result });
    }

    /// What a leader must apply before it may say that a revision does not exist. The client may
    /// have it from a follower that committed it first.
    pub(super) fn index_for_min_revision(&self, question: &Question) -> Index {
        let Question::Read { op, .. } = question else { return Index(0) };
        let exact = match op {
            ReadOp::Get(get) => get.revision,
            ReadOp::Range(range, _) => range.revision,
            ReadOp::Select(selection) => selection.range.revision,
            ReadOp::Lease(..) | ReadOp::Leases(_) | ReadOp::Tokens => 0,
        };
        let waits = op.min_revision().max(exact) > self.state.revision() && self.view.leads();
        Index(if waits { self.view.read_index.load(Ordering::Acquire) } else { 0 })
    }

    fn too_old(&self, wanted: u64) -> Failure {
        let here = self.state.revision();
        let node = self.view.node();
        if self.view.leads() {
            let text = format!("min_revision is {wanted}, and the store is only at {here}");
            return Failure::new(ErrorCode::BadRequest, text);
        }
        let message = format!("node {node} is at revision {here}, before {wanted}: ask the leader");
        Failure { code: ErrorCode::NotLeader, message, leader: self.view.leader(), revision: None }
    }
}

impl Handler<Recall> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Recall { repeats, otherwise }: Recall, _: &mut Self::Context) {
        let index = self.state.applied();
        let mut answers = Answers::default();
        let mut unanswered = Vec::new();
        for repeat in repeats {
            match self.state.recall(&repeat.command, repeat.place.is_some()) {
                Some(result) => answers.add(repeat.reply, Outcome { index, result }),
                None => unanswered.push(repeat),
            }
        }
        answers.send();
        if !unanswered.is_empty() {
            otherwise.do_send(ProposeAgain(unanswered));
        }
    }
}
