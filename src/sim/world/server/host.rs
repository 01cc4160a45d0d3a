//! A simulated node as the host of a [`Connection`].
//!
//! Its memory is not counted. Instead some requests are drawn to be large, the node has room for
//! them in half of its periods, and in some periods it has no room for any request. The seed also
//! decides when a caller's rights shrink or expire.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::connection::{self, Action, Connection, HelloAnswer, POLICY_VIOLATION, Standing};
use quorate_core::gateway::shown;
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{Moment, NodeId, SessionId};
use quorate_protocol::wire::client::{
    DISK_HANGS, ErrorCode, Failure, Hello, LeaseOp, Op, OpResult, Relay, Request, Status, Success,
    Welcome,
};
use quorate_state::kv::{Command, Page, ReadOp, WriteOp, drawn, session_lifetime_ms};

use super::audit::{Audit, Checked, RightsChange, require};
use super::requests::unknown_token;
use super::{Message, Server};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::world::clients::watchers::WATCHERS;
use crate::world::cluster::process::ConnectionRead;
use crate::world::ending::PROBE;
use crate::world::queue::Event;

/// For how long a node has room, or lacks it.
const PERIOD_US: u64 = 40_000;
/// The work of a large write. Two such writes reach a connection's limit.
const LONG_WRITE_BYTES: usize = 16 << 20;
/// The latest time after `hello` at which a caller's rights change.
const RIGHTS_LAST_US: u64 = 1_500_000;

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

    /// Whether something that is scarce now and then is scarce in this period.
    fn is_scarce(&self, name: &str, percent: u64) -> bool {
        let cluster = &self.server.cluster;
        cluster.plan.workload.large_percent > 0
            && !cluster.calm
            && self.chance(name, cluster.now / PERIOD_US).percent(percent)
    }

    /// Whether a rare refusal or step happens to this connection's `hello`.
    fn befalls_hello(&self, name: &str, percent: u64) -> bool {
        self.is_strict() && !self.server.cluster.calm && self.chance(name, 0).percent(percent)
    }

    /// Lets the connection's audit note or check something, at the present time.
    pub(super) fn audit(&mut self, check: impl FnOnce(&mut Audit, u64) -> Checked) {
        let cluster = &mut *self.server.cluster;
        let Some(known) = cluster.conns.get_mut(&self.conn) else { return };
        if let Err((claim, what)) = check(&mut known.audit, cluster.now) {
            cluster.observer.violated(claim, format!("connection {} {what}", self.conn));
        }
    }

    fn note(&mut self, note: impl FnOnce(&mut Audit, u64)) {
        let cluster = &mut *self.server.cluster;
        cluster.conns.entry(self.conn).and_modify(|known| note(&mut known.audit, cluster.now));
    }

    fn begin(&mut self, id: u64) {
        let window = connection::Host::window(self);
        let has_room = connection::Host::has_room(self, false);
        if id != 0 {
            self.audit(|audit, _| audit.started(window, has_room));
        }
    }

    pub(super) fn finish(&mut self, id: u64) {
        if id != 0 {
            self.note(|audit, _| audit.finished());
        }
    }

    pub(super) fn rests(&mut self, connection: &Connection<()>) {
        let has_room = connection::Host::has_room(self, false);
        self.audit(|audit, _| audit.rests(connection, has_room));
    }

    fn changed_rights(&self) -> Option<RightsChange> {
        let cluster = &self.server.cluster;
        cluster.conns.get(&self.conn)?.audit.changed(cluster.now)
    }

    /// Draws whether the caller's rights change while faults last. Only watchers' tokens expire:
    /// those of the other clients are revoked.
    fn draw_rights_change(&mut self) {
        let cluster = &self.server.cluster;
        let mut chance = self.chance("rights", 0);
        let at = cluster.now + chance.below(RIGHTS_LAST_US);
        let client = cluster.conns.get(&self.conn).map_or(0, |known| known.client);
        let watches = (WATCHERS..WATCHERS + cluster.plan.workload.watchers).contains(&client);
        let expires = watches && chance.percent(50);
        let change = if expires { RightsChange::Expires } else { RightsChange::Shrinks };
        if self.befalls_hello("rights change", 40) && at < cluster.plan.run_ms * 1_000 {
            self.note(|audit, _| audit.change = audit.change.or(Some((at, change))));
        }
    }

    fn is_valid(&self) -> bool {
        !(self.is_strict() && self.server.is_revoked(self.conn))
            && self.changed_rights() != Some(RightsChange::Expires)
    }

    fn start_action(&mut self, id: u64, action: Action) -> Option<OpResult> {
        let Self { conn, node, .. } = *self;
        match action {
            Action::Propose(command) => self.server.propose(conn, &command, Some(id), None),
            Action::Renew(lease) => {
                let op = Op::Lease(LeaseOp::KeepAlive(lease));
                match connection::Host::admit(self, &op) {
                    Ok(()) => self.server.renew_if_own(node, conn, id, lease),
                    Err(failure) => return Some(Err(failure)),
                }
            }
            Action::Status => return Some(Ok(Success::Status(Box::new(self.status())))),
            Action::Watch(op) => {
                if let Err(failure) = self.server.watch_asked(conn, node, id, &op) {
                    return Some(Err(failure));
                }
                self.note(|audit, now| audit.has_early_watch |= audit.changed(now).is_none());
            }
            Action::Authenticate => return Some(Err(unknown_token())),
            Action::SettleToken => {
                self.note(|audit, _| audit.has_settled = true);
                return Some(Ok(Success::Empty));
            }
            Action::NextId(session) => {
                let process = self.server.cluster.machine(node).process.as_ref()?;
                let answer = process.state.next_id(session).map(HelloAnswer::NextId);
                self.server.deliver(conn, Message::HelloAnswered(answer));
            }
            Action::Admin(_) | Action::Members => {
                return Some(Err(Failure::new(ErrorCode::Unsupported, "not in the simulation")));
            }
        }
        None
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
        let way = self.server.way(self.conn);
        if way.reaches_leader(|| self.server.cluster.machine(self.node).leads()) {
            return Ok(());
        }
        Err(self.server.not_leader(self.node))
    }

    /// Requests go on to the replica, which must hold or refuse them by itself.
    fn without_store(&self, _: &Op) -> Option<OpResult> {
        None
    }

    fn check_token(&mut self) -> Result<u64, Failure> {
        let narrowings = u64::from(self.changed_rights().is_some());
        if self.is_valid() { Ok(narrowings) } else { Err(unknown_token()) }
    }

    fn admit(&mut self, op: &Op) -> Result<(), Failure> {
        self.server.admit(self.conn, self.node, |admission| admission.other(op))
    }

    fn restrict(&self, success: Success) -> OpResult {
        Ok(shown(&self.server.rights(self.conn), success))
    }

    fn lose_rights(&mut self) {
        if self.changed_rights() == Some(RightsChange::Shrinks) {
            self.server.cluster.observer.sometimes(Sometimes::ShrunkRightsEndedWatches);
        }
    }

    fn has_room(&self, _: bool) -> bool {
        !self.is_scarce("budget", 10)
    }

    fn listed_bytes(&self, request: &Request, write: Option<&WriteOp>) -> usize {
        let percent = self.server.cluster.plan.workload.large_percent;
        let may_list = write.is_some() || matches!(request.op, Op::Range(_) | Op::Resolve { .. });
        usize::from(percent > 0 && may_list && self.chance("large", request.id).percent(percent))
    }

    fn has_room_for_list(&self, _: usize) -> bool {
        !self.is_scarce("room", 50)
    }

    fn reserve(&mut self, id: u64, bytes: usize) {
        let fits = bytes == 0 || self.has_room_for_list(bytes);
        self.audit(|_, _| require(fits, "I57", || format!("builds the list {id} without room")));
    }

    fn keep(&mut self, _: usize) {
        self.server.cluster.observer.sometimes(Sometimes::WaitedForRoom);
    }

    fn request_bytes(&self) -> u64 {
        if self.is_scarce("frames", 20) { u64::MAX } else { 0 }
    }

    fn work_of(&self, _: &WriteOp) -> usize {
        if self.is_scarce("work", 20) { LONG_WRITE_BYTES } else { 0 }
    }

    fn present(&mut self, _: &Hello) -> Standing {
        self.draw_rights_change();
        if self.server.find_token(self.conn, self.node) {
            Standing::Known
        } else {
            Standing::Unknown
        }
    }

    fn take_slot(&mut self) -> Result<(), Failure> {
        if self.befalls_hello("slot", 3) {
            return Err(Failure::new(ErrorCode::Overloaded, "the token has too many connections"));
        }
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
        let known = self.server.cluster.conns.get(&self.conn);
        known.is_some_and(|it| !it.audit.has_settled) && self.befalls_hello("doubt", 10)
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

    fn observe(&mut self, request: &Request, _: Option<Option<SessionId>>) {
        if request.id != 0 {
            self.note(|audit, _| audit.decoded());
        }
    }

    fn write(&mut self, request: &Request, mut op: WriteOp, session: Option<SessionId>) -> bool {
        let Request { id, acked, .. } = *request;
        self.begin(id);
        op.set_time(|| self.server.cluster.unix_us(self.node) / 1_000);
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

    /// Most reads count as those of a client without a session, so that each run tests the read
    /// indexes of followers.
    fn read(&mut self, id: u64, op: ReadOp, has_session: bool) {
        self.begin(id);
        self.note(|audit, now| audit.note_read(now, id));
        let has_session = has_session && self.chance("read in session", 0).percent(20);
        let read = ConnectionRead { conn: self.conn, id, op };
        if let Err(failure) = self.server.route_read(self.node, read, has_session) {
            self.server.answer(self.conn, id, Err(failure));
        }
    }

    fn start(&mut self, id: u64, action: Action) -> Option<OpResult> {
        self.begin(id);
        let result = self.start_action(id, action);
        if result.is_some() {
            self.finish(id);
        }
        result
    }

    fn keep_alive(&mut self, command: Command) {
        self.server.propose(self.conn, &command, None, None);
    }

    fn answer(&mut self, id: u64, result: OpResult) {
        let is_valid = self.is_valid();
        if id != 0 {
            self.audit(|audit, now| audit.answered(now, id, &result, is_valid));
        }
        // A watcher that heard of the expiry would give up its watches.
        if self.changed_rights() != Some(RightsChange::Expires) {
            self.server.send_answer(self.conn, id, &result);
        }
    }

    fn has_unsent_answers(&self) -> bool {
        false
    }

    fn close(&mut self, code: u16, _: &str) {
        self.audit(|audit, _| audit.closes());
        let is_revoked = self.server.is_revoked(self.conn);
        let cluster = &mut *self.server.cluster;
        if code == POLICY_VIOLATION && is_revoked {
            cluster.observer.sometimes(Sometimes::RevokedTokenRefused);
        }
        let Some(known) = cluster.conns.get_mut(&self.conn) else { return };
        known.is_closed = true;
        known.mute = true;
        let after_answers = known.last_to_client.max(cluster.now) + 1;
        cluster.queue.push(after_answers, Event::Lost { conn: self.conn });
    }
}
