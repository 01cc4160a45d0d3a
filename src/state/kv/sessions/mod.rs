//! All sessions, and the cluster clock that expires them (dissertation §6.3).

mod kept;
pub(super) mod replies;
mod reply_budget;
pub(super) mod request_hash;
pub(super) mod session;

use std::ops::Bound;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use quorate_protocol::types::{SessionId, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Resolved, Success};

use super::digest::Tally;
use super::dirty_records::Changes;
use super::record::{self, Record, RecordError, SessionRecord};
use crate::fair_shares::Shares;
use replies::Reply;
use request_hash::RequestHash;
use session::{BARRED, Request, Session, reply_tally};

/// All sessions, and the cluster clock that expires them.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    clock_ms: u64,
    map: OrdMap<SessionId, Session>,
    /// Every session as (deadline, id): the order of expiry.
    deadlines: OrdSet<(u64, SessionId)>,
    /// How many replies are kept in all.
    replies: u64,
    /// The most bytes of replies in all sessions together; 0 for no limit.
    reply_limit: u64,
    /// The sum of [`Reply::uncounted_bytes`].
    uncounted_bytes: u64,
    tally: Tally,
    /// How many sessions each token has.
    pub(super) shares: Shares,
}

/// What lists show of a session.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionSummary {
    pub(super) id: SessionId,
    /// The token that opened it.
    pub(super) token: Option<TokenId>,
    /// The time until it expires if it stays idle.
    pub(super) left_ms: u64,
    pub(super) ttl_ms: u64,
    /// Its size, including its replies.
    pub(super) bytes: u64,
}

impl Sessions {
    pub(super) fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    pub(super) fn len(&self) -> u64 {
        self.map.len() as u64
    }

