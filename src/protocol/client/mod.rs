//! A client's session without I/O: ids, retries, failover.
//!
//! Used by `quorate-client`'s driver task and by the simulator. The driver reports events
//! ([`Session::connected`], [`Session::frame`], [`Session::disconnected`], [`Session::tick`]),
//! submits calls ([`Session::submit`]), and gets its actions from [`Session::poll`]. **After each
//! event, carry out actions until `poll` returns `None`, then wait no later than
//! [`Session::wake_at`].** Submit all available calls before polling, so that they are sent in one
//! message.
//!
//! ```text
//!            submit ──► Unsent ─── id given, sent ────► Sent ────── answered ───► Complete
//!                         ▲                              │ │ │
//!                         └── read, lost or refused ─────┘ │ └── deadline ─────► Complete: Unknown
//!                       Resend ◄─ write, lost or refused ──┘
//!                         └──────── same id ────────────► Sent
//! ```
//!
//! # Guarantees
//! * Ids strictly increase. A write keeps its id on every node until it is answered, so it is
//!   executed at most once. A retried read gets a new id.
//! * Each call completes exactly once, no later than its deadline. A [wait](Session::wait) has none.
//! * [`Outcome::NotExecuted`] and [`Outcome::Unreachable`] are final. A write that was sent and has
//!   no definite reply is [`Outcome::Unknown`].
//! * A sessionless client never resends a lost write.
//! * A lost command of an operator is resent, since it names the state to reach. From then on it
//!   can only succeed or be unknown: a refusal may be due to the lost attempt.
//! * A session's requests go only to the store in which the session was created. The driver keeps
//!   nodes of other clusters away with [`ClusterCheck`].
//! * Writes take effect in order of submission. The exception is a write that
//!   ends as [`Outcome::Unknown`], which may still be executed after newer ones. It is resent only
//!   by [`Session::resolve`].
//!
//! # Decisions
//! * A write that times out is not resent. Its id is withheld from `acked`, so that the cluster
//!   remembers its outcome until a late reply arrives or the window needs the slot.
//! * A refused write is not resent shortly before its deadline, because a late reply would turn a
//!   certain "not executed" into "unknown".
//! * Refused or lost writes are resent before new ones, together and in id order. The client first
//!   waits for the replies to later writes, which the node refuses too.
//! * The window spans from the oldest unanswered write to the newest write. A node that keeps the
//!   replies of the last `window` writes can therefore answer every retry.
//! * Before changing its node or session, the client waits briefly for outstanding replies, so that
//!   fewer writes are in doubt.
//! * After an `overloaded` refusal, the client limits its bytes in flight to the amount that the
//!   node accepted, then raises the limit slowly.
//! * A program that has not run for half of its session's time to live connects again before it sends.
//! * All calls share one backoff, so an overloaded or leaderless node gets no requests during it.
//!   Only the first attempt to renew a lease passes it, as it passes the queue and the window.
//! * The node still owes the reply to a call that timed out. Otherwise a client with short deadlines
//!   would never notice a silent node, nor a redirect.
//!
//! This module has no socket, clock or true randomness: jitter comes from a seed.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::types::{Moment, StoreId};
use crate::wire::client::{ErrorCode, Failure, Limits, Op, Success, WaitState, Welcome};
use link::Link;
use pending_calls::{CallToken, PendingCalls};
use route::Route;

pub use cluster_check::{ClusterCheck, HelloDecision};
pub use config::{Config, Resume};
pub use dialing::{Dial, Learning};
pub use known_store::OTHER_STORE;
pub use symptom::{Symptom, too_many_connections};
pub use watching::{Watcher, WatcherAction};

mod backoff;
mod cluster_check;
mod config;
mod dialing;
mod known_store;
mod lapses;
mod link;
mod pending_calls;
mod probing;
mod replies;
mod route;
mod session_switch;
mod store_identity;
mod symptom;
#[cfg(test)]
mod tests;
mod timeouts;
mod unknown_outcomes;
mod waits;
mod watching;
mod write_window;

