//! Lets any node execute a call, whichever node leads.
//!
//! The node gives each write an id in a session of its own, and sends it to the leader. If the
//! leader changes, the connection breaks or no answer comes, it sends the write again under the
//! same id. So a failover delays the answer, and the write is still executed once. A leader treats
//! its own calls the same way, because it may be replaced while they wait.
//!
//! Every call gets one of three answers:
//!
//! | answer | when |
//! |---|---|
//! | its result | any attempt brought it |
//! | not executed (`no_leader`, `overloaded`, ..) | every attempt was refused, or none was made |
//! | unknown (`timeout`, `unknown_outcome`) | otherwise |
//!
//! A write's result is held back until this node has applied the write. The client's next stale
//! read or new watch on this node then comes after its write. If the node lags until the deadline,
//! the write ends as unknown. A large result is not sent by the leader at all, but
//! [computed here](own_results).
//!
//! A call gets more time while writes are slow. A node that [cannot serve](Inability) refuses at once
//! what it has not sent, so that the client can ask another node.
//!
//! Give the [`Forwarder`] any number of inputs, then call [`Forwarder::drain`]. Links may lose,
//! delay and reorder requests and answers, but must not duplicate them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::wire::forward::Request;
use quorate_protocol::types::{Index, Moment, NodeId, Position, SessionId, Term, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult};
use quorate_raft::{Inability, Status};
use quorate_state::kv::WriteOp;

mod answers;
mod call;
mod forwarded_commands;
pub mod own_results;
mod sending;
mod sessions;
#[cfg(test)]
pub(crate) mod tests;

use call::Pending;
pub use call::{Call, TIMEOUT};
pub use forwarded_commands::Forwarded;
use own_results::OwnResult;
pub use own_results::{Expected, recall_missed};
use sessions::Sessions;

/// How often waiting calls are checked, and the pause after a refusal.
const PAUSE: Duration = Duration::from_millis(20);
/// How long an attempt may go unanswered before the call is sent to the same leader again.
const SILENCE: Duration = Duration::from_secs(2);
/// With more calls, looking at each of them costs more than a timer.
const FEW_CALLS: usize = 8;
/// How often idle sessions are checked.
const REST: Duration = Duration::from_secs(1);

/// A forwarder's limits.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The most calls that may wait.
    pub calls: usize,
    /// New writes are refused while the waiting ones have this many bytes of keys and values.
    pub bytes: usize,
    /// How many replies a session caches.
    pub window: u64,
    /// The time to live of a session, in milliseconds. It matters only if this node cannot close
    /// the session.
    pub session_ttl_ms: u64,
    /// How many sessions the state may have.
    pub max_sessions: u64,
    /// The longest value.
    pub value_bytes: u64,
    /// A random number, which distinguishes this forwarder's writes without a session.
    pub salt: u64,
}

/// A way to the leader. When any part of it changes, unanswered calls are sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The leader, which may be this node.
    pub leader: NodeId,
    /// The leader's term.
    pub term: Term,
    /// Distinguishes the connections to the leader.
    pub connection: u64,
}

/// The answer to a call.
#[derive(Debug)]
pub struct Finished<W> {
    /// What was submitted with the call.
    pub waiter: W,
    /// The index at which the result was produced; 0 for none.
    pub index: Index,
    /// The result.
    pub result: OpResult,
}

impl<W> Finished<W> {
    /// The answer if this node has not applied the write. A node must not acknowledge a write that
    /// its own state does not show.
    fn not_applied(self) -> Self {
        if self.result.is_err() {
            return self;
        }
        Self { index: Index(0), result: Err(call::not_applied()), ..self }
    }
}

/// What the node must do. Requests and reads have a tag, which their answers repeat.
#[derive(Debug)]
pub struct Effects<W> {
    /// Commands to pass to [`Forwarded::expect`], before the requests are sent.
    pub expected: Vec<(u64, Expected)>,
    /// Commands to answer with [`recall_missed`].
    pub missed: Vec<(u64, Bytes)>,
    /// Requests to send along the route.
    pub requests: Vec<(u64, Request)>,
    /// Get a read index from this node's Raft, and answer these tags once it is applied.
    pub reads: Vec<u64>,
    /// Pass this to Raft as [`Input::Committed`](quorate_raft::Input::Committed), and call
    /// [`Forwarder::applied`] once its index is applied.
    pub committed: Option<Position>,
    /// Answers to hand to the clients.
    pub finished: Vec<Finished<W>>,
}

impl<W> Default for Effects<W> {
    fn default() -> Self {
        Self {
            expected: Vec::new(),
            missed: Vec::new(),
            requests: Vec::new(),
            reads: Vec::new(),
            committed: None,
            finished: Vec::new(),
        }
    }
}

