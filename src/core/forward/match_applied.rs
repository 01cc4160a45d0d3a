//! Recognizes forwarded commands when they come back in the log.
//!
//! A follower may apply a write before the leader's answer arrives. Every node computes the same
//! result, so the follower can answer with its own. The leader's answer still comes, and settles
//! whatever is not recognized here.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::TIMEOUT;
use quorate_protocol::types::{Entry, Moment, Payload};
use quorate_protocol::wire::client::OpResult;
use quorate_state::kv::Command;

/// The most bytes of commands that are remembered.
const MOST_BYTES: usize = 16 << 20;

/// The commands that this node expects in the log. `W` identifies what waits for one.
#[derive(Debug)]
pub struct Forwarded<W> {
    expected: BTreeMap<Bytes, (Moment, W)>,
    bytes: usize,
    next_expiry: Moment,
}

impl<W> Default for Forwarded<W> {
    fn default() -> Self {
        Self { expected: BTreeMap::new(), bytes: 0, next_expiry: Moment(0) }
    }
}

impl<W> Forwarded<W> {
    /// Remembers an encoded command that is about to be sent, if it may be answered early.
    pub fn expect(&mut self, now: Moment, command: &Bytes, waiter: W) {
        self.expire(now);
        if self.bytes < MOST_BYTES
            && Command::decode(command).is_ok_and(|command| may_answer_early(&command))
            && self.expected.insert(command.clone(), (now, waiter)).is_none()
        {
            self.bytes += command.len();
        }
    }

    /// Returns the waiter that this result answers. Returns `None` for a failure, because that may
    /// belong to an earlier attempt while the latest attempt still succeeds.
    pub fn applied(&mut self, entry: &Entry, result: &OpResult) -> Option<W> {
        let Payload::Command(command) = &entry.payload else { return None };
        let (_, waiter) = self.expected.remove(command)?;
        self.bytes -= command.len();
        result.is_ok().then_some(waiter)
    }

    /// Forgets commands that were refused or lost.
    pub fn expire(&mut self, now: Moment) {
        if now >= self.next_expiry {
            self.next_expiry = now + TIMEOUT;
            self.expected.retain(|_, (sent, _)| now.since(*sent) < TIMEOUT);
            self.bytes = self.expected.keys().map(Bytes::len).sum();
        }
    }

    /// Whether no command is expected.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.expected.is_empty()
    }
}

/// Whether a follower may answer this command with its own result. The command needs a session
/// number, because equal bytes must mean the same request. Changes of rights are excluded: the
/// leader must apply them before they are acknowledged.
fn may_answer_early(command: &Command) -> bool {
    if let Command::By { command, .. } = command {
        return may_answer_early(command);
    }
    matches!(command, Command::Write { session: 1.., op, .. } if !op.changes_access())
        || matches!(command, Command::OpenSession { number: 1.., .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::types::{Index, Term};
    use quorate_protocol::wire::client::{AccessOp, ErrorCode, Failure, Success};
    use quorate_state::kv::WriteOp;

    fn is_answered(session: u64, op: WriteOp, result: &OpResult, at: Moment) -> bool {
        let command = Command::Write { session, id: 1, acked: 0, value_bytes: 9, op }.encode();
        let mut forwarded = Forwarded::default();
        forwarded.expect(Moment(0), &command, ());
        forwarded.expire(at);
        let entry = Entry { term: Term(1), index: Index(1), payload: Payload::Command(command) };
        let waiter = forwarded.applied(&entry, result);
        assert_eq!(forwarded.bytes, 0);
        waiter.is_some()
    }

    #[test]
    fn only_a_recent_successful_write_of_data_in_a_session_is_answered() {
        let count = || WriteOp::Increment { key: "k".into(), by: 1 };
        let revoke = WriteOp::Access(Box::new(AccessOp::Revoke("t".to_owned())));
        let done = Ok(Success::Empty);
        let failed = Err(Failure::new(ErrorCode::Overloaded, "full"));
        assert!(is_answered(7, count(), &done, Moment(1)));
        assert!(!is_answered(0, count(), &done, Moment(1)));
        assert!(!is_answered(7, revoke, &done, Moment(1)));
        assert!(!is_answered(7, count(), &failed, Moment(1)));
        assert!(!is_answered(7, count(), &done, Moment(0) + TIMEOUT));
    }
}