/// How long an earlier failure is still mentioned in a call's error.
const CAUSE_AGE: Duration = Duration::from_secs(3);

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The call was executed, once.
    Done(Success),
    /// The call was not executed and never will be. This includes all failed reads.
    NotExecuted(Failure),
    /// No node could be reached in time. The call was not executed and never will be.
    Unreachable {
        /// Why no node could be reached.
        reason: String,
    },
    /// A write or an operator's command that was sent and may have been executed, or not.
    Unknown {
        /// The write's session, or 0 for a sessionless client or an operator's command.
        session: u64,
        /// The write's request id in that session.
        id: u64,
        /// Why no reply arrived.
        reason: String,
    },
}

/// An action for the driver. Actions must be carried out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Open a connection, then call [`Session::connected_to`] or [`Session::disconnected`].
    Connect(Dial),
    /// Close the connection, or stop opening it. Report no more events from it.
    Disconnect,
    /// Send a binary message.
    Send(Bytes),
    /// Open a second connection, then call [`Session::probe_connected`] or [`Session::probe_lost`].
    Probe(Dial),
    /// Send a binary message on the second connection. Pass replies to [`Session::probe_frame`].
    SendProbe(Bytes),
    /// Close the second connection, or stop opening it. Report no more events from it.
    EndProbe,
    /// A call has ended.
    Complete {
        /// The token that [`Session::submit`] returned.
        token: u64,
        /// The call's outcome.
        outcome: Outcome,
    },
    /// The node has answered a wait, or sent a notice. A state may be repeated after a reconnect.
    /// After a final state or a failure, the wait has ended.
    Waited {
        /// The token that [`Session::wait`] returned.
        token: u64,
        /// The wait's state, or a refusal that a retry would not change.
        result: Result<WaitState, Failure>,
    },
}

/// A client's session.
#[derive(Debug)]
pub struct Session {
    config: Config,
    now: Moment,
    pending: PendingCalls,
    waits: waits::Waits,
    link: Link,
    route: Route,
    dialing: dialing::Dialing,
    time_limit: timeouts::Timeouts,
    probing: probing::Probing,
    /// The session's number once it is created, or 0 for a sessionless client.
    session: Option<u64>,
    /// The reply to the latest `hello`.
    welcome: Option<Welcome>,
    /// The store id, once a node has reported it.
    store: StoreId,
    unfinished: unknown_outcomes::Unfinished,
    /// Whether the session comes from another program and has not been taken over yet.
    inherits: bool,
    /// Nothing is sent before this time.
    pause_until: Moment,
    /// When the current silence began: at the node's last message, or at the first request since.
    heard: Moment,
    /// Whether the node owed a reply to a write that is about to be resent, so that its silence goes on.
    was_owed: bool,
    /// When the client last sent something that keeps the session alive.
    alive: Moment,
    /// Whether the latest connection was given up because the program had not run for a while.
    has_lapsed: bool,
    /// Set after `bye` or a rejected `hello`. The client stays disconnected until the next call.
    ended: bool,
    /// Whether the last `hello` resumed the session while no call was waiting.
    resumed_idle: bool,
    /// The latest refusal or lost connection, used to explain a timeout.
    trouble: Option<Trouble>,
    /// An earlier failure and its time, which may explain a timeout better than `trouble` does.
    cause: Option<(Moment, String)>,
    actions: VecDeque<Action>,
}

/// Why calls are making no progress.
#[derive(Clone, Debug)]
enum Trouble {
    /// A node refused.
    Refused(Failure),
    /// A connection was lost, or could not be made.
    Lost(String),
}

impl Session {
    /// A session that begins at `now` and connects at once.
    ///
    /// # Panics
    /// When there is no endpoint.
    #[must_use]
    pub fn new(config: Config, now: Moment) -> Self {
        assert!(!config.endpoints.is_empty(), "a client needs an endpoint");
        let session =
            if config.sessionless { Some(0) } else { config.resume.map(|old| old.session) };
        let next_id = config.resume.map_or(1, |old| old.next_id.max(1));
        Self {
            pending: PendingCalls::new(next_id),
            waits: waits::Waits::default(),
            link: Link::Idle { until: now },
            route: Route::new(&config),
            dialing: dialing::Dialing::default(),
            time_limit: timeouts::Timeouts::default(),
            probing: probing::Probing::default(),
            session,
            welcome: None,
            store: StoreId::UNKNOWN,
            unfinished: unknown_outcomes::Unfinished::default(),
            inherits: config.resume.is_some(),
            pause_until: now,
            heard: now,
            was_owed: false,
            alive: now,
            has_lapsed: false,
            ended: false,
            resumed_idle: false,
            trouble: None,
            cause: None,
            actions: VecDeque::new(),
            config,
            now,
        }
    }

