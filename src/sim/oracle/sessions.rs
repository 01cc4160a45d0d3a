//! The oracle's model of sessions. Each write is executed once, a retry gets the first answer, and
//! the answer of `resolve` never changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, KeyValue, OpResult, Resolved, Success};
use quorate_state::kv::{Step, WriteOp};

use super::{Execution, Oracle, refused};

#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    ttl_ms: u64,
    window: usize,
    pub(super) deadline_ms: u64,
    /// The token that opened the session; 0 for none.
    pub(super) token: u64,
    /// Every reply up to here is forgotten.
    forgotten: u64,
    /// The stored writes and their replies. `None` marks a write that `resolve` reported as not executed.
    replies: BTreeMap<u64, Option<(WriteOp, OpResult)>>,
}

impl Session {
    pub(super) fn reply_bytes(&self) -> u64 {
        let successes = self.replies.values().flatten().filter_map(|(_, it)| it.as_ref().ok());
        (self.replies.len() * 192 + successes.map(|it| entry_bytes(it, 0)).sum::<usize>()) as u64
    }

    /// Drops forgotten replies and all but the newest `window`. Dropped replies count as forgotten.
    fn forget(&mut self) {
        self.replies = self.replies.split_off(&(self.forgotten + 1));
        while self.replies.len() > self.window {
            if let Some((id, _)) = self.replies.pop_first() {
                self.forgotten = self.forgotten.max(id);
            }
        }
    }
}

/// The size of the entries in a result, with `overhead` bytes added for each entry.
pub(super) fn entry_bytes(success: &Success, overhead: usize) -> usize {
    let bytes = |entry: &KeyValue| entry.key.len() + entry.value.len() + overhead;
    match success {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter().flatten().map(bytes).sum()
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter().map(bytes).sum()
        }
        Success::Range { entries, .. } => entries.iter().map(bytes).sum(),
        Success::DeleteRange { previous, .. } => {
            previous.iter().flatten().map(|it| it.key.len() + it.value.len() + 64).sum()
        }
        Success::Transaction { results, .. } => results.iter().map(|it| entry_bytes(it, 64)).sum(),
        Success::Queue { item: Some(item), .. } => {
            let texts = item.error.iter().chain(item.origin.as_ref().map(|origin| &origin.queue));
            item.value.as_ref().map_or(0, Bytes::len) + texts.map(String::len).sum::<usize>() + 64
        }
        _ => 0,
    }
}

impl Oracle {
    /// Beyond the limit, the session with the most bytes forgets its oldest reply, until an eighth of
    /// the limit is free.
    pub(super) fn limit_replies(&mut self) {
        let all = |oracle: &Self| oracle.sessions.values().map(Session::reply_bytes).sum::<u64>();
        if self.reply_limit == 0 || all(self) <= self.reply_limit {
            return;
        }
        while all(self) > self.reply_limit - self.reply_limit / 8
            && let Some(session) = self.sessions.values_mut().max_by_key(|it| it.reply_bytes())
            && let Some((id, _)) = session.replies.pop_first()
        {
            session.forgotten = id;
            self.has_dropped_reply = true;
        }
    }

    pub(super) fn open_session(
        &mut self,
        id: u64,
        ttl_ms: u64,
        window: u64,
        max_sessions: u64,
    ) -> OpResult {
        if self.sessions.len() as u64 >= max_sessions || self.sessions.contains_key(&id) {
            return refused(ErrorCode::Overloaded);
        }
        let window = usize::try_from(window.max(1)).unwrap_or(usize::MAX);
        let deadline_ms = self.clock_ms.saturating_add(ttl_ms);
        let session = Session { ttl_ms, window, deadline_ms, ..Session::default() };
        self.sessions.insert(id, session);
        Ok(Success::Empty)
    }

    /// Renews a session. Returns whether it exists.
    pub(super) fn touch(&mut self, session: u64) -> bool {
        let now = self.clock_ms;
        let found = self.sessions.get_mut(&session);
        found.map(|session| session.deadline_ms = now.saturating_add(session.ttl_ms)).is_some()
    }

