//! A node's own sessions. There is one for each token in use, because a session belongs to the
//! token that opened it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::types::{Moment, SessionId, TokenId};

/// An unused session is closed after this time, which also frees its last cached replies.
const IDLE: Duration = Duration::from_secs(5);

/// The open sessions, by token.
#[derive(Debug, Default)]
pub(super) struct Sessions(BTreeMap<Option<TokenId>, Session>);

#[derive(Debug)]
struct Session {
    number: SessionId,
    last_id: u64,
    /// The ids of the writes that may still be resent.
    pending: BTreeSet<u64>,
    used: Moment,
}

impl Session {
    fn acked(&self) -> u64 {
        self.pending.first().map_or(self.last_id, |oldest| oldest - 1)
    }
}

impl Sessions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, token: Option<TokenId>) -> bool {
        self.0.contains_key(&token)
    }

    pub(super) fn add(&mut self, now: Moment, token: Option<TokenId>, number: SessionId) {
        self.0.insert(token, Session { number, last_id: 0, pending: BTreeSet::new(), used: now });
    }

    /// Returns the token's session and a new id. Returns `None` if there is no session, or if
    /// caching the new id's reply could evict a reply that is still needed.
    pub(super) fn next_id(
        &mut self,
        token: Option<TokenId>,
        window: u64,
    ) -> Option<(SessionId, u64)> {
        let session = self.0.get_mut(&token)?;
        if session.last_id - session.acked() >= window {
            return None;
        }
        session.last_id += 1;
        session.pending.insert(session.last_id);
        Some((session.number, session.last_id))
    }

    /// The id up to which the session's replies are no longer needed.
    pub(super) fn acked(&self, token: Option<TokenId>, number: SessionId) -> u64 {
        self.0.get(&token).filter(|session| session.number == number).map_or(0, Session::acked)
    }

    /// Notes that a write will not be sent again under this id.
    pub(super) fn release(
        &mut self,
        now: Moment,
        token: Option<TokenId>,
        (number, id): (SessionId, u64),
    ) {
        if let Some(session) = self.0.get_mut(&token).filter(|session| session.number == number) {
            session.pending.remove(&id);
            session.used = now;
        }
    }

    /// Stops using a session. Returns whether it was still in use.
    pub(super) fn remove(&mut self, token: Option<TokenId>, number: SessionId) -> bool {
        let is_current = self.0.get(&token).is_some_and(|session| session.number == number);
        is_current && self.0.remove(&token).is_some()
    }

    /// Stops using all sessions, and returns their numbers.
    pub(super) fn remove_all(&mut self) -> impl Iterator<Item = u64> {
        std::mem::take(&mut self.0).into_values().map(|session| session.number.get())
    }

    /// Stops using the idle sessions, and adds their numbers to `closing`.
    pub(super) fn remove_idle(&mut self, now: Moment, closing: &mut Vec<u64>) {
        self.0.retain(|_, session| {
            let is_idle = session.pending.is_empty() && now.since(session.used) >= IDLE;
            closing.extend(is_idle.then_some(session.number.get()));
            !is_idle
        });
    }
}
