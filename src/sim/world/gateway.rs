//! The node's side of client connections: handles requests and sends answers. This simulates
//! `ClientSessionActor`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::kv::{Command, Page, ReadOp, WriteOp, drawn, session_lifetime_ms};
use quorate_core::order::Place;
use quorate_core::raft::{Input, Refusal};
use quorate_core::types::{ChangeRefusal, Index, NodeId, StoreId, Ticket};
use quorate_core::wire::client::{
    DISK_HANGS, Decoded, ErrorCode, Failure, Hello, Leader, LeaseOp, Limits, Op, OpResult, Request,
    Requests, Status, Success, Welcome,
};
use quorate_core::wire::forward;

use super::World;
use super::machine::{Question, Waiting};
use super::queue::Event;
use super::strangers::reply;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::{Fact, Lease};

const CLUSTER: &str = "simulated";

/// How much of a range is read at a time.
const PAGE: Page = Page { entries: 1_000, bytes: 1 << 20 };

/// The state of a connection at the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// No `hello` yet.
    New,
    /// `hello` is being answered. Holds the session id, or 0 if the entry's index will be the id.
    Greeting(u64),
    /// In a session.
    Open(u64),
}

/// One connection.
pub(super) struct Conn {
    pub(super) client: u64,
    pub(super) node: NodeId,
    /// The epoch of the node's process that accepted the connection.
    pub(super) epoch: u64,
    pub(super) standing: Standing,
    /// The token that the client presented; 0 for none.
    pub(super) token: u64,
    /// The ids of renewals for which the keys of the lease are read first.
    pub(super) renewing: Vec<u64>,
    /// When the session was last kept alive through the log.
    pub(super) kept_alive: u64,
    /// Whether frames to the node are dropped.
    pub(super) mute: bool,
    /// Whether frames to the client are dropped.
    pub(super) deaf: bool,
    /// The latest arrival time in each direction, which keeps frames in order.
    pub(super) last_to_node: u64,
    pub(super) last_to_client: u64,
}