/// An attempt to open a session. It is never repeated with the same number: a late copy could
/// reopen a closed session, which would no longer recognize the writes that it has executed.
#[derive(Debug)]
struct Opening {
    token: Option<TokenId>,
    number: SessionId,
    sent: Moment,
    route: Option<Route>,
    /// Keeps its command expected.
    _own: Option<OwnResult>,
}

/// Where the leader is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distance {
    /// This node leads.
    Here,
    /// Its answer comes before this node has applied the write.
    Near,
    /// This node may apply a write before the answer comes.
    Far,
}

/// A request to close a session that has not succeeded yet. A running node lets the session expire.
/// A stopping node waits for the answer and repeats the request, because requests that the
/// leader has not read are lost with the connection, and a stop often comes with a change of leader.
#[derive(Debug)]
struct Close {
    session: u64,
    /// When a stopping node sends the request again.
    due: Moment,
    /// When the session has ended by itself.
    expires: Moment,
}

/// The calls of one node. `W` identifies the client that waits for a call.
#[derive(Debug)]
pub struct Forwarder<W> {
    config: Config,
    route: Option<Route>,
    distance: Distance,
    /// See [`Status::write_delay`].
    write_delay: Duration,
    inability: Option<Inability>,
    last_tag: u64,
    calls: BTreeMap<u64, Box<Pending<W>>>,
    bytes: usize,
    /// The tags of the calls to attempt at the next drain.
    ready: Vec<u64>,
    /// Results that wait for this node to apply their entry, each with its deadline.
    held: Vec<(Moment, Finished<W>)>,
    /// The index and the tag of each short answer that waits for this node to apply that index.
    awaited: Vec<(Index, u64)>,
    sessions: Sessions,
    openings: BTreeMap<u64, Opening>,
    /// The numbers to send in [`Command::CloseSession`](quorate_state::kv::Command::CloseSession).
    closing: Vec<u64>,
    unconfirmed: BTreeMap<u64, Close>,
    is_stopping: bool,
    next_check: Moment,
    out: Effects<W>,
}