    /// Submits a call that must end by `deadline`. Returns the token that identifies its
    /// completion.
    pub fn submit(&mut self, now: Moment, op: Op, deadline: Moment) -> u64 {
        self.advance(now);
        self.ended = false;
        let refusal = self.refusal(&op);
        let token = self.pending.add(op, self.now, deadline);
        if let Some(failure) = refusal {
            self.finish(token, Outcome::NotExecuted(failure));
        }
        token.0
    }

    /// Ends a call as its deadline would, so that it is not sent again. If it may have been executed,
    /// its outcome is unknown. Returns false if it had ended already.
    pub fn withdraw(&mut self, token: u64, why: Failure) -> bool {
        let token = CallToken(token);
        if self.pending.call(token).is_none() {
            return false;
        }
        self.pending.abandon(token);
        if self.pending.in_doubt(token) {
            self.give_up(token, &why.message);
        } else {
            self.finish(token, Outcome::NotExecuted(why));
        }
        true
    }

    /// Reports that the connection to the preferred address is established.
    pub fn connected(&mut self, now: Moment) {
        self.connected_to(now, &self.here());
    }

    /// Reports that the connection is established, and which address won the race.
    pub fn connected_to(&mut self, now: Moment, address: &str) {
        self.advance(now);
        self.greet(address, None);
    }

    /// Like [`Self::connected_to`], for a connection that took `opening` to open, perhaps in an
    /// earlier race.
    pub fn connected_after(&mut self, now: Moment, address: &str, opening: Duration) {
        self.advance(now);
        self.greet(address, Some(opening));
    }

    /// Reports that a part of a long message has arrived.
    pub fn arriving(&mut self, now: Moment) {
        self.heard = self.now.max(now);
        self.advance(now);
    }

    /// Handles a binary message from the node.
    pub fn frame(&mut self, now: Moment, frame: &Bytes) {
        self.set_time(now);
        self.hear();
        self.time_limit.has_signs |= frame.is_empty();
        self.receive(frame);
        self.advance(now);
    }

    /// Reports that the connection was lost or could not be opened.
    pub fn disconnected(&mut self, now: Moment, reason: &str) {
        self.now = self.now.max(now);
        self.lose(reason);
        self.advance(now);
    }

    /// Advances the time. Call this at [`Session::wake_at`]; extra calls are harmless.
    pub fn tick(&mut self, now: Moment) {
        self.advance(now);
    }

    /// The next thing to do; `None` until the next event.
    pub fn poll(&mut self) -> Option<Action> {
        if self.actions.is_empty() {
            self.open();
            self.flush();
        }
        self.actions.pop_front()
    }

    /// From now on, notes each sending of a call for [`Session::take_attempt`].
    pub fn count_attempts(&mut self) {
        self.pending.attempts.get_or_insert_default();
    }

    /// The token of a call that was sent, once for each attempt. Take all at each [`Action::Send`].
    pub fn take_attempt(&mut self) -> Option<u64> {
        self.pending.attempts.as_mut()?.pop().map(|token| token.0)
    }

