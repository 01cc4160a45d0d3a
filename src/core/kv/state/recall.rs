//! Answers a repeated write from its session, without another log entry.

use bytes::Bytes;

use super::StateMachine;
use crate::kv::Command;
use crate::kv::sessions::request_hash::RequestHash;
use crate::wire::client::{ErrorCode, Failure, OpResult};

impl StateMachine {
    /// The answer to a write whose first copy is applied; `None` if it needs an entry after all.
    ///
    /// If the write `is_ordered`, later writes of its connection may be in the log by now. It then
    /// gets `None` only if that entry cannot execute it.
    #[must_use]
    pub fn recall(&self, command: &Bytes, is_ordered: bool) -> Option<OpResult> {
        let write = Command::write_id(command)?;
        let command = Command::decode(command).ok()?;
        let authorized = if let Command::By { token, command } = &command {
            self.authorize(*token, command)
        } else {
            self.authorize_anonymous(&command)
        };
        if let Err(failure) = authorized {
            return is_ordered.then_some(Err(failure));
        }
        if is_ordered && self.sessions.would_execute(write.session, write.id) {
            let message = "the write was refused before your rights changed: open a new session";
            return Some(Err(Failure::new(ErrorCode::SessionExpired, message)));
        }
        let command = if let Command::By { command, .. } = command { *command } else { command };
        let Command::Write { op, .. } = command else { return None };
        self.sessions.recall(write.session, write.id, RequestHash::of(&op))
    }
}
