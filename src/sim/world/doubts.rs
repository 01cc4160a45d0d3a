//! Holds the writes that a leader would refuse until they are looked up, as `RaftActor` does
//! ([`quorate_core::gateway::Doubts`]).

use bytes::Bytes;
use quorate_core::gateway::check_proposal;
use quorate_core::kv::Command;
use quorate_core::raft::{Apply, Input, RoleKind};
use quorate_core::types::{Index, NodeId};
use quorate_core::wire::client::{ErrorCode, OpResult};

use super::World;
use super::process::Waiting;
use crate::coverage::Sometimes;
use crate::facts::Fact;

/// A client's command at the leader.
pub(super) struct Proposal {
    pub(super) command: Bytes,
    pub(super) waiting: Waiting,
    /// See [`Fact::Weighed`].
    pub(super) reached: Index,
}

impl World {
    /// The last index that a node's log has, or that any node has applied.
    pub(super) fn reached(&self, node: NodeId) -> Index {
        let own = self.machine(node).process.as_ref().map(|it| it.node.status().last_index);
        own.unwrap_or_default().max(Index(self.executed_at.len() as u64))
    }

    /// Holds a command if it may be a retry that would be refused, or if it follows one.
    pub(super) fn hold_or_propose(&mut self, node: NodeId, proposal: Proposal) {
        let Waiting::Write { conn, place, .. } = proposal.waiting else {
            return self.propose_or_refuse(node, proposal);
        };
        let shortage = self.shortage(node);
        let checked = check_proposal(&proposal.command, shortage.as_deref(), self.levels(node));
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let is_doubted = checked.is_err() && Command::write_id(&proposal.command).is_some();
        let must_wait = is_doubted || process.doubts.blocks(conn);
        if !must_wait || process.node.status().role != RoleKind::Leader {
            return self.propose_or_refuse(node, proposal);
        }
        if process.doubts.is_full() {
            return self.postpone(node, &proposal.waiting);
        }
        let bytes = proposal.command.len();
        process.doubts.hold(proposal, bytes, place.map(|_| conn));
        // The drain proposes the advance.
        self.feed(node, Input::Tick);
    }

    /// How many held commands are looked up after these entries.
    pub(super) fn covered_doubts(&self, node: NodeId, apply: &Apply) -> Option<usize> {
        let doubts = &self.machine(node).process.as_ref()?.doubts;
        apply.waiting.iter().find_map(|(_, ticket)| doubts.covered_by(*ticket)).map(<[_]>::len)
    }

    /// Ends a round: answers the retries among the first `count` commands, and passes the rest on.
    pub(super) fn look_up(&mut self, node: NodeId, count: usize) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        for (number, proposal) in process.doubts.release().into_iter().enumerate() {
            let Some(process) = &self.machine(node).process else { return };
            let first = (number < count).then(|| process.state.first_reply(&proposal.command));
            match first.flatten() {
                Some(result) => self.answer_retry(node, proposal.waiting, result),
                None => self.pass_held(node, proposal, number < count),
            }
        }
    }

    /// Has the core refuse the held commands of a node that does not lead.
    pub(super) fn refuse_doubts(&mut self, node: NodeId) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        if process.doubts.needs_round() && process.node.status().role != RoleKind::Leader {
            for proposal in process.doubts.release() {
                self.propose_or_refuse(node, proposal);
            }
        }
    }

    fn answer_retry(&mut self, node: NodeId, waiting: Waiting, result: OpResult) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        if let Waiting::Write { conn, place: Some(place), .. } = waiting
            && let Some(order) = process.awaited.orders.get_mut(&conn)
        {
            order.answered(place);
        }
        let index = process.state.applied();
        let ticket = process.ticket(waiting);
        self.observer.sometimes(Sometimes::RepeatRecalled);
        self.answer_write(node, ticket, index, result);
    }

    /// While the command was held, the leader may have learnt that it is too new.
    fn pass_held(&mut self, node: NodeId, proposal: Proposal, is_looked_up: bool) {
        let write = Command::write_id(&proposal.command);
        if !is_looked_up && write.is_some() {
            return self.hold_or_propose(node, proposal);
        }
        let checked = check_proposal(&proposal.command, None, self.levels(node));
        match (checked, &proposal.waiting) {
            (Err(failure), &Waiting::Write { conn, id, .. })
                if failure.code == ErrorCode::Unsupported =>
            {
                let session = write.map_or(0, |write| write.session);
                self.observer.tell(self.now, &Fact::TooNew { session, id });
                self.answer(conn, id, &Err(failure));
            }
            _ if is_looked_up => self.propose_or_refuse(node, proposal),
            _ => self.hold_or_propose(node, proposal),
        }
    }
}
