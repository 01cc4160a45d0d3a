//! The oracle's model of sessions. Each write is executed once, a retry gets the first answer, and
//! the answer of `resolve` never changes.

use std::collections::BTreeMap;

use quorate_core::kv::WriteOp;
use quorate_core::wire::client::{ErrorCode, OpResult, Resolved, Success};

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
    /// The stored replies. `None` marks a write that `resolve` reported as not executed.
    replies: BTreeMap<u64, Option<OpResult>>,
}

impl Session {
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

impl Oracle {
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
        let deadline_ms = self.clock_ms + ttl_ms;
        let session = Session { ttl_ms, window, deadline_ms, ..Session::default() };
        self.sessions.insert(id, session);
        Ok(Success::Empty)
    }

    /// Renews a session. Returns whether it exists.
    pub(super) fn touch(&mut self, session: u64) -> bool {
        let now = self.clock_ms;
        let found = self.sessions.get_mut(&session);
        found.map(|session| session.deadline_ms = now + session.ttl_ms).is_some()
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
        let result = match known.and_then(|known| known.replies.get(&id).cloned()) {
            Some(Some(reply)) => reply,
            Some(None) => return refused(ErrorCode::BadRequest),
            None => {
                execution.fresh = true;
                self.operate_and_note(op, value_bytes, index)
            }
        };
        if let Some(session) = self.sessions.get_mut(&session) {
            session.replies.insert(id, Some(result.clone()));
            session.forgotten = session.forgotten.max(acked.min(id - 1));
            session.forget();
        }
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
        found.map_or(Resolved::NotExecuted, Resolved::Executed)
    }
}
