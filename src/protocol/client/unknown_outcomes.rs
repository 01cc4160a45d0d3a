//! Keeps writes with an unknown outcome, so that their callers can resolve them later.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::link::payload_bytes;
use super::pending_calls::{CallToken, RequestId};
use super::{Outcome, Session};
use crate::types::Moment;
use crate::wire::client::{ErrorCode, Failure, Op, decode_success};

/// The limits on the number and total size of kept writes. The oldest are dropped first.
const MOST: usize = 1_024;
const MOST_BYTES: u64 = 8 << 20;

/// A write that was given up.
#[derive(Debug)]
struct Write {
    session: Option<u64>,
    op: Op,
    /// Whether an attempt before the last one may have been executed.
    doubt: bool,
    /// A final reply that arrived after the write was given up.
    answer: Option<Result<Bytes, Failure>>,
}

/// The given-up writes, by id.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    writes: BTreeMap<RequestId, Write>,
    bytes: u64,
}

impl Unfinished {
    fn keep(&mut self, id: RequestId, write: Write) {
        self.bytes += payload_bytes(&write.op);
        self.writes.insert(id, write);
        while self.writes.len() > MOST || self.bytes > MOST_BYTES {
            let Some(oldest) = self.writes.keys().next().copied() else { return };
            self.take(oldest);
        }
    }

    fn take(&mut self, id: RequestId) -> Option<Write> {
        let write = self.writes.remove(&id)?;
        self.bytes -= payload_bytes(&write.op);
        Some(write)
    }

    /// Stores a late reply to a given-up write, if it is final. Returns whether the id may now be
    /// acknowledged. Otherwise the cluster must keep its record for [`Session::resolve`].
    pub(super) fn answered(&mut self, id: RequestId, answer: Result<Bytes, Failure>) -> bool {
        let Some(write) = self.writes.get_mut(&id) else { return true };
        let is_final = match &answer {
            Ok(_) => true,
            Err(failure) if failure.code.is_refusal() => !write.doubt,
            Err(failure) => failure.code == ErrorCode::StaleRequest,
        };
        write.doubt |= !is_final;
        write.answer = is_final.then_some(answer);
        is_final
    }

    /// Forgets the writes without a reply, because the cluster's record of them ended with the session.
    pub(super) fn forget_unanswered(&mut self) {
        self.writes.retain(|_, write| write.answer.is_some());
        self.bytes = self.writes.values().map(|write| payload_bytes(&write.op)).sum();
    }
}

impl Session {
    /// Saves a write before the client gives up on it, so that [`Session::resolve`] can settle it
    /// later.
    pub(super) fn keep_unfinished(&mut self, token: CallToken, id: RequestId) {
        let Some(call) = self.pending.call(token).filter(|_| self.session != Some(0)) else {
            return;
        };
        let op = call.op.clone();
        let doubt = self.pending.was_in_doubt(token);
        self.unfinished.keep(id, Write { session: self.session, op, doubt, answer: None });
    }

    /// Resends a write that ended as [`Outcome::Unknown`], with the same id. The write is executed
    /// at most once, now or earlier, and possibly after newer writes. Returns the token of its new
    /// completion, or `None` if the session has ended or the window has moved past the write.
    pub fn resolve(&mut self, now: Moment, session: u64, id: u64, deadline: Moment) -> Option<u64> {
        self.advance(now);
        let id = RequestId(id);
        if self.unfinished.writes.get(&id)?.session != Some(session) {
            return None;
        }
        let Write { op, answer, .. } = self.unfinished.take(id)?;
        let Some(answer) = answer else {
            self.was_owed |= self.pending.owes();
            let token = self.pending.take_up(id, op, self.now, deadline)?;
            self.ended = false;
            return Some(token.0);
        };
        let outcome = match answer {
            Ok(answer) => Outcome::Done(decode_success(&op, &answer).ok()?),
            Err(failure) if failure.code.is_refusal() => Outcome::NotExecuted(failure),
            Err(_) => return None,
        };
        let token = self.pending.add(op, self.now, deadline);
        self.finish(token, outcome);
        Some(token.0)
    }
}
