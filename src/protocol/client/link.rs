//! A session's connection: backing off, sending requests, and leaving the node.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::pending_calls::{CallToken, RequestId};
use super::symptom::NO_ANSWER_FOR;
use super::{Action, Outcome, Session, Trouble};
use crate::types::Moment;
use crate::wire::client::{
    ErrorCode, Expect, Failure, Hello, Limits, Op, Relay, Success, encode_request,
};

/// The most bytes that framing and id add to a request's operation.
const ENVELOPE_BYTES: u64 = 64;

/// The shortest interval between pings, however short the session's time to live.
const MIN_PING_INTERVAL: Duration = Duration::from_millis(50);

/// The state of the connection.
#[derive(Debug)]
pub(super) enum Link {
    /// Not connected. The next attempt starts no earlier than `until`.
    Idle { until: Moment },
    /// Being opened.
    Connecting { address: String },
    /// Waiting for the reply to `hello`.
    Greeting { address: String },
    /// In use, or about to be left.
    Open { address: String, leaving: Option<Leaving> },
}

/// A plan to leave the node once the requests in flight have been answered.
#[derive(Debug)]
pub(super) struct Leaving {
    /// When to leave even if replies are missing.
    pub(super) until: Moment,
    /// The address to connect to next.
    pub(super) next: Option<String>,
    /// Whether a new session is needed.
    pub(super) expired: bool,
    /// Whether to stay instead if replies are missing, because the node still serves the client.
    pub(super) is_optional: bool,
}

impl Link {
    pub(super) fn address(&self) -> Option<&str> {
        match self {
            Link::Idle { .. } => None,
            Link::Connecting { address }
            | Link::Greeting { address }
            | Link::Open { address, .. } => Some(address),
        }
    }
}

impl Session {
    pub(super) fn is_wanted(&self) -> bool {
        !self.ended || !self.pending.is_empty()
    }

    /// Opens a connection if one is needed and the pause is over.
    pub(super) fn open(&mut self) {
        let Link::Idle { until } = self.link else { return };
        if until > self.now || !self.is_wanted() {
            return;
        }
        let dial = self.next_dial();
        self.has_lapsed = false;
        self.heard = self.now;
        self.link = Link::Connecting { address: dial.address.clone() };
        self.actions.push_back(Action::Connect(dial));
    }

    /// Sends `hello` on the newly established connection.
    pub(super) fn greet(&mut self, address: &str, opening: Option<Duration>) {
        let Link::Connecting { .. } = &self.link else { return };
        self.link = Link::Greeting { address: address.to_owned() };
        self.route.answered(address);
        self.dialing.opened(self.now, address);
        self.dialing.opening = opening.unwrap_or(self.dialing.opening);
        self.time_limit.has_signs = false;
        self.time_limit.round_trip = self.dialing.opening;
        self.heard = self.now;
        self.resumed_idle =
            self.session.is_some_and(|number| number != 0) && self.pending.is_empty();
        let relay = self.wish().unwrap_or(Relay::Never);
        self.actions.push_back(Action::Send(self.hello(self.session, Some(relay))));
    }

    pub(super) fn hello(&self, session: Option<u64>, relay: Option<Relay>) -> Bytes {
        let token = self.config.token.clone();
        let client = self.config.client_name.clone();
        let mut out = BytesMut::new();
        encode_request(&mut out, 0, &Op::Hello(Hello { session, token, client, relay }), 0);
        out.freeze()
    }

