//! What a node's gateway does with the requests that a connection has started: it checks them with
//! the product's rules, and sends them to the dispatcher or through the tunnel.

use bytes::BytesMut;
use quorate_core::gateway::{Admission, RenewalCheck, Submission, Way, check_renewal};
use quorate_core::wire::forward;
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{NodeId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, Get, Grant, OpResult, Request, Role, Success, Token,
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
    pub(crate) fn renew(&mut self, node: NodeId, conn: u64, id: u64, lease: u64) {
        if self.is_relayed(conn) {
            return self.pass_on(node, conn, Some(id), forward::Request::Renew(lease));
        }
        let question = ConnectionRead { conn, id, op: ReadOp::Lease(lease, false) };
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
        let rights = &self.rights(conn);
        let ends_at = self.limited_token(conn).map(|token| token.ends_at).filter(|end| *end != 0);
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
    fn limited_token(&self, conn: u64) -> Option<&Token> {
        let known =
            self.cluster.conns.get(&conn).filter(|_| self.cluster.plan.workload.limited_tokens)?;
        let access = self.cluster.machine(known.node).process.as_ref()?.state.access();
        access
            .tokens()
            .find(|(number, _)| number.get() == known.token)
            .map(|(_, known)| &known.token)
    }

    pub(super) fn rights(&self, conn: u64) -> Rights {
        let grant = self.limited_token(conn).map(|token| token.grant.clone());
        Rights::Grant(grant.unwrap_or_else(|| Grant::of(Role::Admin)))
    }

    fn token(&self, conn: u64) -> Option<TokenId> {
        TokenId::new(self.cluster.conns.get(&conn)?.token)
    }

    /// Admits a connection's read, and sends it along its route.
    pub(super) fn route_read(
        &mut self,
        node: NodeId,
        mut read: ConnectionRead,
        has_session: bool,
    ) -> Result<(), Failure> {
        self.admit(read.conn, node, |admission| admission.read(&read.op))?;
        read.op.confine(&self.rights(read.conn));
        let way = self.way(read.conn);
        let now = self.cluster.machine(node).clock.at(self.cluster.now);
        let shared = self.cluster.shared(node).expect("a node that takes a request runs");
        let route = shared.read_route(way, &read.op, has_session, now, false)?;
        self.read(node, route, read);
        Ok(())
    }

    /// Renews a lease, after the read that the check of its caller needs.
    pub(crate) fn renew_if_own(&mut self, node: NodeId, conn: u64, id: u64, lease: u64) {
        let way = self.way(conn);
        let is_limited = !self.rights(conn).is_for_all_keys();
        let op = match way.renewal_check(self.token(conn).is_some(), is_limited) {
            RenewalCheck::Nothing => return self.renew(node, conn, id, lease),
            RenewalCheck::Token => ReadOp::Get(Get::default()),
            RenewalCheck::Keys => ReadOp::Lease(lease, true),
        };
        if let Some(known) = self.cluster.conns.get_mut(&conn) {
            known.renewing.insert(id, lease);
        }
        self.read(node, way.catch_up_route(), ConnectionRead { conn, id, op });
    }

    /// Answers a read, or continues the renewal that needed it.
    pub(super) fn finish_read(&mut self, node: NodeId, conn: u64, id: u64, result: OpResult) {
        let renewing = self.cluster.conns.get_mut(&conn).and_then(|it| it.renewing.remove(&id));
        let Some(lease) = renewing else { return self.answer(conn, id, result) };
        let Some(process) = &self.cluster.machine(node).process else { return };
        let checked = match result {
            _ if self.is_revoked(conn) => Err(unknown_token()),
            Ok(Success::Lease(found)) => {
                check_renewal(self.token(conn), &self.rights(conn), found, &process.state)
            }
            caught_up => caught_up.map(drop),
        };
        match checked {
            Ok(()) => self.renew(node, conn, id, lease),
            Err(failure) => self.answer(conn, id, Err(failure)),
        }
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
