//! A simulated node as the host of a [`Connection`](quorate_core::connection::Connection).
//!
//! Its memory is not counted. Instead some requests are drawn to be large, and the node has room for
//! them in half of its periods.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::connection::{self, Action, HelloAnswer, POLICY_VIOLATION, Standing};
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{Moment, NodeId, SessionId};
use quorate_protocol::wire::client::{
    DISK_HANGS, ErrorCode, Failure, Hello, LeaseOp, Op, OpResult, Relay, Request, Status, Success,
    Welcome,
};
use quorate_state::kv::{Command, Page, ReadOp, WriteOp, drawn, session_lifetime_ms};

use super::requests::unknown_token;
use super::{Message, Server};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::world::cluster::process::ConnectionRead;
use crate::world::ending::PROBE;
use crate::world::queue::Event;

/// For how long a node has room, or lacks it.
const PERIOD_US: u64 = 40_000;

/// The node of one connection.
pub(super) struct Host<'a> {
    pub(super) server: Server<'a>,
    pub(super) conn: u64,
    pub(super) node: NodeId,
}

impl Host<'_> {
    fn chance(&self, name: &str, number: u64) -> Chance {
        Chance::stream(self.server.cluster.plan.seed, name, self.conn, number)
    }

    fn is_strict(&self) -> bool {
        self.server.cluster.plan.workload.strict_connections
    }

    fn status(&self) -> Status {
        let cluster = &self.server.cluster;
        let alarms =
            if cluster.is_kept_up(self.node) { vec![] } else { vec![DISK_HANGS.to_owned()] };
        Status { leader: cluster.leader_of(self.node), alarms, ..Status::default() }
    }
}

