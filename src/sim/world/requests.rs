//! How a node takes a client's request: it proposes a write, or asks Raft to allow a read.

use bytes::{Bytes, BytesMut};
use quorate_core::kv::{Command, Page, ReadOp, WriteOp, drawn};
use quorate_core::order::Place;
use quorate_core::replica::Proposal;
use quorate_core::types::{Index, NodeId};
use quorate_core::wire::client::{
    DISK_HANGS, Decoded, ErrorCode, Failure, LeaseOp, Op, Request, Requests, Status, Success,
};
use quorate_core::wire::forward;

use super::World;
use super::connections::{Conn, Standing};
use super::process::{Input, Question, Reply};
use super::queue::Event;
use crate::chance::Chance;

/// How much of a range is read at a time.
const PAGE: Page = Page { entries: 1_000, bytes: 1 << 20 };

impl World {
    /// Bytes have reached the node.
    pub(super) fn hand_to_node(&mut self, conn: u64, frame: &Bytes) {
        let Some(known) = self.conns.get(&conn).filter(|known| !known.mute) else { return };
        let node = known.node;
        let epoch = known.epoch;
        if self.requeue_if_paused(node, || Event::ToNode { conn, frame: frame.clone() }) {
            return;
        }
        if self.machine(node).epoch != epoch || !self.machine(node).is_up() {
            return;
        }
        let limits = self.limits();
        for decoded in Requests::new(frame, &limits) {
            self.count_request(conn);
            match decoded.expect("clients send requests") {
                Decoded::Request(request) => self.take(conn, node, request),
                Decoded::Refused { id, failure } => self.answer(conn, id, &Err(failure)),
            }
        }
    }

    fn take(&mut self, conn: u64, node: NodeId, request: Request) {
        if self.is_turned_out(conn, node) {
            return;
        }
        let now = self.now;
        let Some(known) = self.conns.get_mut(&conn) else { return };
        let Request { id, op, acked } = request;
        let session = match (known.standing, &op) {
            (Standing::New, Op::Hello(hello)) => return self.greet(conn, node, hello),
            (Standing::Open(session), _) => session,
            (Standing::New | Standing::Greeting(_), _) => {
                let failure = Failure::new(ErrorCode::BadRequest, "`hello` comes first, and once");
                return self.answer(conn, id, &Err(failure));
            }
        };
        let write = match self.admit_request(conn, node, (session, id), &op) {
            Ok(write) => write,
            Err(failure) => return self.answer(conn, id, &Err(failure)),
        };
        if let Some(op) = write {
            self.conns.entry(conn).and_modify(|known| known.kept_alive = now);
            let op = numbered(op, Chance::stream(self.plan.seed, "lease", conn, id));
            let value_bytes = self.plan.knobs.value_bytes;
            let command = Command::Write { session, id, acked, value_bytes, op };
            let place = Place { id, acked, in_session: session != 0 };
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
                None if is_relayed || self.machine(node).leads() => {
                    self.answer(conn, id, &Ok(Success::Empty));
                }
                None => self.redirect(node, conn, id),
            },
            Op::Bye => {
                let command = Command::CloseSession { session };
                self.propose(conn, &command, Some(id), None);
            }
            Op::Get(get) => self.query(node, session, Question { conn, id, op: ReadOp::Get(get) }),
            Op::Range(range) => {
                let op = ReadOp::Range(Box::new(range), PAGE);
                self.query(node, session, Question { conn, id, op });
            }
            Op::Lease(LeaseOp::KeepAlive(lease)) => self.renew_if_own(node, conn, id, lease),
            Op::Lease(LeaseOp::Info(lease)) => {
                self.query(node, session, Question { conn, id, op: ReadOp::Lease(lease, true) });
            }
            Op::Lease(LeaseOp::List(after)) => {
                self.query(node, session, Question { conn, id, op: ReadOp::Leases(after) });
            }
            Op::Resolve { session, id: of } => {
                let command = Command::Resolve { session, id: of };
                self.propose(conn, &command, Some(id), None);
            }
            Op::Watch(op) => self.watch_asked(conn, node, id, &op),
            Op::Status => {
                let alarms =
                    if self.is_kept_up(node) { vec![] } else { vec![DISK_HANGS.to_owned()] };
                let status = Status { leader: self.leader_of(node), alarms, ..Status::default() };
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
    pub(super) fn propose(
        &mut self,
        conn: u64,
        command: &Command,
        id: Option<u64>,
        place: Option<Place>,
    ) {
        let Some(&Conn { node, token, .. }) = self.conns.get(&conn) else { return };
        let mut bytes = BytesMut::new();
        command.encode_by(token, &mut bytes);
        let command = bytes.freeze();
        if !self.is_relayed(conn) {
            return self.propose_encoded(node, command, id.map(|id| (conn, id)), place);
        }
        self.pass_on(
            node,
            conn,
            id,
            forward::Request::Ordered { connection: conn, place, command },
        );
    }

    /// Proposes a command for the request with this connection and id.
    pub(super) fn propose_encoded(
        &mut self,
        node: NodeId,
        command: Bytes,
        request: Option<(u64, u64)>,
        place: Option<Place>,
    ) {
        let Some(process) = &self.machine(node).process else { return };
        let executed = Index(self.executed_at.len() as u64);
        let reached = process.replica.node().status().last_index.max(executed);
        let window = self.plan.knobs.window;
        let client = |(conn, id)| Reply::Client { conn: (conn, window), id, reached };
        let reply = request.map_or(Reply::Nobody, client);
        self.step(node, Input::Propose(vec![Proposal { command, reply, place }]));
    }

    /// Renews a lease, through the leader if the connection is relayed.
    pub(super) fn renew(&mut self, node: NodeId, lease: u64, question: Question) {
        if self.is_relayed(question.conn) {
            let request = forward::Request::Renew(lease);
            return self.pass_on(node, question.conn, Some(question.id), request);
        }
        self.step(node, Input::Renew(vec![(lease, question)]));
    }

    /// A client reads, which keeps its session alive.
    fn query(&mut self, node: NodeId, session: u64, question: Question) {
        if session != 0
            && let Some(command) = self.keep_alive(question.conn, session)
        {
            self.propose(question.conn, &command, None, None);
        }
        self.read(node, question);
    }

    pub(super) fn read(&mut self, node: NodeId, question: Question) {
        let may_use_lease = self.plan.knobs.lease_reads;
        self.step(node, Input::Read { questions: vec![question], may_use_lease });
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
