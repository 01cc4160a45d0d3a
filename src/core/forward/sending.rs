//! Turns calls into requests, and opens and closes the sessions that they need.

use std::time::Duration;

use bytes::BytesMut;

use super::{Call, Close, Config, Forwarder, Opening};
use crate::wire::forward::Request;
use quorate_protocol::types::Moment;
use quorate_state::kv::Command;

impl<W> Forwarder<W> {
    /// Sends a call if that is possible now. Otherwise it stays due.
    pub(super) fn attempt(&mut self, now: Moment, tag: u64, session_number: impl FnOnce() -> u64) {
        let silence = self.silence();
        let Some(pending) = self.calls.get_mut(&tag) else { return };
        if let Some(failure) = pending.sent_on(self.inability) {
            return self.fail(now, tag, failure);
        }
        let is_local = matches!(pending.call, Call::Read(_));
        if !pending.may_send() || (self.route.is_none() && !is_local) {
            return;
        }
        let value_bytes = self.config.value_bytes;
        let requests = &mut self.out.requests;
        match pending.call.clone() {
            Call::Write { token, op } => {
                if pending.identity.is_none() {
                    pending.identity = self.sessions.next_id(token, self.config.window);
                }
                let Some((session, id)) = pending.identity else {
                    return self.open_session(now, token, session_number);
                };
                let acked = self.sessions.acked(token, session);
                let command = Command::Write { session, id, acked, value_bytes, op };
                requests.push((tag, proposal(token, &command)));
            }
            Call::Command { token, command } => requests.push((tag, proposal(token, &command))),
            Call::Renew { lease } => requests.push((tag, Request::Renew(lease))),
            Call::Admin(admin) => requests.push((tag, Request::Admin(admin))),
            Call::Status => requests.push((tag, Request::Status)),
            // A read cannot get lost, so only a refused one is repeated.
            Call::Read(_) if pending.unsettled > 0 => return,
            Call::Read(op) => self.out.reads.push((tag, op)),
        }
        pending.unsettled += 1;
        pending.due = now + silence;
        pending.route_ended = None;
    }

    /// Asks for a session, unless the token has one or is about to get one.
    fn open_session(&mut self, now: Moment, token: u64, session_number: impl FnOnce() -> u64) {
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
        let command = Command::OpenSession { ttl_ms, window, max_sessions, number };
        let tag = self.next_tag();
        self.openings.insert(tag, Opening { token, number, sent: now, route });
        self.out.requests.push((tag, proposal(token, &command)));
    }

    /// Closes sessions without naming their token, which may have been revoked.
    pub(super) fn close_sessions(&mut self, now: Moment) {
        if self.route.is_none() {
            return;
        }
        let request = |session| proposal(0, &Command::CloseSession { session });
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

fn proposal(token: u64, command: &Command) -> Request {
    let mut encoded = BytesMut::new();
    command.encode_by(token, &mut encoded);
    Request::Propose(encoded.freeze())
}
