//! Checks the tokens that clients present. This simulates the actors' `Caller`.

use quorate_core::gateway::RenewalCheck;
use quorate_core::kv::ReadOp;
use quorate_core::types::NodeId;
use quorate_core::wire::client::{ErrorCode, Failure, OpResult, Success, Token};

use super::World;
use super::process::Question;
use super::queue::Event;
use crate::coverage::Sometimes;
use crate::warden::hash;

impl World {
    /// The id of a client's token at this node. Only the workload's clients present tokens.
    pub(super) fn token_of(&mut self, node: NodeId, client: u64) -> Result<u64, Failure> {
        let workload = &self.plan.workload;
        if workload.wardens == 0 || !(1..=workload.clients).contains(&client) {
            return Ok(0);
        }
        let process = self.machine(node).process.as_ref();
        let access = process.map(|process| process.state.access());
        let mut tokens = access.iter().flat_map(|access| access.tokens());
        let found = tokens.find(|(_, known)| known.hash == hash(client));
        found.map(|(number, _)| number).ok_or_else(|| {
            Failure::new(ErrorCode::Unauthenticated, "the token is not known here, or was revoked")
        })
    }

    /// The token of a connection, in runs with limited tokens.
    pub(super) fn limited_token(&self, conn: u64) -> Option<&Token> {
        let known = self.conns.get(&conn).filter(|_| self.plan.workload.limited_tokens)?;
        let access = self.machine(known.node).process.as_ref()?.state.access();
        access.tokens().find(|(number, _)| *number == known.token).map(|(_, known)| &known.token)
    }

    /// Renews a lease. If the token is limited to some keys, the lease's keys are checked first.
    /// A follower makes that read for any token, to learn whether it was revoked.
    pub(super) fn renew_if_own(&mut self, node: NodeId, conn: u64, id: u64, lease: u64) {
        let is_limited = self.limited_token(conn).is_some_and(|it| !it.grant.is_for_all_keys());
        let has_token = self.conns.get(&conn).is_some_and(|known| known.token != 0);
        let reads_first =
            self.way(conn).renewal_check(has_token, is_limited) != RenewalCheck::Nothing;
        let question = Question { conn, id, op: ReadOp::Lease(lease, reads_first) };
        if !reads_first {
            return self.renew(node, lease, question);
        }
        self.conns.entry(conn).and_modify(|known| known.renewing.push(id));
        self.read(node, question);
    }

    /// Answers a read with the part that the token may see, or continues the renewal that needed
    /// it.
    pub(super) fn answer_restricted(&mut self, conn: u64, id: u64, mut result: OpResult) {
        if let Ok(Success::Lease(lease)) = &mut result
            && lease.keys.is_some()
        {
            let is_own = self.limited_token(conn).is_none_or(|token| token.grant.restrict(lease));
            if let Some(known) = self.conns.get(&conn).filter(|known| known.renewing.contains(&id))
            {
                let node = known.node;
                if self.is_turned_out(conn, node) {
                    return;
                }
                if is_own {
                    let op = ReadOp::Lease(lease.lease, false);
                    return self.renew(node, lease.lease, Question { conn, id, op });
                }
                result = Err(Failure::new(ErrorCode::PermissionDenied, "it has others' keys"));
            }
        }
        self.answer(conn, id, &result);
    }

    /// Closes a connection whose token was revoked. Its pending requests stay unanswered.
    pub(super) fn is_turned_out(&mut self, conn: u64, node: NodeId) -> bool {
        let token = self.conns.get(&conn).map_or(0, |known| known.token);
        let process = self.machine(node).process.as_ref();
        let has = |process: &super::process::Process| {
            process.state.access().tokens().any(|(number, _)| number == token)
        };
        if token == 0 || process.is_none_or(has) {
            return false;
        }
        let latency = self.latency(conn);
        if let Some(known) = self.conns.get_mut(&conn) {
            known.mute = true;
        }
        self.queue.push(self.now + latency, Event::Lost { conn });
        self.observer.sometimes(Sometimes::RevokedTokenRefused);
        true
    }
}