impl connection::Host for Host<'_> {
    type Kept = ();

    fn now(&mut self) -> Moment {
        Moment(self.server.cluster.now)
    }

    fn draw(&mut self, id: u64) -> u64 {
        drawn(self.chance("lease", id).draw())
    }

    fn window(&self) -> u64 {
        if self.is_strict() { self.server.cluster.plan.knobs.window } else { u64::MAX }
    }

    fn keep_alive_interval(&self) -> Duration {
        self.server.cluster.limits().keep_alive_interval()
    }

    fn range_page(&self) -> Page {
        Page { entries: 1_000, bytes: 1 << 20 }
    }

    fn require_leader(&mut self) -> Result<(), Failure> {
        if self.server.is_relayed(self.conn) || self.server.cluster.machine(self.node).leads() {
            return Ok(());
        }
        Err(self.server.not_leader(self.node))
    }

    /// Requests go on to the replica, which must hold or refuse them by itself.
    fn without_store(&self, _: &Op) -> Option<OpResult> {
        None
    }

    fn check_token(&mut self) -> Result<u64, Failure> {
        if self.is_strict() && self.server.is_revoked(self.conn) {
            Err(unknown_token())
        } else {
            Ok(0)
        }
    }

    fn admit(&mut self, op: &Op) -> Result<(), Failure> {
        self.server.admit(self.conn, self.node, |admission| admission.other(op))
    }

    fn restrict(&self, mut success: Success) -> OpResult {
        if let (Success::Lease(lease), Some(token)) =
            (&mut success, self.server.limited_token(self.conn))
            && lease.keys.is_some()
        {
            token.grant.restrict(lease);
        }
        Ok(success)
    }

    fn lose_rights(&mut self) {}

    fn has_room(&self, _: bool) -> bool {
        true
    }

    fn listed_bytes(&self, request: &Request, write: Option<&WriteOp>) -> usize {
        let percent = self.server.cluster.plan.workload.large_percent;
        let may_list = write.is_some() || matches!(request.op, Op::Range(_) | Op::Resolve { .. });
        usize::from(percent > 0 && may_list && self.chance("large", request.id).percent(percent))
    }

    fn has_room_for_list(&self, _: usize) -> bool {
        let cluster = &self.server.cluster;
        cluster.calm || self.chance("room", cluster.now / PERIOD_US).percent(50)
    }

    fn reserve(&mut self, _: u64, _: usize) {}

    fn keep(&mut self, _: usize) {
        self.server.cluster.observer.sometimes(Sometimes::WaitedForRoom);
    }

    fn request_bytes(&self) -> u64 {
        0
    }

    fn work_of(&self, _: &WriteOp) -> usize {
        0
    }

    fn present(&mut self, _: &Hello) -> Standing {
        if self.server.find_token(self.conn, self.node) {
            Standing::Known
        } else {
            Standing::Unknown
        }
    }

    fn take_slot(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn bind(&mut self, wish: Relay, _: Duration) -> bool {
        self.server.bind(self.conn, self.node, wish)
    }

    fn relay(&mut self, _: u64) {
        self.server.send_down(self.conn, Bytes::new());
    }

    /// The next `hello`, or the end of the connection, replaces its place in the tunnel.
    fn unbind(&mut self) {}

    fn must_settle_token(&self) -> bool {
        false
    }

    fn identify(&mut self) {}

    fn new_session(&mut self) -> Result<(Command, SessionId), Failure> {
        let cluster = &self.server.cluster;
        let knobs = &cluster.plan.knobs;
        let interval = Duration::from_millis(knobs.clock_interval_ms);
        let number = drawn(self.chance("session", 0).draw());
        // The probe gets one extra session, because the other clients may hold all the rest for ever.
        let is_probe = cluster.conns.get(&self.conn).is_some_and(|known| known.client == PROBE);
        let command = Command::OpenSession {
            ttl_ms: session_lifetime_ms(knobs.session_ttl_ms, interval),
            window: knobs.window,
            max_sessions: knobs.max_sessions + u64::from(is_probe),
            number,
        };
        Ok((command, SessionId::new(number).expect("a drawn number is not 0")))
    }

    fn welcome(&self, session: Option<SessionId>, next_id: u64) -> Welcome {
        Welcome { next_id, ..self.server.cluster.welcome(SessionId::or_zero(session), self.node) }
    }

    fn observe(&mut self, _: &Request, _: Option<Option<SessionId>>) {}

    fn write(&mut self, request: &Request, op: WriteOp, session: Option<SessionId>) -> bool {
        let Request { id, acked, .. } = *request;
        let session = SessionId::or_zero(session);
        let op = match self.server.admit_write(self.conn, self.node, session, request, op) {
            Ok(op) => op,
            Err(failure) => {
                self.server.answer(self.conn, id, Err(failure));
                return false;
            }
        };
        let value_bytes = self.server.cluster.plan.knobs.value_bytes;
        let command = Command::Write { session, id, acked, value_bytes, op };
        let place = WritePosition { id, acked, in_session: session != 0 };
        self.server.propose(self.conn, &command, Some(id), Some(place));
        true
    }

    /// Followers serve all clients' reads here, so that each run tests their read indexes.
    fn read(&mut self, id: u64, op: ReadOp, _: bool) {
        match self.server.admit(self.conn, self.node, |admission| admission.read(&op)) {
            Ok(()) => self.server.read(self.node, ConnectionRead { conn: self.conn, id, op }),
            Err(failure) => self.server.answer(self.conn, id, Err(failure)),
        }
    }

    fn start(&mut self, id: u64, action: Action) -> Option<OpResult> {
        let Self { conn, node, .. } = *self;
        match action {
            Action::Propose(command) => self.server.propose(conn, &command, Some(id), None),
            Action::Renew(lease) => match self.admit(&Op::Lease(LeaseOp::KeepAlive(lease))) {
                Ok(()) => self.server.renew_if_own(node, conn, id, lease),
                Err(failure) => return Some(Err(failure)),
            },
            Action::Status => return Some(Ok(Success::Status(Box::new(self.status())))),
            Action::Watch(op) => {
                return self.server.watch_asked(conn, node, id, &op).err().map(Err);
            }
            Action::Authenticate => return Some(Err(unknown_token())),
            Action::NextId(session) => {
                let process = self.server.cluster.machine(node).process.as_ref()?;
                let answer = process.state.next_id(session).map(HelloAnswer::NextId);
                self.server.deliver(conn, Message::HelloAnswered(answer));
            }
            Action::Admin(_) | Action::Members | Action::SettleToken => {
                return Some(Err(Failure::new(ErrorCode::Unsupported, "not in the simulation")));
            }
        }
        None
    }

    fn keep_alive(&mut self, command: Command) {
        self.server.propose(self.conn, &command, None, None);
    }

    fn answer(&mut self, id: u64, result: OpResult) {
        self.server.send_answer(self.conn, id, &result);
    }

    fn has_unsent_answers(&self) -> bool {
        false
    }

    fn close(&mut self, code: u16, _: &str) {
        let cluster = &mut *self.server.cluster;
        if code == POLICY_VIOLATION {
            cluster.observer.sometimes(Sometimes::RevokedTokenRefused);
        }
        let Some(known) = cluster.conns.get_mut(&self.conn) else { return };
        known.mute = true;
        let after_answers = known.last_to_client.max(cluster.now) + 1;
        cluster.queue.push(after_answers, Event::Lost { conn: self.conn });
    }
}
