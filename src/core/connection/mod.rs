//! The decisions about one connection of the native protocol. ClientSessionActor and the simulator
//! run this same code, each with its own [`Host`].
//!
//! **Report what has happened, and then call [`Connection::take_requests`].**
//!
//! At most `window` requests may be unanswered. At that limit, or while the host has no room, no
//! request is decoded and no frame is wanted. Answers still leave, so the connection recovers.
//!
//! | File | Job |
//! |---|---|
//! | `host.rs` | what a connection asks of its node |
//! | `hello.rs`, `requests.rs` | start the first request, and all others |
//! | `waiting.rs` | the decoded requests that have no room yet, and their order |
//! | `unanswered.rs` | the requests that have started |
//! | `rights_check.rs`, `ending.rs` | what may no longer be shown, and why the connection closes |

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::{Decoded, Failure, Limits, Malformed, OpResult, Requests};

mod ending;
mod hello;
mod host;
mod requests;
mod rights_check;
#[cfg(test)]
mod tests;
mod unanswered;
mod waiting;

use ending::Ending;
use hello::{Greeting, HelloState};
pub use hello::{HelloAnswer, Standing};
pub use host::{Action, Host};
use rights_check::RightsCheck;
use unanswered::Unanswered;
use waiting::Waiting;

/// The close code for a caller whose rights have ended or shrunk (RFC 6455 §7.4.1).
pub const POLICY_VIOLATION: u16 = 1008;

/// A connection without its I/O. `K` is its host's [`Host::Kept`].
pub struct Connection<K> {
    phase: Phase,
    hello: HelloState,
    /// The frames that are not decoded yet.
    frames: VecDeque<Requests>,
    waiting: Waiting<K>,
    unanswered: Unanswered,
    rights: RightsCheck,
    has_watches: bool,
    /// When the session was last kept alive through the log; at first, when the websocket opened.
    kept_alive: Moment,
    ending: Ending,
}

/// The phase of a connection's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No `hello` yet.
    New,
    /// `hello` is being answered.
    Greeting(Greeting),
    /// `hello` has succeeded, with a session or without one.
    Open(Option<SessionId>),
    Closed,
}

impl<K> Connection<K> {
    /// A connection that has just opened.
    #[must_use]
    pub fn new(now: Moment) -> Self {
        Self {
            phase: Phase::New,
            hello: HelloState::default(),
            frames: VecDeque::new(),
            waiting: Waiting::default(),
            unanswered: Unanswered::default(),
            rights: RightsCheck::default(),
            has_watches: false,
            kept_alive: now,
            ending: Ending::default(),
        }
    }

    /// A message has arrived from the client.
    pub fn add_frame(&mut self, frame: &Bytes, limits: &Limits) {
        self.frames.push_back(Requests::new(frame, limits));
    }

    /// Requests that the host has started have their results.
    pub fn answered(
        &mut self,
        host: &mut impl Host<Kept = K>,
        results: impl IntoIterator<Item = (u64, OpResult)>,
    ) {
        // The rights may have ended or shrunk while these results were awaited.
        let rights = self.recheck_rights(host);
        for (id, result) in results {
            match self.phase {
                Phase::Greeting(_) if id == 0 => {
                    self.greeted(host, result.map(|_| HelloAnswer::Done));
                }
                Phase::New | Phase::Greeting(_) | Phase::Open(_) | Phase::Closed => {
                    self.unanswered.remove();
                    let restrict = |success| host.restrict(success);
                    let result = result.and_then(|it| self.rights.shown(&rights, it, restrict));
                    self.answer(host, id, result);
                }
            }
        }
    }

    /// The host has sent the answer to an [`Action::Watch`], in order with the watch's events.
    pub fn watch_answered(&mut self) {
        self.unanswered.remove();
    }

    /// Whether the events that have just arrived may be sent.
    pub fn may_send_events(&mut self, host: &mut impl Host<Kept = K>) -> bool {
        self.recheck_rights(host).is_ok() && !self.rights.drops_events()
    }