impl<W> Forwarder<W> {
    /// Creates a forwarder without calls or sessions.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            route: None,
            distance: Distance::Near,
            write_delay: Duration::ZERO,
            inability: None,
            last_tag: 0,
            calls: BTreeMap::new(),
            bytes: 0,
            ready: Vec::new(),
            held: Vec::new(),
            awaited: Vec::new(),
            sessions: Sessions::default(),
            openings: BTreeMap::new(),
            closing: Vec::new(),
            unconfirmed: BTreeMap::new(),
            is_stopping: false,
            next_check: Moment(0),
            out: Effects::default(),
        }
    }

    /// Accepts a call. Some later drain answers it, exactly once.
    pub fn submit(&mut self, now: Moment, call: Call, waiter: W) {
        let bytes = call.write().map_or(0, WriteOp::payload_bytes);
        let is_full = self.calls.len() + self.held.len() >= self.config.calls;
        if is_full || (bytes > 0 && self.bytes >= self.config.bytes) {
            let text =
                "too many requests are waiting on this node: nothing was done, retry after a pause";
            let result = Err(Failure::new(ErrorCode::Overloaded, text));
            return self.out.finished.push(Finished { waiter, index: Index(0), result });
        }
        let tag = self.next_tag();
        let pending = Pending {
            call,
            waiter,
            bytes,
            arrived: now,
            due: now,
            route_ended: None,
            unsettled: 0,
            identity: None,
            overload: None,
            own: None,
        };
        self.bytes += bytes;
        self.calls.insert(tag, Box::new(pending));
        self.ready.push(tag);
    }

    /// Notes that this node has applied the log up to `index`.
    pub fn applied(&mut self, index: Index) {
        let released = self.held.extract_if(.., |(_, finished)| finished.index <= index);
        self.out.finished.extend(released.map(|(_, finished)| finished));
        for (_, tag) in self.awaited.extract_if(.., |(awaited, _)| *awaited <= index) {
            let own = self.calls.get_mut(&tag).and_then(|pending| pending.own.as_mut());
            self.out.missed.extend(own.map(|own| (tag, own.recall())));
        }
    }

    /// Notes how this node is doing. Call it before each drain.
    pub fn observe(&mut self, status: &Status) {
        self.write_delay = status.write_delay;
        self.inability = status.inability;
    }

    /// Notes where the leader of the next drain's route is.
    pub fn set_distance(&mut self, distance: Distance) {
        self.distance = distance;
    }

    /// Acts on the inputs and the time. `route` is `None` while no leader can be reached.
    /// `session_number` draws a new session's number.
    pub fn drain(
        &mut self,
        now: Moment,
        route: Option<Route>,
        mut session_number: impl FnMut() -> SessionId,
    ) -> Effects<W> {
        if std::mem::replace(&mut self.route, route) != route {
            for pending in self.calls.values_mut() {
                pending.due = now;
                pending.route_ended.get_or_insert(now);
            }
            self.unconfirmed.values_mut().for_each(|close| close.due = now);
            self.next_check = now;
        }
        if now >= self.next_check {
            self.next_check = now + PAUSE;
            self.check(now);
        }
        self.close_sessions(now);
        for tag in std::mem::take(&mut self.ready) {
            self.attempt(now, tag, &mut session_number);
        }
        std::mem::take(&mut self.out)
    }

    /// Prepares for the node's stop, and returns how many calls have no answer yet. If there are
    /// none, the next drain closes the sessions. [`Self::needs_leader`] stays true until the leader
    /// has confirmed that.
    pub fn wind_down(&mut self) -> usize {
        self.is_stopping = true;
        if self.calls.is_empty() {
            self.closing.extend(self.sessions.remove_all());
            // A session may have opened although the answer was lost with its route.
            self.openings.retain(|_, opening| {
                let is_lost = opening.route != self.route;
                self.closing.extend(is_lost.then_some(opening.number.get()));
                !is_lost
            });
        }
        self.calls.len() + self.held.len()
    }

    /// How soon to drain again if no input arrives; `None` if there is no need.
    #[must_use]
    pub fn pause(&self) -> Option<Duration> {
        if !self.calls.is_empty() || !self.held.is_empty() {
            return Some(PAUSE);
        }
        self.needs_leader().then_some(REST)
    }

    /// Like [`Self::pause`], for a caller that also drains whenever the route changes. A few calls that
    /// were just sent then need no early check.
    #[must_use]
    pub fn pause_on_route(&self, now: Moment) -> Option<Duration> {
        let is_just_sent = |it: &Pending<W>| now.since(it.arrived) < PAUSE && it.due >= now + REST;
        let can_wait = self.route.is_some()
            && self.inability.is_none()
            && self.calls.len() + self.held.len() <= FEW_CALLS
            && self.calls.values().all(|pending| is_just_sent(pending))
            && self.held.iter().all(|(deadline, _)| *deadline >= now + REST);
        self.pause().map(|pause| if can_wait { REST } else { pause })
    }

    /// Whether there is, or will be, something to send to the leader.
    #[must_use]
    pub fn needs_leader(&self) -> bool {
        !self.sessions.is_empty()
            || !self.openings.is_empty()
            || !self.closing.is_empty()
            || (self.is_stopping && !self.unconfirmed.is_empty())
            || self.calls.values().any(|pending| !matches!(pending.call, Call::Confirm))
    }

    /// Ends what has waited too long, and collects the calls that are due for an attempt.
    fn check(&mut self, now: Moment) {
        // A write may wait four times: for an election, for its session to open, for its entry to
        // commit, and for this node to apply that entry.
        let extra = self.write_delay * 4;
        let ended = self.calls.iter().filter_map(|(tag, pending)| {
            let late = || (now >= pending.deadline() + extra).then(|| pending.timed_out());
            Some((*tag, pending.sent_on(self.inability).or_else(late)?))
        });
        for (tag, failure) in ended.collect::<Vec<_>>() {
            self.fail(now, tag, failure);
        }
        let overdue = self.held.extract_if(.., |(deadline, _)| now >= *deadline + extra);
        self.out.finished.extend(overdue.map(|(_, finished)| finished.not_applied()));
        self.awaited.retain(|(_, tag)| self.calls.contains_key(tag));
        self.openings.retain(|_, opening| {
            let is_lost = now.since(opening.sent) >= TIMEOUT + extra;
            self.closing.extend(is_lost.then_some(opening.number.get()));
            !is_lost
        });
        self.unconfirmed.retain(|_, close| now < close.expires);
        self.sessions.remove_idle(now, &mut self.closing);
        let due = self.calls.iter().filter(|(_, pending)| now >= pending.due);
        self.ready = due.map(|(tag, _)| *tag).collect();
    }

    /// How long an attempt may go unanswered.
    fn silence(&self) -> Duration {
        SILENCE + self.write_delay * 2
    }

    fn next_tag(&mut self) -> u64 {
        self.last_tag += 1;
        self.last_tag
    }

    fn remove(&mut self, now: Moment, tag: u64) -> Option<Box<Pending<W>>> {
        let pending = self.calls.remove(&tag)?;
        self.bytes -= pending.bytes;
        if let (Call::Write { token, .. }, Some(identity)) = (&pending.call, pending.identity) {
            self.sessions.release(now, *token, identity);
        }
        Some(pending)
    }

    fn fail(&mut self, now: Moment, tag: u64, failure: Failure) {
        let Some(pending) = self.remove(now, tag) else { return };
        let waiter = pending.waiter;
        self.out.finished.push(Finished { waiter, index: Index(0), result: Err(failure) });
    }
}
