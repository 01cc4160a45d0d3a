//! How a node takes a client's request: it proposes a write, or asks Raft to allow a read.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::kv::{Command, Page, ReadOp, WriteOp, drawn};
use quorate_core::order::Place;
use quorate_core::raft::{Input, RoleKind};
use quorate_core::types::NodeId;
use quorate_core::wire::client::{
    DISK_HANGS, Decoded, ErrorCode, Failure, LeaseOp, Op, Request, Requests, Status, Success,
};
use quorate_core::wire::forward;

use super::World;
use super::connections::{Conn, Standing, of_connection};
use super::doubts::Proposal;
use super::process::{Question, Waiting};
use super::queue::Event;
use crate::chance::Chance;
use crate::facts::{Fact, Lease};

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
            let waiting = Waiting::Write { conn, id, place: Some(place) };
            return self.propose(conn, &command, waiting);
        }
        self.take_other(conn, node, session, Request { id, op, acked });
    }

    /// A request that is not a write.
    fn take_other(&mut self, conn: u64, node: NodeId, session: u64, request: Request) {
        let Request { id, op, .. } = request;
        let is_relayed = self.is_relayed(conn);
        match op {
            Op::Ping => match self.keep_alive(conn, session) {
                Some(command) => self.propose(conn, &command, of_connection(conn, id)),
                None if is_relayed || self.machine(node).leads() => {
                    self.answer(conn, id, &Ok(Success::Empty));
                }
                None => {
                    let failure = self.failure(node, self.not_leader(node));
                    self.answer(conn, id, &Err(failure));
                }
            },
            Op::Bye => {
                let command = Command::CloseSession { session };
                self.propose(conn, &command, of_connection(conn, id));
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
                self.propose(conn, &command, of_connection(conn, id));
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

    /// Proposes a command on behalf of a client's connection.
    pub(super) fn propose(&mut self, conn: u64, command: &Command, waiting: Waiting) {
        let Some(&Conn { node, token, .. }) = self.conns.get(&conn) else { return };
        let mut bytes = BytesMut::new();
        command.encode_by(token, &mut bytes);
        let command = bytes.freeze();
        if !self.is_relayed(conn) {
            return self.propose_encoded(node, command, waiting);
        }
        let request = |place| forward::Request::Ordered { connection: conn, place, command };
        if let Waiting::Write { id, place, .. } = waiting {
            return self.pass_on(node, conn, Some(id), request(place));
        }
        self.pass_on(node, conn, None, request(None));
    }

    /// Proposes a command of a direct or a relayed connection.
    pub(super) fn propose_encoded(&mut self, node: NodeId, command: Bytes, waiting: Waiting) {
        let reached = self.reached(node);
        self.hold_or_propose(node, Proposal { command, waiting, reached });
    }

    /// Proposes a command, or refuses it.
    pub(super) fn propose_or_refuse(&mut self, node: NodeId, proposal: Proposal) {
        let Proposal { command: bytes, waiting, reached } = proposal;
        if let Waiting::Write { conn, id, place: Some(place) } = waiting
            && self.holds_up(node, conn, id, place)
        {
            return;
        }
        self.found_store(node);
        self.propose_time(node);
        self.advance_before_commands(node);
        let now = self.now;
        // As in `RaftActor`, the role is the core's own, which may have changed since the drain.
        let process = self.machine(node).process.as_ref();
        if process.is_some_and(|it| it.node.status().role == RoleKind::Leader)
            && (self.postponed(node, &bytes).is_some() || self.exceeds_quota(node, &bytes, reached))
        {
            return self.postpone(node, &waiting);
        }
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let ticket = process.ticket(waiting);
        let command = Some(&bytes);
        let lease = None;
        self.observer.tell(now, &Fact::Asked { node, ticket, command, lease });
        let write = Command::write_id(&bytes);
        self.feed(node, Input::ProposeOnce(vec![(ticket, bytes, write)]));
    }

    /// A client reads, which keeps its session alive.
    fn query(&mut self, node: NodeId, session: u64, question: Question) {
        if session != 0
            && let Some(command) = self.keep_alive(question.conn, session)
        {
            self.propose(question.conn, &command, Waiting::Nobody);
        }
        self.read(node, question);
    }

    pub(super) fn read(&mut self, node: NodeId, question: Question) {
        let now = self.now;
        let knobs = &self.plan.knobs;
        // The read lease is a fifth shorter than the minimum election timeout.
        let length = Duration::from_millis(knobs.election_timeout_ms) * 4 / 5;
        let leased = knobs.lease_reads;
        let machine = self.machine_mut(node);
        let lease = leased.then_some(Lease { now: machine.clock.at(now), length });
        let Some(process) = &mut machine.process else { return };
        let ticket = process.ticket(Waiting::Read(question));
        if leased {
            process.leased.push(ticket);
        }
        self.observer.tell(now, &Fact::Asked { node, ticket, command: None, lease });
        let input = if leased { Input::LeaseRead } else { Input::Read };
        self.feed(node, input(vec![ticket]));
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
