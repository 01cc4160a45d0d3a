//! What a node's gateway does with the requests that a connection has started: it checks them with
//! the product's rules, and sends them to the dispatcher or through the tunnel.

use bytes::BytesMut;
use quorate_core::gateway::{Admission, RenewalCheck, Submission, Way};
use quorate_core::wire::forward;
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{NodeId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, Grant, OpResult, Request, Role, Success, Token,
};
use quorate_state::kv::{Command, ReadOp, WriteOp};

use super::{Conn, Server};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::random_workload::etcd::translate;
use crate::token_workload::hash;
use crate::world::cluster::process::{ConnectionRead, Question};
use crate::world::queue::Event;

impl Server<'_> {
    /// Proposes a command on behalf of a client's connection. Without an id, it is not answered.
    pub(crate) fn propose(
        &mut self,
        conn: u64,
        command: &Command,
        id: Option<u64>,
        place: Option<WritePosition>,
    ) {
        let Some(&Conn { node, token, .. }) = self.cluster.conns.get(&conn) else { return };
        let mut bytes = BytesMut::new();
        command.encode_by(TokenId::new(token), &mut bytes);
        let command = bytes.freeze();
        if !self.is_relayed(conn) {
            let proposal = self.cluster.proposal(node, command, id.map(|id| (conn, id)), place);
            let proposals = proposal.into_iter().collect();
            return self.submit(node, Submission { proposals, ..Submission::default() });
        }
        self.pass_on(
            node,
            conn,
            id,
            forward::Request::Ordered { connection: conn, place, command },
        );
    }

    /// Renews a lease, through the leader if the connection is relayed.
    pub(crate) fn renew(&mut self, node: NodeId, lease: u64, question: ConnectionRead) {
        if self.is_relayed(question.conn) {
            let request = forward::Request::Renew(lease);
            return self.pass_on(node, question.conn, Some(question.id), request);
        }
        let renewals = vec![(lease, Question::Read(question))];
        self.submit(node, Submission { renewals, ..Submission::default() });
    }

    /// Checks a write, and returns what to propose. Some writes become those of etcd's API.
    pub(super) fn admit_write(
        &mut self,
        conn: u64,
        node: NodeId,
        session: u64,
        &Request { id, ref op, .. }: &Request,
        write: WriteOp,
    ) -> Result<WriteOp, Failure> {
        // Every node translates a resent request in the same way.
        let mut chance = Chance::stream(self.cluster.plan.seed, "etcd", session, id);
        let is_etcd = chance.percent(self.cluster.plan.etcd_percent);
        let translated = if is_etcd { translate(op, &mut chance) } else { None };
        let checked = self.admit(conn, node, |admission| match &translated {
            // A translation may widen a comparison beyond the token's keys. Leave that check to
            // the state machine, so that the oracle can verify it there.
            Some(translated) => {
                admission.rights.check(admission.name, || write.needs())?;
                Admission { rights: &Rights::Grant(Grant::of(Role::Admin)), ..*admission }
                    .write(translated)
            }
            None => admission.write(&write),
        });
        if checked.as_ref().is_err_and(|it| it.code == ErrorCode::Unsupported) {
            self.cluster.observer.tell(self.cluster.now, &Fact::TooNew { session, id });
        }
        checked.map(|()| translated.unwrap_or(write))
    }

    /// Asks the core whether a request may be executed. The connection checks the token itself.
    pub(super) fn admit(
        &mut self,
        conn: u64,
        node: NodeId,
        ask: impl FnOnce(&Admission<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let way = self.way(conn);
        let token = self.limited_token(conn);
        let rights =
            &Rights::Grant(token.map_or_else(|| Grant::of(Role::Admin), |it| it.grant.clone()));
        let ends_at = token.map(|token| token.ends_at).filter(|end| *end != 0);
        let limits = &self.cluster.limits();
        let shared = self.cluster.shared(node).expect("a node that takes a request runs");
        shared.with_upgrade(|upgrade| {
            ask(&Admission {
                way,
                name: "client",
                rights,
                ends_at,
                limits,
                upgrade,
                has_space_alarm: false,
            })
        })
    }

    /// Whether a connection is direct or comes through a tunnel.
    pub(crate) fn way(&mut self, conn: u64) -> Way {
        if self.is_relayed(conn) { Way::Tunnel } else { Way::Native }
    }

    /// Looks up the token of a `hello`, and returns whether it may connect. Only the workload's
    /// clients present tokens.
    pub(super) fn find_token(&mut self, conn: u64, node: NodeId) -> bool {
        let client = self.cluster.conns.get(&conn).map_or(0, |known| known.client);
        let workload = &self.cluster.plan.workload;
        if workload.token_admins == 0 || !(1..=workload.clients).contains(&client) {
            return true;
        }
        let Some(process) = &self.cluster.machine(node).process else { return false };
        let found = process.state.access().tokens().find(|(_, known)| known.hash == hash(client));
        let Some(token) = found.map(|(number, _)| number.get()) else { return false };
        self.cluster.conns.entry(conn).and_modify(|known| known.token = token);
        true
    }

    /// The token of a connection, in runs with limited tokens.
    pub(crate) fn limited_token(&self, conn: u64) -> Option<&Token> {
        let known =
            self.cluster.conns.get(&conn).filter(|_| self.cluster.plan.workload.limited_tokens)?;
        let access = self.cluster.machine(known.node).process.as_ref()?.state.access();
        access
            .tokens()
            .find(|(number, _)| number.get() == known.token)
            .map(|(_, known)| &known.token)
    }

    /// Renews a lease. If the token is limited to some keys, the lease's keys are read and checked
    /// first. A follower does this read for every token, to learn whether the token was revoked.
    pub(crate) fn renew_if_own(&mut self, node: NodeId, conn: u64, id: u64, lease: u64) {
        let is_limited = self.limited_token(conn).is_some_and(|it| !it.grant.is_for_all_keys());
        let has_token = self.cluster.conns.get(&conn).is_some_and(|known| known.token != 0);
        let reads_first =
            self.way(conn).renewal_check(has_token, is_limited) != RenewalCheck::Nothing;
        let question = ConnectionRead { conn, id, op: ReadOp::Lease(lease, reads_first) };
        if !reads_first {
            return self.renew(node, lease, question);
        }
        self.cluster.conns.entry(conn).and_modify(|known| known.renewing.push(id));
        self.read(node, question);
    }

    /// Answers a read, or continues the renewal that needed it.
    pub(super) fn finish_read(&mut self, node: NodeId, conn: u64, id: u64, mut result: OpResult) {
        if let Ok(Success::Lease(lease)) = &mut result
            && lease.keys.is_some()
            && self.cluster.conns.get(&conn).is_some_and(|known| known.renewing.contains(&id))
        {
            if self.is_revoked(conn) {
                result = Err(unknown_token());
            } else if self.limited_token(conn).is_none_or(|token| token.grant.restrict(lease)) {
                let op = ReadOp::Lease(lease.lease, false);
                return self.renew(node, lease.lease, ConnectionRead { conn, id, op });
            } else {
                result = Err(Failure::new(ErrorCode::PermissionDenied, "it has others' keys"));
            }
        }
        self.answer(conn, id, result);
    }

    /// Whether a connection's node has applied the revocation of its token.
    pub(super) fn is_revoked(&self, conn: u64) -> bool {
        let Some(&Conn { node, token: token @ 1.., .. }) = self.cluster.conns.get(&conn) else {
            return false;
        };
        self.cluster.machine(node).process.as_ref().is_some_and(|process| {
            !process.state.access().tokens().any(|(number, _)| number.get() == token)
        })
    }

    /// Whether a fault keeps the client from hearing that its token was revoked.
    pub(super) fn breaks_when_revoked(&self, conn: u64) -> bool {
        !self.cluster.plan.workload.strict_connections && self.is_revoked(conn)
    }

    /// The pending requests stay unanswered.
    pub(super) fn break_connection(&mut self, conn: u64) {
        let latency = self.cluster.latency(conn);
        self.cluster.conns.entry(conn).and_modify(|known| known.mute = true);
        self.cluster.queue.push(self.cluster.now + latency, Event::Lost { conn });
        self.cluster.observer.sometimes(Sometimes::RevokedTokenRefused);
    }
}

pub(super) fn unknown_token() -> Failure {
    Failure::new(ErrorCode::Unauthenticated, "the token is not known here, or was revoked")
}
