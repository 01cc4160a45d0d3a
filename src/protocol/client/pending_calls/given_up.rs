//! What a session keeps of calls that were given up. Their callers have gone, but the node still
//! owes their replies, and may hold later writes back for them.

use super::{CallToken, Earlier, Owner, PendingCalls, RequestId, State};
use crate::types::Moment;
use crate::wire::client::Op;

impl PendingCalls {
    /// Keeps a request in flight, although its call is about to end without the reply.
    pub(crate) fn abandon(&mut self, token: CallToken) {
        if let Some(call) = self.calls.get_mut(&token)
            && let State::Sent(id) = call.state
        {
            self.abandoned.insert(id, std::mem::take(&mut call.bytes));
        }
    }

    /// Takes an abandoned request out of flight. Returns whether `id` was one.
    pub(crate) fn end_abandoned(&mut self, id: RequestId, is_answered: bool) -> bool {
        self.abandoned.remove(&id).map(|bytes| self.room.ended(bytes, is_answered)).is_some()
    }

    /// Records that the node has refused a given-up write, and waits for it to be resent.
    pub(crate) fn refuse_given_up(&mut self, id: RequestId) {
        if self.ids.owner(id) == Some(Owner::GivenUp) {
            self.refused.insert(id);
        }
    }

    /// Whether the node holds new writes back for one that will not be resent. Acknowledging that
    /// write would end the wait, but would also erase an outcome that is still unknown.
    pub(crate) fn is_blocked(&mut self) -> bool {
        let oldest = RequestId(self.ids.acked() + 1);
        while self.refused.first().is_some_and(|id| *id < oldest) {
            self.refused.pop_first();
        }
        self.refused.first().is_some_and(|id| !self.by_state.resend.contains_key(id))
            && self.ids.owner(oldest) == Some(Owner::GivenUp)
    }

    /// Whether a given-up write has an unknown outcome, and no reply to it is on its way.
    pub(crate) fn has_unresolved(&self) -> bool {
        self.ids.given_up().any(|id| !self.abandoned.contains_key(id))
    }

    /// Whether a call that may have had an effect awaits its reply, even if it was given up.
    pub(crate) fn has_effects_in_flight(&self) -> bool {
        self.ids.calls().any(|token| self.in_doubt(token))
            || self.ids.given_up().any(|id| self.abandoned.contains_key(id))
    }

    /// Forgets a write, but keeps its id unanswered, so that the id is not acknowledged.
    pub(crate) fn give_up(&mut self, token: CallToken) {
        if let Some(id) = self.forget(token) {
            self.ids.hand_over(id, None);
        }
    }

    /// Queues a given-up write to be resent. Returns `None` if its id has been acknowledged.
    pub(crate) fn take_up(
        &mut self,
        id: RequestId,
        op: Op,
        now: Moment,
        deadline: Moment,
    ) -> Option<CallToken> {
        if self.ids.owner(id) != Some(Owner::GivenUp) {
            return None;
        }
        let token = self.add(op, now, deadline);
        self.end_abandoned(id, false);
        let call = self.calls.get_mut(&token)?;
        call.earlier = Earlier::InDoubt;
        self.by_state.shift(token, call, State::Resend(id));
        self.ids.hand_over(id, Some(token));
        self.resends = false;
        Some(token)
    }
}