    /// Sends all calls that are ready, in as few messages as the size limit allows.
    pub(super) fn flush(&mut self) {
        let Link::Open { leaving, .. } = &self.link else { return };
        if leaving.as_ref().is_some_and(|plan| !plan.is_optional) {
            return;
        }
        let is_paused = leaving.is_some() || self.pause_until > self.now;
        if self.pending.is_blocked()
            && !is_paused
            && !self.pending.owes()
            && self.pending.has_unsent()
        {
            // A node keeps the order of writes for each connection, so a new one is not blocked.
            return self.depart(Some(self.here()));
        }
        let limits = self.limits();
        let largest = usize::try_from(self.largest(&limits)).unwrap_or(usize::MAX);
        let mut acked = self.pending.ids.acked();
        let mut out = BytesMut::new();
        let owed = std::mem::take(&mut self.was_owed) || self.pending.owes();
        while let Some((id, token)) = self.next_request(limits.window.max(1), is_paused) {
            if let Some(failure) = self.pending.too_late(token, self.now) {
                let message = format!("too little time is left to try again; {failure}");
                let failure = Failure { message, ..failure.clone() };
                self.finish(token, Outcome::NotExecuted(failure));
                // Acknowledge the id now, so that the node stops waiting for this write.
                acked = self.pending.ids.acked();
                continue;
            }
            let Some(call) = self.pending.call(token) else { continue };
            let before = out.len();
            encode_request(&mut out, id.0, &call.op, acked);
            if call.op.is_write() {
                self.alive = self.now;
            }
            let len = out.len() - before;
            if len > largest {
                out.truncate(before);
                self.not_executed(token, too_large(len, largest));
            } else if out.len() > largest {
                let rest = out.split_off(before);
                self.send(std::mem::replace(&mut out, rest).freeze(), owed);
            }
        }
        if !out.is_empty() {
            self.send(out.freeze(), owed);
        }
    }

    /// The id and token of the next call to send. A node reads nothing more while `window` requests
    /// are unanswered, so only renewals may go beyond that.
    fn next_request(&mut self, window: u64, is_paused: bool) -> Option<(RequestId, CallToken)> {
        let in_flight = self.pending.in_flight();
        if in_flight / 2 < window
            && let Some(renewal) = self.pending.next_renewal(is_paused)
        {
            return Some(renewal);
        }
        if is_paused || in_flight >= window {
            return None;
        }
        self.pending.next(self.config.window.min(window))
    }

    fn send(&mut self, message: Bytes, owed: bool) {
        if !owed {
            self.heard = self.now;
        }
        self.actions.push_back(Action::Send(message));
    }

    fn largest(&self, limits: &Limits) -> u64 {
        self.config.request_bytes.min(limits.request_bytes)
    }

    /// The reason to refuse a call without sending it, if there is one.
    pub(super) fn refusal(&self, op: &Op) -> Option<Failure> {
        if matches!(op, Op::Hello(_)) {
            let message = "hello: the session sends it automatically";
            return Some(Failure::new(ErrorCode::BadRequest, message));
        }
        if matches!(op, Op::Watch(_)) {
            let message = "watches and waits are not calls: see `Watcher` and `Session::wait`";
            return Some(Failure::new(ErrorCode::BadRequest, message));
        }
        let queue = self.config.queue;
        if self.pending.queued_before(op) >= queue {
            let message = format!("{queue} requests are waiting to be sent, the limit is {queue}");
            return Some(Failure::new(ErrorCode::Overloaded, message));
        }
        let largest = self.largest(&self.limits());
        let bytes = payload_bytes(op);
        (bytes.saturating_add(ENVELOPE_BYTES) > largest).then(|| {
            let message = format!("{}: {bytes} bytes, a request may have {largest}", op.name());
            Failure::new(ErrorCode::TooLarge, message)
        })
    }

    /// Stops sending for a time that grows with each refusal.
    pub(super) fn pause(&mut self) {
        if self.pause_until <= self.now {
            self.pause_until = self.now + self.route.pause(&self.config);
        }
    }

    /// Plans to leave this node for `next`, or for the next endpoint.
    pub(super) fn leave(&mut self, next: Option<String>, expired: bool) {
        let until = self.now + self.config.drain;
        let Link::Open { leaving, .. } = &mut self.link else { return };
        leaving.take_if(|plan| plan.is_optional);
        let plan = Leaving { until, next: None, expired: false, is_optional: false };
        let leaving = leaving.get_or_insert(plan);
        leaving.expired |= expired;
        if next.is_some() {
            leaving.next = next;
        }
    }

