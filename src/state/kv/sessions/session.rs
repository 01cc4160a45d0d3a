//! One session, which executes each of its writes at most once (dissertation §6.3).
//!
//! Each session caches the replies to its most recent writes, by request id. It also has a *mark*:
//! the replies to all ids at or below the mark are forgotten.
//!
//! ```text
//!      forgotten          cached replies: 6 8 9          never seen: 7, and all above 9
//!  ──────────────┤5├────────────────────────────────────────────────────────────────► id
//!  stale_request      the reply of the first execution    executed, then cached
//! ```
//!
//! The mark rises when the client acknowledges replies (`acked`), when more than `window` replies
//! are cached, and when all sessions' replies exceed their limit in bytes (`reply_budget.rs`). An id below
//! the mark is refused even if it never arrived before, so it is never executed. A different write
//! under the id of a cached reply is refused too.

use bytes::Bytes;
use quorate_protocol::types::{SessionId, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure, KeyValue, OpResult, Success};

use super::kept::Kept;
use super::replies::{Replies, Reply};
use super::request_hash::{RequestHash, reused_id};
use crate::kv::data::reply_size::success_bytes;
use crate::kv::digest::{self, Tally};
use crate::kv::dirty_records::Changes;
use crate::kv::record::{self, SessionRecord};

/// The estimated memory of a session, including its share of the maps.
pub(super) const SESSION_OVERHEAD_BYTES: u64 = 256;

/// The estimated memory of a cached reply, apart from its keys and values.
const REPLY_OVERHEAD_BYTES: u64 = 192;

/// One client's session.
#[derive(Clone, Debug)]
pub(in crate::kv) struct Session {
    pub(in crate::kv) id: SessionId,
    pub(in crate::kv) ttl_ms: u64,
    window: u64,
    pub(in crate::kv) deadline_ms: u64,
    /// The token that opened the session.
    pub(in crate::kv) token: Option<TokenId>,
    /// Every id up to this one is forgotten.
    pub(in crate::kv) forgotten: u64,
    /// The period of the session's last change (see [`Changes`]), or 0 if it was loaded from a
    /// checkpoint.
    pub(in crate::kv) period: u64,
    pub(in crate::kv) replies: Replies,
    /// The tally of the session without its replies.
    pub(in crate::kv) own: Tally,
    /// The tally of the cached replies.
    cached: Tally,
    /// The sum of [`Reply::uncounted_bytes`].
    pub(super) uncounted_bytes: u64,
}

/// A write, as its session knows it.
#[derive(Clone, Copy, Debug)]
pub(in crate::kv) struct Request {
    pub(in crate::kv) id: u64,
    /// The client has the replies to all ids up to this one.
    pub(in crate::kv) acked: u64,
    pub(in crate::kv) hash: RequestHash,
}

impl Session {
    pub(in crate::kv) fn new(id: SessionId, ttl_ms: u64, window: u64, deadline_ms: u64) -> Self {
        let replies = Replies::default();
        let own = Tally::default();
        let cached = Tally::default();
        let token = None;
        let forgotten = 0;
        let period = 0;
        let mut session = Self {
            id,
            ttl_ms,
            window,
            deadline_ms,
            token,
            forgotten,
            period,
            replies,
            own,
            cached,
            uncounted_bytes: 0,
        };
        session.own = session.own_tally();
        session
    }

    pub(in crate::kv) fn encode(&self) -> Bytes {
        record::encode(&SessionRecord {
            ttl_ms: self.ttl_ms,
            window: self.window,
            deadline_ms: self.deadline_ms,
            forgotten: self.forgotten,
            token: TokenId::or_zero(self.token),
        })
    }

    pub(super) fn own_tally(&self) -> Tally {
        let numbers = [self.id.get(), self.ttl_ms, self.window, self.deadline_ms, self.forgotten];
        let hash = digest::session(numbers).wrapping_add(digest::owner(self.id, self.token));
        Tally { hash, bytes: SESSION_OVERHEAD_BYTES }
    }

    /// The tally of the session and its replies.
    pub(in crate::kv) fn tally(&self) -> Tally {
        let mut tally = self.own;
        tally.add(self.cached);
        tally
    }

