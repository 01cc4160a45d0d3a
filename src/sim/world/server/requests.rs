//! How a node takes a client's request: it asks the product's gateway, and then proposes a write or
//! asks Raft to allow a read.

use bytes::{Bytes, BytesMut};
use quorate_core::gateway::{Admission, RenewalCheck, Submission, Way};
use quorate_core::wire::forward;
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{NodeId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{
    DISK_HANGS, Decoded, ErrorCode, Failure, Grant, LeaseOp, Op, OpResult, Request, Requests, Role,
    Status, Success, Token,
};
use quorate_state::kv::{Command, Page, ReadOp, WriteOp, drawn};

use super::Server;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::random_workload::etcd::translate;
use crate::token_workload::hash;
use crate::world::cluster::process::{ConnectionRead, Process, Question};
use crate::world::queue::Event;
use crate::world::server::{Conn, ConnState};

/// How much of a range is read at a time.
const PAGE: Page = Page { entries: 1_000, bytes: 1 << 20 };

impl Server<'_> {
    /// Bytes have reached the node.
    pub(crate) fn hand_to_node(&mut self, conn: u64, frame: &Bytes) {
        let Some(known) = self.cluster.conns.get(&conn).filter(|known| !known.mute) else { return };
        let node = known.node;
        let epoch = known.epoch;
        if self.cluster.requeue_if_paused(node, || Event::ToNode { conn, frame: frame.clone() }) {
            return;
        }
        if self.cluster.machine(node).epoch != epoch || !self.cluster.machine(node).is_up() {
            return;
        }
        let limits = self.cluster.limits();
        for decoded in Requests::new(frame, &limits) {
            self.count_request(conn);
            match decoded.expect("clients send requests") {
                Decoded::Request(request) => self.take(conn, node, request),
                Decoded::Refused { id, failure } => self.answer(conn, id, &Err(failure)),
            }
        }
    }

    pub(crate) fn take(&mut self, conn: u64, node: NodeId, request: Request) {
        if self.is_turned_out(conn, node) {
            return;
        }
        let now = self.cluster.now;
        let Some(known) = self.cluster.conns.get_mut(&conn) else { return };
        let Request { id, op, acked } = request;
        let session = match (known.state, &op) {
            (ConnState::New, Op::Hello(hello)) => return self.greet(conn, node, hello),
            (ConnState::Open(session), _) => session,
            (ConnState::New | ConnState::Greeting(_), _) => {
                let failure = Failure::new(ErrorCode::BadRequest, "`hello` comes first, and once");
                return self.answer(conn, id, &Err(failure));
            }
        };
        let write = match self.admit_request(conn, node, (session, id), &op) {
            Ok(write) => write,
            Err(failure) => return self.answer(conn, id, &Err(failure)),
        };
        if let Some(op) = write {
            self.cluster.conns.entry(conn).and_modify(|known| known.kept_alive = now);
            let op = numbered(op, Chance::stream(self.cluster.plan.seed, "lease", conn, id));
            let value_bytes = self.cluster.plan.knobs.value_bytes;
            let command = Command::Write { session, id, acked, value_bytes, op };
            let place = WritePosition { id, acked, in_session: session != 0 };
            return self.propose(conn, &command, Some(id), Some(place));
        }
        self.take_other(conn, node, session, Request { id, op, acked });
    }

    /// A request that is not a write.
    fn take_other(&mut self, conn: u64, node: NodeId, session: u64, request: Request) {
        let Request { id, op, .. } = request;
        let is_relayed = self.is_relayed(conn);
        match op {
            Op::Ping => match self.keep_alive(conn, session) {
                Some(command) => self.propose(conn, &command, Some(id), None),
                None if is_relayed || self.cluster.machine(node).leads() => {
                    self.answer(conn, id, &Ok(Success::Empty));
                }
                None => self.redirect(node, conn, id),
            },
            Op::Bye => {
                let command = Command::CloseSession { session };
                self.propose(conn, &command, Some(id), None);
            }
            Op::Get(get) => {
                self.query(node, session, ConnectionRead { conn, id, op: ReadOp::Get(get) });
            }
            Op::Range(range) => {
                let op = ReadOp::Range(Box::new(range), PAGE, None);
                self.query(node, session, ConnectionRead { conn, id, op });
            }
            Op::Lease(LeaseOp::KeepAlive(lease)) => self.renew_if_own(node, conn, id, lease),
            Op::Lease(LeaseOp::Info(lease)) => {
                self.query(
                    node,
                    session,
                    ConnectionRead { conn, id, op: ReadOp::Lease(lease, true) },
                );
            }
            Op::Lease(LeaseOp::List(after)) => {
                self.query(node, session, ConnectionRead { conn, id, op: ReadOp::Leases(after) });
            }
            Op::Resolve { session, id: of } => {
                let command = Command::Resolve { session, id: of };
                self.propose(conn, &command, Some(id), None);
            }
            Op::Watch(op) => self.watch_asked(conn, node, id, &op),
            Op::Status => {
                let alarms = if self.cluster.is_kept_up(node) {
                    vec![]
                } else {
                    vec![DISK_HANGS.to_owned()]
                };
                let status =
                    Status { leader: self.cluster.leader_of(node), alarms, ..Status::default() };
                self.answer(conn, id, &Ok(Success::Status(Box::new(status))));
            }
            Op::Hello(_)
            | Op::Put(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::CompareAndSwap(_)
            | Op::Increment(_)
            | Op::DeleteRange(_)
            | Op::Transaction(_)
            | Op::Lease(_)
            | Op::Compact { .. }
            | Op::Members
            | Op::Tokens
            | Op::Access(_)
            | Op::Admin(_) => {
                let failure = Failure::new(ErrorCode::Unsupported, "not in the simulation");
                self.answer(conn, id, &Err(failure));
            }
        }
    }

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

    /// A client reads, which keeps its session alive.
    fn query(&mut self, node: NodeId, session: u64, question: ConnectionRead) {
        if session != 0
            && let Some(command) = self.keep_alive(question.conn, session)
        {
            self.propose(question.conn, &command, None, None);
        }
        self.read(node, question);
    }

    /// Checks the members' versions and the client's rights. Returns the write to propose, if any.
    pub(crate) fn admit_request(
        &mut self,
        conn: u64,
        node: NodeId,
        (session, id): (u64, u64),
        op: &Op,
    ) -> Result<Option<WriteOp>, Failure> {
        // Every node translates a resent request in the same way.
        let mut chance = Chance::stream(self.cluster.plan.seed, "etcd", session, id);
        let is_etcd = chance.percent(self.cluster.plan.etcd_percent);
        let translated = if is_etcd { translate(op, &mut chance) } else { None };
        let checked = self.ask_gateway(conn, node, op, translated);
        let is_too_new = checked.as_ref().is_err_and(|it| it.code == ErrorCode::Unsupported);
        if is_too_new {
            self.cluster.observer.tell(self.cluster.now, &Fact::TooNew { session, id });
        }
        checked
    }

    fn ask_gateway(
        &mut self,
        conn: u64,
        node: NodeId,
        op: &Op,
        translated: Option<WriteOp>,
    ) -> Result<Option<WriteOp>, Failure> {
        let all = &Rights::Grant(Grant::of(Role::Admin));
        let own = self.limited_token(conn).map(|token| Rights::Grant(token.grant.clone()));
        let ends_at = self.limited_token(conn).map(|token| token.ends_at).filter(|end| *end != 0);
        let way = self.way(conn);
        let limits = &self.cluster.limits();
        let rights = own.as_ref().unwrap_or(all);
        let is_translated = translated.is_some();
        let write = translated.or_else(|| WriteOp::from_op(op));
        let shared = self.cluster.shared(node).expect("a node that takes a request runs");
        let checked = shared.with_upgrade(|upgrade| {
            let admission = Admission {
                way,
                name: "client",
                rights,
                ends_at,
                limits,
                upgrade,
                has_space_alarm: false,
            };
            match &write {
                // A translation may widen a comparison beyond the token's keys. Leave that check to
                // the state machine, so that the oracle can verify it there.
                Some(write) if is_translated => admission
                    .other(op)
                    .and_then(|()| Admission { rights: all, ..admission }.write(write)),
                Some(write) => admission.write(write),
                None => admission.other(op),
            }
        });
        checked.map(|()| write)
    }

    /// Whether a connection is direct or comes through a tunnel.
    pub(crate) fn way(&mut self, conn: u64) -> Way {
        if self.is_relayed(conn) { Way::Tunnel } else { Way::Native }
    }

    /// The id of a client's token at this node. Only the workload's clients present tokens.
    pub(crate) fn token_of(&mut self, node: NodeId, client: u64) -> Result<u64, Failure> {
        let workload = &self.cluster.plan.workload;
        if workload.token_admins == 0 || !(1..=workload.clients).contains(&client) {
            return Ok(0);
        }
        let process = self.cluster.machine(node).process.as_ref();
        let access = process.map(|process| process.state.access());
        let mut tokens = access.iter().flat_map(|access| access.tokens());
        let found = tokens.find(|(_, known)| known.hash == hash(client));
        found.map(|(number, _)| number.get()).ok_or_else(|| {
            Failure::new(ErrorCode::Unauthenticated, "the token is not known here, or was revoked")
        })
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

    /// Answers a read with the part that the token may see, or continues the renewal that needed
    /// it.
    pub(crate) fn answer_restricted(&mut self, conn: u64, id: u64, mut result: OpResult) {
        if let Ok(Success::Lease(lease)) = &mut result
            && lease.keys.is_some()
        {
            let is_own = self.limited_token(conn).is_none_or(|token| token.grant.restrict(lease));
            if let Some(known) =
                self.cluster.conns.get(&conn).filter(|known| known.renewing.contains(&id))
            {
                let node = known.node;
                if self.is_turned_out(conn, node) {
                    return;
                }
                if is_own {
                    let op = ReadOp::Lease(lease.lease, false);
                    return self.renew(node, lease.lease, ConnectionRead { conn, id, op });
                }
                result = Err(Failure::new(ErrorCode::PermissionDenied, "it has others' keys"));
            }
        }
        self.answer(conn, id, &result);
    }

    /// Closes a connection whose token was revoked. Its pending requests stay unanswered.
    pub(crate) fn is_turned_out(&mut self, conn: u64, node: NodeId) -> bool {
        let token = self.cluster.conns.get(&conn).map_or(0, |known| known.token);
        let process = self.cluster.machine(node).process.as_ref();
        let has = |process: &Process| {
            process.state.access().tokens().any(|(number, _)| number.get() == token)
        };
        if token == 0 || process.is_none_or(has) {
            return false;
        }
        let latency = self.cluster.latency(conn);
        if let Some(known) = self.cluster.conns.get_mut(&conn) {
            known.mute = true;
        }
        self.cluster.queue.push(self.cluster.now + latency, Event::Lost { conn });
        self.cluster.observer.sometimes(Sometimes::RevokedTokenRefused);
        true
    }
}

/// Gives a new lease its id before the grant is appended to the log.
fn numbered(op: WriteOp, mut chance: Chance) -> WriteOp {
    match op {
        WriteOp::GrantLease { lease: 0, ttl_ms } => {
            WriteOp::GrantLease { lease: drawn(chance.draw()), ttl_ms }
        }
        op => op,
    }
}