    /// Switches to `next`, or to the next endpoint. The switch is immediate if `next` is a new
    /// leader, or if the last node was unreachable and an untried endpoint remains. Otherwise it
    /// follows a growing pause.
    fn move_on(&mut self, next: Option<String>, unreachable: bool) {
        self.end_probe();
        self.probing.has_moved =
            matches!(&self.link, Link::Open { leaving: Some(plan), .. } if plan.is_optional);
        if self.link.address().is_some() {
            self.actions.push_back(Action::Disconnect);
        }
        if let Some(address) = &next {
            self.route.learn(address);
        }
        let at_once = match next.as_deref() {
            Some(leader) => self.route.follows(leader),
            None => unreachable && self.route.has_fresh(),
        };
        // A pause started by the refusal also serves as the pause before the next node.
        if !at_once && self.pause_until <= self.now {
            self.pause_until = self.now + self.route.pause(&self.config);
        }
        self.route.hint = next;
        self.link = Link::Idle { until: self.pause_until.max(self.now) };
        for token in self.pending.lose() {
            if self.session == Some(0) {
                self.give_up(token, "the connection was lost before the answer");
            }
        }
        self.reopen_waits();
    }

    /// Leaves a node that is not known to be unreachable: it answers, or may still answer.
    pub(super) fn depart(&mut self, next: Option<String>) {
        self.move_on(next, false);
    }

    fn is_relayed(&self) -> bool {
        let Some(welcome) = self.welcome.as_ref().filter(|_| self.wish().is_some()) else {
            return false;
        };
        welcome.leader.as_ref().is_some_and(|leader| leader.id != welcome.node)
    }

    /// Handles a connection that failed or was closed by the node.
    pub(super) fn lose(&mut self, reason: &str) {
        let unreachable = matches!(self.link, Link::Connecting { .. });
        let is_relayed = self.is_relayed();
        let (next, expired) = match &mut self.link {
            Link::Idle { .. } => return,
            Link::Open { leaving: Some(leaving), .. } => (leaving.next.take(), leaving.expired),
            // A follower closes the connection when the leader changes, but remains the nearest.
            Link::Open { address, .. } => (is_relayed.then(|| address.clone()), false),
            Link::Connecting { address } | Link::Greeting { address } => {
                self.dialing.missed(address);
                (None, false)
            }
        };
        let address = self.link.address().unwrap_or_default();
        let lost = format!("{address}: {reason}");
        if let Some(Trouble::Refused(failure)) = self.trouble.replace(Trouble::Lost(lost.clone())) {
            // After a redirect, report the lost connection to the leader as the cause.
            let is_redirect = failure.code == ErrorCode::NotLeader;
            self.cause = Some((self.now, if is_redirect { lost } else { failure.message }));
        }
        self.link = Link::Idle { until: self.now };
        if unreachable {
            return self.move_on(None, true);
        }
        self.part(next, expired);
    }

    /// Disconnects. If only the session has expired, reconnects to the same node.
    pub(super) fn part(&mut self, next: Option<String>, expired: bool) {
        let here = if expired { self.link.address().map(str::to_owned) } else { None };
        self.depart(next.or(here));
        if expired {
            self.renew("the session has expired");
        }
    }

    /// Leaves a silent node, or completes a planned departure once no more replies are expected.
    pub(super) fn check_link(&mut self) {
        let silent = self.heard + self.silence() <= self.now;
        match &mut self.link {
            Link::Idle { .. } => {}
            Link::Connecting { .. } | Link::Greeting { .. } => {
                if silent {
                    self.abandon();
                }
            }
            Link::Open { leaving: plan @ Some(Leaving { is_optional: true, .. }), .. }
                if self.pending.is_waiting() =>
            {
                plan.take_if(|plan| plan.until <= self.now);
            }
            Link::Open { leaving: Some(leaving), .. } => {
                if leaving.until <= self.now || !self.pending.is_waiting() {
                    let next = leaving.next.take();
                    let expired = leaving.expired;
                    self.part(next, expired);
                }
            }
            Link::Open { leaving: None, .. } => {
                if silent && self.pending.owes() {
                    self.abandon();
                }
            }
        }
    }