    /// Executes request `id` at most once. `acked` is processed last, so that it cannot affect the
    /// reply to this request.
    pub(in crate::kv) fn once(
        &mut self,
        Request { id, acked, hash }: Request,
        changes: &mut Changes,
        execute: impl FnOnce(&mut Changes) -> OpResult,
    ) -> OpResult {
        if id == 0 {
            return Err(id_zero());
        }
        if id <= self.forgotten {
            return Err(stale(id, self.forgotten));
        }
        let result = match self.replies.get(id) {
            Some(reply) if reply.result.is_barred() => return Err(barred(id)),
            Some(reply) => self.repeat(reply, hash),
            None => {
                let result = execute(changes);
                self.cache(id, hash, &result, changes.reply());
                result
            }
        };
        self.forget(acked.min(id - 1), changes);
        self.keep_to_window(changes);
        result
    }

    /// What [`Self::once`] would answer, unless it would execute the request.
    pub(super) fn kept(&self, id: u64, request: RequestHash) -> Option<OpResult> {
        match self.replies.get(id) {
            Some(reply) if reply.result.is_barred() => Some(Err(barred(id))),
            Some(reply) => Some(self.repeat(reply, request)),
            None if id == 0 => Some(Err(id_zero())),
            None => (id <= self.forgotten).then(|| Err(stale(id, self.forgotten))),
        }
    }

    /// The answer to a write whose id has a reply already.
    pub(in crate::kv) fn repeat(&self, reply: &Reply, request: RequestHash) -> OpResult {
        if !reply.request.admits(request) {
            return Err(reused_id(self.id, reply.id));
        }
        reply.result.get()
    }

    pub(super) fn cache(&mut self, id: u64, request: RequestHash, result: &OpResult, period: u64) {
        let tally = reply_tally(self.id, id, result);
        self.cached.add(tally);
        let reply = Reply { id, request, result: Kept::of(result), tally, period };
        self.uncounted_bytes += reply.uncounted_bytes();
        self.replies.insert(reply);
    }

    /// Forgets every reply up to and including `mark`.
    fn forget(&mut self, mark: u64, changes: &mut Changes) {
        if mark <= self.forgotten {
            return;
        }
        self.forgotten = mark;
        while self.replies.first().is_some_and(|reply| reply.id <= mark) {
            self.forget_smallest(changes);
        }
    }

    pub(super) fn keep_to_window(&mut self, changes: &mut Changes) {
        while self.replies.len() > self.window {
            self.forget_smallest(changes);
        }
    }

    pub(super) fn forget_smallest(&mut self, changes: &mut Changes) {
        let Some(reply) = self.replies.pop_first() else { return };
        changes.reply_gone(self.id, reply.id, reply.period);
        self.cached.remove(reply.tally);
        self.uncounted_bytes -= reply.uncounted_bytes();
        self.forgotten = self.forgotten.max(reply.id);
    }
}

pub(super) fn reply_tally(session: SessionId, id: u64, result: &OpResult) -> Tally {
    let bytes = REPLY_OVERHEAD_BYTES + reply_bytes(result);
    Tally { hash: digest::reply(session, id, result), bytes }
}

/// The size of the keys and values in a reply. A value shared with the data is counted twice,
/// because the reply may outlive the key. A failure's message is not counted, because its wording
/// may differ between versions.
fn reply_bytes(result: &OpResult) -> u64 {
    match result {
        Ok(Success::Put { previous, .. } | Success::Delete { previous, .. }) => {
            previous.iter().flatten().map(entry_bytes).sum()
        }
        Ok(Success::CompareAndSwap { entry, .. }) => entry.iter().map(entry_bytes).sum(),
        Ok(
            several @ (Success::DeleteRange { .. }
            | Success::Transaction { .. }
            | Success::Queue { .. }),
        ) => success_bytes(several),
        Ok(_) | Err(_) => 0,
    }
}

fn entry_bytes(entry: &KeyValue) -> u64 {
    entry.key.len() as u64 + entry.value.len() as u64
}

/// The placeholder reply for a write that was resolved before it arrived. No real write has this
/// reply.
pub(super) const BARRED: Success = Success::Empty;

fn barred(id: u64) -> Failure {
    let message = format!(
        "request {id} is not executed, and never will be: `resolve` asked about it before it \
         arrived, or it was refused as out of space and a later write has overtaken it"
    );
    Failure::new(ErrorCode::BadRequest, message)
}

fn id_zero() -> Failure {
    let message = "the request's `id` is 0: the ids of a session's writes start at 1";
    Failure::new(ErrorCode::BadRequest, message)
}

fn stale(id: u64, forgotten: u64) -> Failure {
    let message = format!(
        "request {id} is not executed again: this session has forgotten its replies up to \
         {forgotten}, because they were acknowledged, or exceeded its window or the limit in bytes"
    );
    Failure::new(ErrorCode::StaleRequest, message)
}