/// A request that needs a log entry but is not a client's write.
fn of_connection(conn: u64, id: u64) -> Waiting {
    Waiting::Write { conn, id, place: None }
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

impl World {
    fn limits(&self) -> Limits {
        let window = self.plan.knobs.window;
        let session_ttl_ms = self.plan.knobs.session_ttl_ms;
        Limits { window, session_ttl_ms, ..Limits::default() }
    }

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

    fn greet(&mut self, conn: u64, node: NodeId, hello: &Hello) {
        let client = self.conns.get(&conn).map_or(0, |known| known.client);
        match self.token_of(node, client) {
            Ok(token) => self.conns.entry(conn).and_modify(|known| known.token = token),
            Err(failure) => return self.answer(conn, 0, &Err(failure)),
        };
        self.bind(conn, node, hello.session, hello.relay);
    }

    /// Opens or resumes the session.
    pub(super) fn enter(&mut self, conn: u64, node: NodeId, session: Option<u64>) {
        if session == Some(0) {
            return self.greet_without_session(conn, node);
        }
        if session.is_some() && self.is_old(node) {
            self.observer.sometimes(Sometimes::ResumedAtAnOldNode);
        }
        let is_numbered = self.numbers_sessions(node);
        let knobs = &self.plan.knobs;
        let interval = Duration::from_millis(knobs.clock_interval_ms);
        let (command, session) = match session {
            None | Some(0) => {
                let number = drawn(Chance::stream(self.plan.seed, "session", conn, 0).draw());
                let number = if is_numbered { number } else { 0 };
                let command = Command::OpenSession {
                    ttl_ms: session_lifetime_ms(knobs.session_ttl_ms, interval),
                    window: knobs.window,
                    max_sessions: knobs.max_sessions,
                    number,
                };
                (command, number)
            }
            Some(session) => (Command::KeepAlive { session }, session),
        };
        if let Some(known) = self.conns.get_mut(&conn) {
            known.standing = Standing::Greeting(session);
        }
        self.propose(conn, &command, of_connection(conn, 0));
    }

    /// Answers a sessionless `hello`. Any node can do this at once.
    fn greet_without_session(&mut self, conn: u64, node: NodeId) {
        if let Some(known) = self.conns.get_mut(&conn) {
            known.standing = Standing::Open(0);
        }
        let welcome = self.welcome(0, node);
        self.answer(conn, 0, &Ok(Success::Hello(welcome)));
    }

    pub(super) fn welcome(&self, session: u64, node: NodeId) -> Welcome {
        let limits = self.limits();
        let leader = self.leader_of(node);
        let cluster = CLUSTER.to_owned();
        let version = String::new();
        let store = self.store_of(node).0;
        Welcome { session, node, leader, cluster, version, limits, store, next_id: 0 }
    }

    /// The store's id according to this node.
    pub(super) fn store_of(&self, node: NodeId) -> StoreId {
        self.machine(node)
            .process
            .as_ref()
            .map_or(StoreId::UNKNOWN, |process| process.state.store())
    }

    /// Reads and pings keep a session alive. Returns a keep-alive command if one is due.
    fn keep_alive(&mut self, conn: u64, session: u64) -> Option<Command> {
        let quarter = self.limits().keep_alive_interval();
        let now = self.now;
        let known = self.conns.get_mut(&conn)?;
        let quarter = u64::try_from(quarter.as_micros()).unwrap_or(u64::MAX);
        if now - known.kept_alive < quarter {
            return None;
        }
        known.kept_alive = now;
        Some(Command::KeepAlive { session })
    }

    /// Proposes a command on behalf of a client's connection.
    fn propose(&mut self, conn: u64, command: &Command, waiting: Waiting) {
        let Some(&Conn { node, token, .. }) = self.conns.get(&conn) else { return };
        let mut bytes = BytesMut::new();
        command.encode_by(token, &mut bytes);
        let command = bytes.freeze();
        if !self.is_relayed(conn) {
            return self.propose_encoded(node, command, waiting);
        }
        let request = |place| forward::Request::Relay { connection: conn, place, command };
        if let Waiting::Write { id, place, .. } = waiting {
            return self.pass_on(node, conn, Some(id), request(place));
        }
        self.pass_on(node, conn, None, request(None));
    }

    /// Proposes a command of a direct or a relayed connection.
    pub(super) fn propose_encoded(&mut self, node: NodeId, bytes: Bytes, waiting: Waiting) {
        if let Waiting::Write { conn, id, place: Some(place) } = waiting
            && self.holds_up(node, conn, id, place)
        {
            return;
        }
        self.found_store(node);
        self.advance_before_commands(node);
        let now = self.now;
        if self.postponed(node, &bytes).is_some() {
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

    // ---- answers ----

    /// A read may be answered once that index is applied.
    pub(super) fn read_at(&mut self, node: NodeId, ticket: Ticket, index: Index) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let Some(Waiting::Read(question)) = process.tickets.remove(&ticket) else { return };
        if index <= process.state.applied() {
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

    fn greeted(
        &mut self,
        conn: u64,
        node: NodeId,
        session: u64,
        index: Index,
        result: OpResult,
    ) -> OpResult {
        let session = if session == 0 { index.0 } else { session };
        let state = self.machine(node).process.as_ref().map(|process| &process.state);
        // Version 0.1.0 does not say which ids were used.
        let state = state.filter(|_| !self.is_old(node));
        // The session may have expired right after its keep-alive.
        let recalls = |_| state.map_or(Ok(0), |state| state.next_id(session));
        let next_id = result.and_then(recalls);
        let now = self.now;
        if let Some(known) = self.conns.get_mut(&conn) {
            let open = next_id.is_ok();
            known.standing = if open { Standing::Open(session) } else { Standing::New };
            known.kept_alive = now;
        }
        Ok(Success::Hello(Welcome { next_id: next_id?, ..self.welcome(session, node) }))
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

    fn leader_of(&self, node: NodeId) -> Option<Leader> {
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
        self.send_down(conn, reply(id, result, CLUSTER));
    }

    /// Sends a frame from a node to a client.
    pub(super) fn send_down(&mut self, conn: u64, frame: Bytes) {
        let latency = self.latency(conn);
        let now = self.now;
        let Some(known) = self.conns.get_mut(&conn) else { return };
        known.last_to_client = known.last_to_client.max(now + latency);
        let at = known.last_to_client;
        self.queue.push(at, Event::ToClient { conn, frame });
    }

    /// Closes the connections of a stopped node. `noticed` says whether the clients find out.
    pub(super) fn close_connections(&mut self, node: NodeId, noticed: bool) {
        let conns = self.conns.iter().filter(|(_, known)| known.node == node);
        let conns: Vec<u64> = conns.map(|(conn, _)| *conn).collect();
        for conn in conns {
            let latency = self.latency(conn);
            if let Some(known) = self.conns.get_mut(&conn) {
                known.mute = true;
            }
            if noticed {
                self.queue.push(self.now + latency, Event::Lost { conn });
            }
        }
    }
}