    /// Lists the sessions in the order of their ids.
    pub(super) fn list(&self) -> impl Iterator<Item = SessionSummary> + '_ {
        self.map.values().map(|session| SessionSummary {
            id: session.id,
            token: session.token,
            left_ms: session.deadline_ms.saturating_sub(self.clock_ms),
            ttl_ms: session.ttl_ms,
            bytes: session.tally().bytes,
        })
    }

    pub(super) fn contains(&self, session: SessionId) -> bool {
        self.map.contains_key(&session)
    }

    pub(super) fn tally(&self) -> Tally {
        self.tally
    }

    /// Recomputes the tally from every session and reply.
    pub(super) fn recount(&self) -> Tally {
        let mut tally = Tally::default();
        for (id, session) in &self.map {
            tally.add(session.own_tally());
            for reply in session.replies.iter() {
                tally.add(reply_tally(*id, reply.id, &reply.result.get()));
            }
        }
        tally
    }

    pub(super) fn replies_len(&self) -> u64 {
        self.replies
    }

    /// Iterates over the sessions' encoded records in order, starting at `from`.
    pub(super) fn records(&self, from: Bound<SessionId>) -> impl Iterator<Item = Record> + '_ {
        self.map.range((from, Bound::Unbounded)).map(|(id, session)| Record {
            name: record::session_name(*id),
            value: session.encode(),
        })
    }

    /// Iterates over the replies' encoded records in order, after the given (session, id).
    pub(super) fn replies(
        &self,
        after: Option<(SessionId, u64)>,
    ) -> impl Iterator<Item = Record> + '_ {
        let from = after.map_or(Bound::Unbounded, |(session, _)| Bound::Included(session));
        self.map.range((from, Bound::Unbounded)).flat_map(move |(of, session)| {
            let last = after.filter(|(session, _)| session == of);
            let replies = session.replies.after(last.map_or(0, |(_, id)| id));
            replies.map(|reply| Record {
                name: record::reply_name(*of, reply.id),
                value: reply.encode(),
            })
        })
    }

    /// The encoded record of a session, if the session exists.
    pub(super) fn record(&self, session: SessionId) -> Option<Bytes> {
        self.map.get(&session).map(Session::encode)
    }

    /// The reply to a request, if it is cached.
    pub(super) fn reply(&self, session: SessionId, id: u64) -> Option<&Reply> {
        self.map.get(&session)?.replies.get(id)
    }

    /// The cached answer to a repeated write. `None` if the repeat needs a log entry, for example
    /// to extend the session's deadline.
    pub(super) fn recall(
        &self,
        session: SessionId,
        id: u64,
        request: RequestHash,
    ) -> Option<OpResult> {
        let known = self.map.get(&session)?;
        let left_ms = known.deadline_ms.saturating_sub(self.clock_ms);
        let is_fresh = left_ms >= known.ttl_ms - known.ttl_ms / 4;
        let reply = known.replies.get(id).filter(|reply| is_fresh && !reply.result.is_barred())?;
        Some(known.repeat(reply, request))
    }

    /// The answer to a write whose id the session has seen. It does not extend the deadline.
    pub(super) fn kept(
        &self,
        session: SessionId,
        id: u64,
        request: RequestHash,
    ) -> Option<OpResult> {
        self.map.get(&session)?.kept(id, request)
    }

    /// The cluster-clock time until the next session expires.
    pub(super) fn next_end_ms(&self) -> Option<u64> {
        self.deadlines.get_min().map(|(deadline_ms, _)| deadline_ms.saturating_sub(self.clock_ms))
    }

    /// Whether the session exists and would treat a write with this id as new.
    pub(super) fn would_execute(&self, session: SessionId, id: u64) -> bool {
        self.map.get(&session).is_some_and(|it| id > it.forgotten && it.replies.get(id).is_none())
    }

    /// Returns a request id above all ids that the session has executed or blocked.
    pub(super) fn next_id(&self, session: SessionId) -> Result<u64, Failure> {
        let known = self.map.get(&session).ok_or_else(|| session_expired(session.get()))?;
        let newest = known.replies.last().map_or(0, |reply| reply.id);
        Ok(known.forgotten.max(newest).saturating_add(1))
    }

    /// Lists a session's replies that were cached in `period` or later, as (session, id).
    pub(super) fn replies_since(
        &self,
        session: SessionId,
        period: u64,
    ) -> impl Iterator<Item = (SessionId, u64)> + '_ {
        let replies = self.map.get(&session).into_iter().flat_map(|of| of.replies.iter());
        let kept = replies.filter(move |reply| reply.period >= period);
        kept.map(move |reply| (session, reply.id))
    }

    /// Sets the cluster clock when a state is loaded.
    pub(super) fn set_clock(&mut self, clock_ms: u64) {
        self.clock_ms = clock_ms;
    }

    /// Loads a session from its stored record.
    pub(super) fn insert(&mut self, id: SessionId, record: &SessionRecord) {
        let SessionRecord { ttl_ms, window, deadline_ms, forgotten, token } = *record;
        let mut session = Session::new(id, ttl_ms, window, deadline_ms);
        let token = TokenId::new(token);
        session.forgotten = forgotten;
        session.token = token;
        session.own = session.own_tally();
        self.tally.add(session.tally());
        self.deadlines.insert((deadline_ms, id));
        self.map.insert(id, session);
        self.shares.add(token.into(), 1);
    }

    /// Loads a cached reply. Its session must already be loaded.
    pub(super) fn insert_reply(
        &mut self,
        session: SessionId,
        id: u64,
        stored: &[u8],
    ) -> Result<(), RecordError> {
        let (request, result) = record::decode_cached_reply(stored)?;
        let missing = || RecordError(format!("a reply belongs to the missing session {session}"));
        let of = self.map.get_mut(&session).ok_or_else(missing)?;
        self.tally.remove(of.tally());
        self.uncounted_bytes -= of.uncounted_bytes;
        of.cache(id, RequestHash(request), &result, 0);
        self.uncounted_bytes += of.uncounted_bytes;
        self.tally.add(of.tally());
        self.replies += 1;
        Ok(())
    }

    /// Opens a session with the given id.
    pub(super) fn open(
        &mut self,
        id: SessionId,
        ttl_ms: u64,
        window: u64,
        max_sessions: u64,
        changes: &mut Changes,
    ) -> OpResult {
        if self.len() >= max_sessions {
            return Err(too_many_sessions(max_sessions));
        }
        if self.contains(id) {
            return Err(taken());
        }
        let deadline_ms = self.clock_ms.saturating_add(ttl_ms);
        let mut session = Session::new(id, ttl_ms, window.max(1), deadline_ms);
        session.period = changes.session(session.id, session.period);
        self.tally.add(session.tally());
        self.deadlines.insert((deadline_ms, session.id));
        self.map.insert(session.id, session);
        Ok(Success::Empty)
    }

    /// Makes `token` the owner of a newly opened session.
    pub(super) fn set_owner(&mut self, session: SessionId, token: Option<TokenId>) {
        self.shares.add(token.into(), 1);
        let Some(session) = self.map.get_mut(&session).filter(|_| token.is_some()) else { return };
        self.tally.remove(session.tally());
        session.token = token;
        session.own = session.own_tally();
        self.tally.add(session.tally());
    }

    pub(super) fn get(&self, session: SessionId) -> Option<&Session> {
        self.map.get(&session)
    }

    /// Extends a session's deadline.
    pub(super) fn keep_alive(&mut self, session: SessionId, changes: &mut Changes) -> OpResult {
        let touched = self.with(session, changes, |_, _| Success::Empty);
        touched.ok_or_else(|| session_expired(session.get()))
    }

    /// Closes a session. Does nothing if the session no longer exists.
    pub(super) fn close(&mut self, session: SessionId, changes: &mut Changes) {
        if let Some(session) = self.map.remove(&session) {
            self.deadlines.remove(&(session.deadline_ms, session.id));
            self.gone(&session, changes);
        }
    }

    fn gone(&mut self, session: &Session, changes: &mut Changes) {
        self.tally.remove(session.tally());
        self.replies -= session.replies.len();
        self.uncounted_bytes -= session.uncounted_bytes;
        self.shares.remove(session.token.into(), 1);
        changes.session(session.id, session.period);
        for reply in session.replies.iter() {
            changes.reply_gone(session.id, reply.id, reply.period);
        }
    }

    /// Advances the clock and ends the sessions whose deadline it reaches, in order of
    /// (deadline, id).
    pub(super) fn advance(&mut self, advance_ms: u64, changes: &mut Changes) {
        self.clock_ms = self.clock_ms.saturating_add(advance_ms);
        while let Some((deadline_ms, id)) = self.deadlines.get_min().copied()
            && deadline_ms <= self.clock_ms
        {
            self.deadlines.remove(&(deadline_ms, id));
            let session = self.map.remove(&id).expect("every deadline has its session");
            self.gone(&session, changes);
        }
    }

    /// Executes a write at most once. Calls `execute` if request `id` is new in this session, and
    /// otherwise returns the cached reply.
    pub(super) fn once(
        &mut self,
        session: SessionId,
        request: Request,
        changes: &mut Changes,
        execute: impl FnOnce(&mut Changes) -> OpResult,
    ) -> OpResult {
        let answered =
            self.with(session, changes, |session, changes| session.once(request, changes, execute));
        self.keep_to_limit(changes);
        answered.unwrap_or_else(|| Err(session_expired(session.get())))
    }

    /// Returns the outcome of a write. If the write has not been executed, its id is blocked, so
    /// that it never will be.
    pub(super) fn resolve(
        &mut self,
        session: SessionId,
        id: u64,
        changes: &mut Changes,
    ) -> Resolved {
        let resolved = self.with(session, changes, |session, changes| {
            if id <= session.forgotten {
                return Resolved::Forgotten;
            }
            match session.replies.get(id) {
                Some(reply) if reply.result.is_barred() => Resolved::NotExecuted,
                Some(reply) => Resolved::Executed(reply.result.get()),
                None => {
                    session.cache(id, RequestHash::UNKNOWN, &Ok(BARRED), changes.reply());
                    session.keep_to_window(changes);
                    Resolved::NotExecuted
                }
            }
        });
        self.keep_to_limit(changes);
        resolved.unwrap_or(Resolved::Forgotten)
    }

    /// Extends a session's deadline, runs `act` on it, and updates the tally.
    fn with<R>(
        &mut self,
        id: SessionId,
        changes: &mut Changes,
        act: impl FnOnce(&mut Session, &mut Changes) -> R,
    ) -> Option<R> {
        let session = self.map.get_mut(&id)?;
        session.period = changes.session(id, session.period);
        self.tally.remove(session.tally());
        let replies = session.replies.len();
        let deadline_ms = self.clock_ms.saturating_add(session.ttl_ms);
        if deadline_ms != session.deadline_ms {
            self.deadlines.remove(&(session.deadline_ms, id));
            self.deadlines.insert((deadline_ms, id));
            session.deadline_ms = deadline_ms;
        }
        self.uncounted_bytes -= session.uncounted_bytes;
        let result = act(session, changes);
        self.uncounted_bytes += session.uncounted_bytes;
        session.own = session.own_tally();
        self.tally.add(session.tally());
        self.replies = self.replies + session.replies.len() - replies;
        Some(result)
    }
}

pub(super) fn session_expired(session: u64) -> Failure {
    let message = format!(
        "session {session} does not exist or has expired: open a new one, and treat the outcome of \
         unanswered writes as unknown"
    );
    Failure::new(ErrorCode::SessionExpired, message)
}

fn taken() -> Failure {
    let message = "the random number chosen for the session is taken: retry to get another";
    Failure::new(ErrorCode::Overloaded, message)
}

fn too_many_sessions(max_sessions: u64) -> Failure {
    let message = format!(
        "the cluster has reached its limit of {max_sessions} sessions: retry when some have ended \
         or expired"
    );
    Failure::new(ErrorCode::Overloaded, message)
}