    /// Starts as many requests as the limits allow, and closes the connection if it has ended.
    pub fn take_requests(&mut self, host: &mut impl Host<Kept = K>) {
        self.resume(host);
        while !self.frames.is_empty()
            && !self.is_full(host)
            && !self.ending.is_closing()
            && matches!(self.phase, Phase::New | Phase::Open(_))
            && let Some(next) = self.decode_next()
        {
            match next {
                Ok(Decoded::Request(request)) => self.route(host, request),
                Ok(Decoded::Refused { id, failure }) => self.answer(host, id, Err(failure)),
                Err(Malformed { close_code, reason }) => self.end(close_code, reason),
            }
        }
        // Each request that has arrived gets its refusal first.
        if self.frames.is_empty()
            && let Err(failure) = self.recheck_rights(host)
        {
            self.end_for_rights(host, failure.message);
        }
        if self.unanswered.is_empty()
            && !host.has_unsent_answers()
            && let Some((code, reason)) = self.ending.take_close()
        {
            self.close(host, code, &reason);
        }
    }

    /// Stops handling requests, and closes the connection once the earlier ones are answered.
    pub fn end(&mut self, code: u16, reason: String) {
        self.frames.clear();
        self.waiting.clear();
        self.ending.close_later(code, reason);
    }

    /// Closes the connection at once.
    pub fn close(&mut self, host: &mut impl Host<Kept = K>, code: u16, reason: &str) {
        self.phase = Phase::Closed;
        self.frames.clear();
        self.waiting.clear();
        host.close(code, reason);
    }

    /// `Some` once `hello` has succeeded, with the session if it has asked for one.
    #[must_use]
    pub fn session(&self) -> Option<Option<SessionId>> {
        if let Phase::Open(session) = self.phase { Some(session) } else { None }
    }

    /// Whether no `hello` has arrived, or the last one has failed.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    /// Whether the client can do nothing at a node that cannot write to the log.
    #[must_use]
    pub fn needs_log(&self, is_relayed: bool) -> bool {
        match self.phase {
            Phase::New | Phase::Closed | Phase::Greeting(Greeting::Proves(_)) => false,
            Phase::Open(None) => is_relayed,
            Phase::Greeting(_) | Phase::Open(_) => true,
        }
    }

    /// Whether a frame is not decoded yet.
    #[must_use]
    pub fn has_frames(&self) -> bool {
        !self.frames.is_empty()
    }

    /// Whether the socket should be read.
    pub fn wants_frames(&self, host: &impl Host<Kept = K>) -> bool {
        self.frames.is_empty() && !self.is_full(host)
    }

    /// Whether a request has started, and has no answer yet.
    #[must_use]
    pub fn has_unanswered(&self) -> bool {
        !self.unanswered.is_empty()
    }

    /// Whether a request waits for room. That room may come from other connections, so call
    /// [`Self::take_requests`] again soon.
    #[must_use]
    pub fn awaits_room(&self) -> bool {
        !self.waiting.is_empty()
    }

    fn decode_next(&mut self) -> Option<Result<Decoded, Malformed>> {
        loop {
            if let Some(next) = self.frames.front_mut()?.next() {
                return Some(next);
            }
            self.frames.pop_front();
        }
    }

    /// Whether no request may be read.
    fn is_full(&self, host: &impl Host<Kept = K>) -> bool {
        self.is_busy(host) || self.waiting.is_at_limit(host, self.unanswered.count())
    }

    /// Whether no request may start.
    fn is_busy(&self, host: &impl Host<Kept = K>) -> bool {
        self.unanswered.is_at_limit(host.window()) || !host.has_room(self.has_unanswered())
    }

    /// Checks the token again. If its rights have shrunk, the pending reads fail, and a connection
    /// with watches ends.
    fn recheck_rights(&mut self, host: &mut impl Host<Kept = K>) -> Result<(), Failure> {
        if !matches!(self.phase, Phase::Open(_)) {
            return Ok(());
        }
        let narrowings = host.check_token()?;
        let has_shrunk = self.rights.follow(narrowings, self.has_unanswered());
        if has_shrunk && self.has_watches {
            self.rights.drop_later_events();
            let reason = "the rights of this connection have been reduced: connect again";
            self.end_for_rights(host, reason.to_owned());
        }
        Ok(())
    }

    fn end_for_rights(&mut self, host: &mut impl Host<Kept = K>, reason: String) {
        host.lose_rights();
        self.end(POLICY_VIOLATION, reason);
    }

    fn answer(&mut self, host: &mut impl Host<Kept = K>, id: u64, result: OpResult) {
        self.unanswered.forget(id);
        if self.ending.is_bye(id) && result.is_ok() {
            self.end(1000, "bye".to_owned());
        }
        host.answer(id, result);
    }
}
