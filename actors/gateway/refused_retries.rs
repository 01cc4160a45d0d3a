//! Handles a retried write that this node would refuse before it reaches the leader, by finding the
//! reply to its first attempt. The leader does the same for its own refusals
//! ([`quorate_core::gateway::DuplicateChecks`]).

use std::sync::atomic::Ordering;

use quorate_core::gateway::is_lack_of_space_or_level;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{Failure, OpResult};
use quorate_state::kv::{Command, WriteOp};

use super::client::{Client, WriteId};
use crate::messages::reply::Outcome;

impl Client {
    /// Whether this node may refuse a write for lack of space, or because a member's level is too
    /// low.
    pub(super) fn may_lack_space_or_level(&self) -> bool {
        let gateway = &self.gateway;
        gateway.has_space_alarm.load(Ordering::Relaxed)
            || !gateway.node_status.shared.allows_everything()
    }

    /// The answer to a write that cannot be executed because of `refusal`. If the write is a retry,
    /// and is refused only for lack of space or because a member's level is too low, the answer is
    /// the reply to its first attempt, if this node has applied that.
    pub(super) fn refused(&self, op: WriteOp, id: WriteId, refusal: Failure) -> Outcome {
        let kept = is_lack_of_space_or_level(&refusal).then(|| self.kept(op, id)).flatten();
        kept.unwrap_or_else(|| Outcome::failed(refusal))
    }

    /// The reply to an earlier attempt of this write, if one was acknowledged. Executes nothing.
    pub async fn kept_reply(&self, op: &WriteOp, id: WriteId) -> Result<Option<OpResult>, Failure> {
        if id.session.is_none() {
            return Ok(None);
        }
        self.catch_up().await?;
        Ok(self.kept(op.clone(), id).map(|outcome| outcome.result))
    }

    pub(super) fn kept(
        &self,
        op: WriteOp,
        WriteId { session, id, acked }: WriteId,
    ) -> Option<Outcome> {
        let session = session?.get();
        if let Err(failure) = self.gateway.node_status.shared.require_trust() {
            return Some(Outcome::failed(failure));
        }
        let value_bytes = self.gateway.limits.value_bytes;
        let write = Command::Write { session, id, acked, value_bytes, op };
        let state = self.gateway.state.read();
        state.kept_reply(self.token(), &write).map(|result| Outcome::at(state.applied(), result))
    }

    /// Waits until this node has applied all earlier attempts of a write. To do so it renews the
    /// session: the renewal enters the log after every attempt that has reached a leader. Fails if
    /// the session has ended, because it is then unknown what was executed.
    pub(super) async fn apply_earlier_attempts(&self, session: SessionId) -> Result<(), Failure> {
        self.renew_session(session).await?;
        self.catch_up().await
    }
}
