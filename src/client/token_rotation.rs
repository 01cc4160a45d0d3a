//! Decides when a session switches to a replaced token.
//!
//! A session belongs to its token, so a new token needs a new session, in which earlier writes
//! cannot be resolved. Once a node has accepted the new token, the client therefore holds new calls
//! back for a moment, and switches when no write is in flight.

use std::time::Duration;

use quorate_protocol::client::Session;
use quorate_protocol::types::Moment;

use crate::link::Link;
use crate::owned_task::Task;

/// How often the token file is read.
const INTERVAL: Duration = Duration::from_secs(1);

/// How often the client looks whether a node has accepted the new token.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long new calls are held back at first. If writes are still in flight then, the switch is
/// tried later, with twice the time.
const FIRST_DRAIN: Duration = Duration::from_millis(500);

/// How long unknown outcomes delay the switch in all, so that the program can resolve them.
const TIME_TO_RESOLVE: Duration = Duration::from_secs(10);

/// The schedule for switching tokens.
pub(crate) struct Rotation {
    /// When to call [`step`](Self::step) at the latest.
    pub(crate) due: Moment,
    /// When a write last ended with an unknown outcome.
    pub(crate) last_unknown: Moment,
    /// Asks a node whether it accepts the file's token.
    check: Option<Task>,
    /// Since when the new token is known to work.
    accepted: Option<Moment>,
    drain: Duration,
    is_draining: bool,
}

impl Rotation {
    pub(crate) fn new(now: Moment) -> Self {
        Self {
            due: now + INTERVAL,
            last_unknown: now,
            check: None,
            accepted: None,
            drain: FIRST_DRAIN,
            is_draining: false,
        }
    }

    /// Returns whether the session has been replaced, so that the link must adopt the new token.
    pub(crate) fn step(&mut self, now: Moment, session: &mut Session, link: &mut Link) -> bool {
        if self.due <= now {
            self.due = now + self.review(now, session, link);
        }
        let switches = self.is_draining && session.replace(now);
        if switches {
            *self = Self::new(now);
        }
        session.hold_back(self.is_draining);
        switches
    }

    /// Takes the next step towards a switch, and returns the time until the one after it.
    fn review(&mut self, now: Moment, session: &Session, link: &mut Link) -> Duration {
        if std::mem::take(&mut self.is_draining) {
            self.drain = TIME_TO_RESOLVE.min(2 * self.drain);
            return INTERVAL;
        }
        if link.token().is_some_and(|token| token.is_outdated()) {
            let since = self.last_unknown.min(*self.accepted.get_or_insert(now));
            self.is_draining = !session.has_unresolved() || since + TIME_TO_RESOLVE <= now;
            return if self.is_draining { self.drain } else { INTERVAL };
        }
        self.accepted = None;
        self.check.take_if(|check| check.has_ended());
        if self.check.is_none() && session.is_open() {
            self.check = link.check_new_token();
        }
        if self.check.is_some() { CHECK_INTERVAL } else { INTERVAL }
    }
}
