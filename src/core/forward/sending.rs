//! Turns calls into requests, and opens and closes the sessions that they need.

use std::time::Duration;

use super::own_results::{OwnResult, Stage, Stamp, encode};
use super::{Call, Close, Config, Distance, Effects, Forwarder, Opening};
use crate::wire::forward::Request;
use quorate_protocol::types::{Moment, SessionId, TokenId};
use quorate_state::kv::Command;

impl<W> Forwarder<W> {
    /// Sends a call if that is possible now. Otherwise it stays due.
    pub(super) fn attempt(
        &mut self,
        now: Moment,
        tag: u64,
        session_number: impl FnOnce() -> SessionId,
    ) {
        let silence = self.silence();
        let Some(pending) = self.calls.get_mut(&tag) else { return };
        if pending.stage() != Stage::Sent {
            return;
        }
        if let Some(failure) = pending.sent_on(self.inability) {
            return self.fail(now, tag, failure);
        }
        let is_local = matches!(pending.call, Call::Confirm);
        if !pending.may_send() || (self.route.is_none() && !is_local) {
            return;
        }
        let value_bytes = self.config.value_bytes;
        let sender =
            Sender { stamp: Stamp { salt: self.config.salt, tag }, distance: self.distance };
        let out = &mut self.out;
        match pending.call.clone() {
            Call::Write { token, op } => {
                if pending.identity.is_none() {
                    pending.identity = self.sessions.next_id(token, self.config.window);
                }
                let Some((session, id)) = pending.identity else {
                    return self.open_session(now, token, session_number);
                };
                let acked = self.sessions.acked(token, session);
                let command = Command::Write { session: session.get(), id, acked, value_bytes, op };
                sender.propose(token, command, &mut pending.own, out);
            }
            Call::Command { token, command } => {
                sender.propose(token, command, &mut pending.own, out);
            }
            Call::Renew { lease } => out.requests.push((tag, Request::Renew(lease))),
            Call::Admin(admin) => out.requests.push((tag, Request::Admin(admin))),
            Call::Status => out.requests.push((tag, Request::Status)),
            // A read cannot get lost, so only a refused one is repeated.
            Call::Confirm if pending.unsettled > 0 => return,
            Call::Confirm => out.reads.push(tag),
        }
        pending.unsettled += 1;
        pending.due = now + silence;
        pending.route_ended = None;
    }

    /// Asks for a session, unless the token has one or is about to get one.
    fn open_session(
        &mut self,
        now: Moment,
        token: Option<TokenId>,
        session_number: impl FnOnce() -> SessionId,
    ) {
        let route = self.route;
        let silence = self.silence();
        let is_awaited = |opening: &Opening| {
            opening.token == token && opening.route == route && now.since(opening.sent) < silence
        };
        if self.sessions.has(token) || self.openings.values().any(is_awaited) {
            return;
        }
        let Config { session_ttl_ms: ttl_ms, window, max_sessions, .. } = self.config;
        let number = session_number();
        let command = Command::OpenSession { ttl_ms, window, max_sessions, number: number.get() };
        let tag = self.next_tag();
        let sender =
            Sender { stamp: Stamp { salt: self.config.salt, tag }, distance: self.distance };
        let mut own = None;
        sender.propose(token, command, &mut own, &mut self.out);
        self.openings.insert(tag, Opening { token, number, sent: now, route, _own: own });
    }

    /// Closes sessions without naming their token, which may have been revoked.
    pub(super) fn close_sessions(&mut self, now: Moment) {
        if self.route.is_none() {
            return;
        }
        let request = |session| Request::Propose(Command::CloseSession { session }.encode());
        let due = now + self.silence();
        if self.is_stopping {
            for (tag, close) in self.unconfirmed.iter_mut().filter(|(_, close)| now >= close.due) {
                close.due = due;
                self.out.requests.push((*tag, request(close.session)));
            }
        }
        for session in std::mem::take(&mut self.closing) {
            let tag = self.next_tag();
            let expires = now + Duration::from_millis(self.config.session_ttl_ms);
            self.unconfirmed.insert(tag, Close { session, due, expires });
            self.out.requests.push((tag, request(session)));
        }
    }
}

/// Sends the command of one call.
#[derive(Clone, Copy)]
struct Sender {
    stamp: Stamp,
    distance: Distance,
}

impl Sender {
    fn propose<W>(
        self,
        token: Option<TokenId>,
        command: Command,
        own: &mut Option<OwnResult>,
        out: &mut Effects<W>,
    ) {
        let tag = self.stamp.tag;
        if own.is_none()
            && self.distance != Distance::Here
            && OwnResult::is_wanted(&command, self.distance == Distance::Far)
        {
            let new = OwnResult::encode(token, command, self.stamp);
            out.expected.push((tag, new.expected()));
            out.requests.push((tag, Request::Propose(new.command())));
            *own = Some(new);
            return;
        }
        let encoded = own.as_ref().map_or_else(|| encode(token, &command), OwnResult::command);
        out.requests.push((tag, Request::Propose(encoded)));
    }
}