    /// When [`Session::tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn wake_at(&self) -> Option<Moment> {
        let by_link = match &self.link {
            Link::Idle { until } => self.is_wanted().then_some(*until),
            Link::Connecting { .. } | Link::Greeting { .. } => Some(self.heard + self.silence()),
            Link::Open { leaving: Some(leaving), .. } => Some(leaving.until),
            Link::Open { leaving: None, .. } => {
                let paused = self.pending.has_unsent() && self.pause_until > self.now;
                let resume = paused.then_some(self.pause_until);
                let silent = self.pending.owes().then(|| self.heard + self.silence());
                [resume, silent, self.ping_at()].into_iter().flatten().min()
            }
        };
        [by_link, self.probe_at(), self.pending.first_deadline()].into_iter().flatten().min()
    }

    /// The session's number once it is created, or 0 for a sessionless client.
    #[must_use]
    pub fn session(&self) -> Option<u64> {
        self.session
    }

    /// An id above all ids used so far, for [`Resume`].
    #[must_use]
    pub fn next_id(&self) -> u64 {
        self.pending.ids.next()
    }

    /// The reply to the latest `hello`.
    #[must_use]
    pub fn welcome(&self) -> Option<&Welcome> {
        self.welcome.as_ref()
    }

    /// The address that the client is connected or connecting to.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        self.link.address()
    }

    /// A copy of [`Self::address`], or an empty string.
    fn here(&self) -> String {
        self.address().unwrap_or_default().to_owned()
    }

    fn limits(&self) -> Limits {
        self.welcome.as_ref().map(|welcome| welcome.limits).unwrap_or_default()
    }

    fn finish(&mut self, token: CallToken, outcome: Outcome) {
        self.pending.remove(token);
        self.complete(token, outcome);
    }

    fn complete(&mut self, token: CallToken, outcome: Outcome) {
        if self.waits.owns(token) {
            return self.wait_call_ended(token, outcome);
        }
        // No caller waits for the session's internal write.
        if token != pending_calls::FIRST {
            self.actions.push_back(Action::Complete { token: token.0, outcome });
        }
    }

    /// Ends a call as unknown; a write's id is held back from `acked`.
    fn give_up(&mut self, token: CallToken, reason: &str) {
        if self.pending.is_admin(token) {
            // It names no session, because `resolve` would find no record and say "not executed".
            let reason = reason.to_owned();
            return self.finish(token, Outcome::Unknown { session: 0, id: 0, reason });
        }
        let Some(id) = self.pending.call(token).and_then(|call| call.id()) else { return };
        self.keep_unfinished(token, id);
        self.pending.give_up(token);
        let session = self.session.unwrap_or(0);
        let outcome = Outcome::Unknown { session, id: id.0, reason: reason.to_owned() };
        self.complete(token, outcome);
    }

    /// Handles the deadlines, silence checks and pings that are due by `now`.
    fn advance(&mut self, now: Moment) {
        self.set_time(now);
        while let Some(token) = self.pending.due(self.now) {
            self.pending.abandon(token);
            self.expire_call(token);
        }
        self.check_link();
        self.check_probe();
        self.keep_alive();
    }

    fn expire_call(&mut self, token: CallToken) {
        let mut reason = match &self.trouble {
            Some(Trouble::Refused(failure))
                if matches!(failure.code, ErrorCode::NotLeader | ErrorCode::NoLeader) =>
            {
                format!("no leader was reached before the deadline; {}", failure.message)
            }
            Some(Trouble::Refused(failure)) => format!("the deadline has passed; {failure}"),
            Some(Trouble::Lost(reason)) => format!("the deadline has passed; {reason}"),
            None => format!("the deadline has passed {}", symptom::WITHOUT_ANSWER),
        };
        let explains_little = self.trouble.as_ref().is_some_and(|trouble| match trouble {
            Trouble::Refused(failure) => failure.code == ErrorCode::NotLeader,
            Trouble::Lost(_) => true,
        });
        if let Some((when, cause)) = &self.cause
            && explains_little
            && self.now.since(*when) < CAUSE_AGE
            && !reason.contains(cause)
        {
            reason = format!("{reason}; before that: {cause}");
        }
        if self.pending.in_doubt(token) {
            return self.give_up(token, &reason);
        }
        let outcome = match &self.trouble {
            Some(Trouble::Refused(failure)) if failure.code.is_refusal() => {
                Outcome::NotExecuted(Failure { message: reason, ..failure.clone() })
            }
            _ if self.pending.awaits(token) => {
                Outcome::NotExecuted(Failure::new(ErrorCode::Timeout, reason))
            }
            _ => Outcome::Unreachable { reason },
        };
        self.finish(token, outcome);
    }
}
