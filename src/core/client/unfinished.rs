//! Writes whose callers were told that the outcome is unknown, kept for those who ask again.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::link::payload_bytes;
use super::{Outcome, Session};
use crate::types::Moment;
use crate::wire::client::{Failure, Op, decode_success};

/// How many are kept, and how long their keys and values may be together; the oldest go first.
const MOST: usize = 1_024;
const MOST_BYTES: u64 = 8 << 20;

/// A write that was given up.
#[derive(Debug)]
struct Write {
    op: Op,
    /// An earlier sending than the last one may have been executed.
    doubt: bool,
    /// What came when nobody waited any more.
    answer: Option<Result<Bytes, Failure>>,
}

/// They have lower ids than all that were given up later.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    writes: BTreeMap<u64, Write>,
    bytes: u64,
}

impl Unfinished {
    fn keep(&mut self, id: u64, write: Write) {
        self.bytes += payload_bytes(&write.op);
        self.writes.insert(id, write);
        while self.writes.len() > MOST || self.bytes > MOST_BYTES {
            let Some(oldest) = self.writes.keys().next().copied() else { return };
            self.take(oldest);
        }
    }

    fn take(&mut self, id: u64) -> Option<Write> {
        let write = self.writes.remove(&id)?;
        self.bytes -= payload_bytes(&write.op);
        Some(write)
    }

    /// What came for a write that nobody awaits.
    pub(super) fn answered(&mut self, id: u64, answer: Result<Bytes, Failure>) {
        if let Some(write) = self.writes.get_mut(&id) {
            write.answer = Some(answer);
        }
    }

    /// The session is gone, and with it what the cluster knew of them.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

impl Session {
    /// Keeps a write that is about to be given up, for [`Session::resolve`].
    pub(super) fn keep_unfinished(&mut self, token: u64, id: u64) {
        let Some(call) = self.book.call(token).filter(|_| self.session != Some(0)) else { return };
        let op = call.op.clone();
        let doubt = self.book.was_in_doubt(token);
        self.unfinished.keep(id, Write { op, doubt, answer: None });
    }

    /// Goes on with a write that ended as [`Outcome::Unknown`]: it is sent again under its id, and so
    /// executed at most once, now or earlier, perhaps behind later writes. Gives the token of its new
    /// completion; `None` where its fate cannot be found out any more, as the session or the window has
    /// moved on.
    pub fn resolve(&mut self, now: Moment, session: u64, id: u64, deadline: Moment) -> Option<u64> {
        self.advance(now);
        if self.session != Some(session) {
            return None;
        }
        let Write { op, doubt, answer } = self.unfinished.take(id)?;
        let Some(answer) = answer else {
            let token = self.book.take_up(id, op, self.now, deadline)?;
            self.ended = false;
            return Some(token);
        };
        let outcome = match answer {
            Ok(answer) => {
                let success = decode_success(&op, &answer).ok()?;
                if self.foreign(id, &success).is_some() {
                    return None;
                }
                Outcome::Done(success)
            }
            Err(failure) if failure.code.is_refusal() && !doubt => Outcome::NotExecuted(failure),
            Err(_) => return None,
        };
        let token = self.book.add(op, self.now, deadline);
        self.finish(token, outcome);
        Some(token)
    }
}