    pub(super) fn write(
        &mut self,
        execution: &mut Execution,
        acked: u64,
        value_bytes: u64,
        op: WriteOp,
    ) -> OpResult {
        let index = execution.index;
        let session = execution.session;
        let id = execution.id;
        if session == 0 {
            execution.fresh = true;
            return self.operate_and_note(op, value_bytes, index);
        }
        if !self.touch(session) {
            return refused(ErrorCode::SessionExpired);
        }
        if id == 0 {
            return refused(ErrorCode::BadRequest);
        }
        let known = self.sessions.get(&session);
        if known.is_some_and(|known| id <= known.forgotten) {
            return refused(ErrorCode::StaleRequest);
        }
        let (first, reply) = match known.and_then(|known| known.replies.get(&id).cloned()) {
            Some(Some(first)) => first,
            Some(None) => return refused(ErrorCode::BadRequest),
            None => {
                execution.fresh = true;
                (op.clone(), self.operate_and_note(op.clone(), value_bytes, index))
            }
        };
        let result =
            if is_same(&first, &op) { reply.clone() } else { refused(ErrorCode::BadRequest) };
        if let Some(session) = self.sessions.get_mut(&session) {
            session.replies.insert(id, Some((first, reply)));
            session.forgotten = session.forgotten.max(acked.min(id - 1));
            session.forget();
        }
        self.limit_replies();
        result
    }

    /// Resolves a write. A write that has not been executed is barred from running later.
    pub(super) fn resolve(&mut self, session: u64, id: u64) -> Resolved {
        self.touch(session);
        let Some(session) = self.sessions.get_mut(&session) else { return Resolved::Forgotten };
        if id <= session.forgotten {
            return Resolved::Forgotten;
        }
        let found = session.replies.entry(id).or_default().clone();
        session.forget();
        self.limit_replies();
        found.map_or(Resolved::NotExecuted, |(_, reply)| Resolved::Executed(reply))
    }

    /// Picks a write whose reply is stored, as its token, session and id.
    #[must_use]
    pub fn used_id(&self, chance: u64) -> Option<(u64, u64, u64)> {
        let place = usize::try_from(chance.checked_rem(self.sessions.len() as u64)?).ok()?;
        let (number, session) = self.sessions.iter().nth(place)?;
        let (id, _) = session.replies.iter().rfind(|(_, reply)| reply.is_some())?;
        Some((session.token, *number, *id))
    }

    /// Each session's number, its token, and the highest id that it knows.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        self.sessions.iter().map(|(number, session)| {
            let newest = session.replies.last_key_value().map(|(id, _)| *id);
            (*number, session.token, newest.unwrap_or(session.forgotten))
        })
    }

    /// Whether the session exists, and a token has opened it.
    pub(crate) fn has_owner(&self, session: u64) -> bool {
        self.sessions.get(&session).is_some_and(|session| session.token != 0)
    }

    /// A session's time to live, if it exists.
    #[must_use]
    pub fn session_ttl_ms(&self, session: u64) -> Option<u64> {
        self.sessions.get(&session).map(|session| session.ttl_ms)
    }
}

/// Whether two writes are the same request. A node draws a new number for each attempt at a grant,
/// gives each attempt at a write to a queue its own time, and adds the steps that have no result.
fn is_same(first: &WriteOp, repeat: &WriteOp) -> bool {
    match (first, repeat) {
        (
            WriteOp::GrantLease { lease, ttl_ms },
            WriteOp::GrantLease { lease: again, ttl_ms: same },
        ) => ttl_ms == same && (lease == again || lease.min(again) >= &(1 << 52)),
        _ => {
            let [first, repeat] = [first, repeat].map(|op| {
                let mut op = op.clone();
                op.set_time(|| 0);
                keep_steps_with_results(&mut op);
                op
            });
            first == repeat
        }
    }
}

fn keep_steps_with_results(op: &mut WriteOp) {
    let WriteOp::Transaction(transaction) = op else { return };
    for steps in [&mut transaction.success, &mut transaction.failure] {
        steps.retain(|step| !matches!(step, Step::Abort(_) | Step::Require(_) | Step::LiftLimits));
        for step in steps {
            if let Step::Write(op) = step {
                keep_steps_with_results(op);
            }
        }
    }
}
