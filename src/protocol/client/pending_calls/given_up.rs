//! What a session keeps of calls that were given up. Their callers have gone, but the node still
//! owes their replies, and may hold later writes back for them.

use super::{Owner, PendingCalls};
use crate::types::Moment;
use crate::wire::client::Op;

impl PendingCalls {
    /// Keeps a request in flight, although its call is about to end without the reply.
    pub(crate) fn abandon(&mut self, token: u64) {
        if let Some(call) = self.calls.get_mut(&token).filter(|call| call.waiting) {
            self.abandoned.extend(call.id.map(|id| (id, std::mem::take(&mut call.bytes))));
        }
    }

    /// Takes an abandoned request out of flight. Returns whether `id` was one.
    pub(crate) fn end_abandoned(&mut self, id: u64, is_answered: bool) -> bool {
        self.abandoned.remove(&id).map(|bytes| self.room.ended(bytes, is_answered)).is_some()
    }

    /// Records that the node has refused a given-up write, and waits for it to be resent.
    pub(crate) fn refuse_given_up(&mut self, id: u64) {
        if self.owner(id) == Some(Owner::GivenUp) {
            self.refused.insert(id);
        }
    }

    /// Whether the node holds new writes back for one that will not be resent. Acknowledging that
    /// write would end the wait, but would also erase an outcome that is still unknown.
    pub(crate) fn is_blocked(&mut self) -> bool {
        let acked = self.acked();
        while self.refused.first().is_some_and(|id| *id <= acked) {
            self.refused.pop_first();
        }
        self.owner(acked + 1) == Some(Owner::GivenUp)
            && self.refused.first().is_some_and(|id| !self.resend.contains_key(id))
    }

    /// Whether a given-up write has an unknown outcome, and no reply to it is on its way.
    pub(crate) fn has_unresolved(&self) -> bool {
        let mut ids = self.unanswered.iter();
        ids.any(|(id, owner)| *owner == Owner::GivenUp && !self.abandoned.contains_key(id))
    }

    /// Whether a call that may have had an effect awaits its reply, even if it was given up.
    pub(crate) fn has_effects_in_flight(&self) -> bool {
        self.unanswered.iter().any(|(id, owner)| match owner {
            Owner::Call(token) => self.in_doubt(*token),
            Owner::GivenUp => self.abandoned.contains_key(id),
            Owner::Ping => false,
        })
    }

    /// Forgets a write, but keeps its id unanswered, so that the id is not acknowledged.
    pub(crate) fn give_up(&mut self, token: u64) {
        let Some(id) = self.calls.get(&token).and_then(|call| call.id) else { return };
        let ordinal = self.ordinals.get(&id).copied();
        self.remove(token);
        if let Some(ordinal) = ordinal {
            self.unanswered.insert(id, Owner::GivenUp);
            self.ordinals.insert(id, ordinal);
        }
    }

    /// Queues a given-up write to be resent. Returns `None` if its id has been acknowledged.
    pub(crate) fn take_up(
        &mut self,
        id: u64,
        op: Op,
        now: Moment,
        deadline: Moment,
    ) -> Option<u64> {
        if self.owner(id) != Some(Owner::GivenUp) {
            return None;
        }
        let token = self.add(op, now, deadline);
        self.end_abandoned(id, false);
        self.fresh.remove(&token);
        let call = self.calls.get_mut(&token)?;
        call.id = Some(id);
        call.doubt = true;
        self.unanswered.insert(id, Owner::Call(token));
        self.resend.insert(id, token);
        self.resends = false;
        Some(token)
    }
}