    fn abandon(&mut self) {
        let address = self.link.address().unwrap_or_default();
        let silence = self.silence().as_millis();
        self.trouble = Some(Trouble::Lost(format!("{address}: {NO_ANSWER_FOR} {silence} ms")));
        self.dialing.missed(address);
        self.extend_time_limit();
        self.depart(None);
    }

    /// Forgets a session that has ended. Writes that may have been executed in it stay unknown.
    pub(super) fn renew(&mut self, reason: &str) {
        for token in self.pending.tokens() {
            if self.pending.in_doubt(token) {
                self.give_up(token, reason);
            } else if self.pending.call(token).is_some_and(|call| call.op == Op::Bye) {
                self.ended = true;
                let outcome = Outcome::Done(Success::Empty);
                self.finish(token, outcome);
            }
        }
        self.pending.renew();
        self.unfinished.forget_unanswered();
        if !self.config.sessionless {
            self.session = None;
        }
    }

    /// When the next ping is due.
    pub(super) fn ping_at(&self) -> Option<Moment> {
        let third = Duration::from_millis(self.limits().session_ttl_ms / 3).max(MIN_PING_INTERVAL);
        let for_session = self.session.filter(|session| *session != 0).map(|_| self.alive + third);
        let for_waits = self.waits.longest_silence().map(|silence| self.heard + silence);
        let due = for_session.into_iter().chain(for_waits).min()?;
        (!self.pending.ids.is_pinging()).then_some(due.max(self.pause_until))
    }

    pub(super) fn keep_alive(&mut self) {
        if !self.is_open() || self.ping_at().is_none_or(|at| at > self.now) {
            return;
        }
        let owed = self.pending.owes();
        let acked = self.pending.ids.acked();
        if let Some(id) = self.pending.ids.ping() {
            let mut out = BytesMut::new();
            encode_request(&mut out, id.0, &Op::Ping, acked);
            self.alive = self.now;
            self.send(out.freeze(), owed);
        }
    }
}

/// The size of an operation's keys and values, the only parts that can be long. For a transaction
/// this ignores the comparisons, which are rarely larger than the operations.
pub(super) fn payload_bytes(op: &Op) -> u64 {
    let key = op.key().map_or(0, |key| key.len() as u64);
    let value = |bytes: &Bytes| bytes.len() as u64;
    key + match op {
        Op::Put(put) => value(&put.value),
        Op::Append(append) => value(&append.value),
        Op::Expiring { write, .. } => payload_bytes(&write.plain()) - key,
        Op::Queue(op) => op.payload_bytes() as u64,
        Op::Touch { .. } | Op::Ttl { .. } | Op::Queues(_) | Op::QueueItems(_) => 0,
        Op::CompareAndSwap(swap) => {
            let expected = if let Expect::Value(bytes) = &swap.expect { value(bytes) } else { 0 };
            expected + swap.value.as_ref().map_or(0, value)
        }
        Op::Transaction(transaction) => {
            transaction.success.iter().chain(&transaction.failure).map(payload_bytes).sum()
        }
        Op::Hello(_) | Op::Ping | Op::Bye | Op::Get(_) | Op::Delete(_) | Op::Increment(_) => 0,
        Op::Range(_) | Op::DeleteRange(_) | Op::Watch(_) => 0,
        Op::Lease(_) | Op::Resolve { .. } | Op::Compact { .. } => 0,
        Op::Status | Op::Members | Op::Admin(_) | Op::Tokens | Op::Access(_) => 0,
    }
}

fn too_large(len: usize, largest: usize) -> Failure {
    let message = format!("the request is {len} bytes, the limit is {largest}");
    Failure::new(ErrorCode::TooLarge, message)
}
