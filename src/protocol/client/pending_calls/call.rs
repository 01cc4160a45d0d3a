//! A call that has not ended, and the index that finds calls by their state.

use std::collections::{BTreeMap, BTreeSet};

use super::RequestId;
use crate::types::Moment;
use crate::wire::client::{Failure, LeaseOp, Op};

/// The number by which the caller knows a call. Tokens increase in order of submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallToken(pub(crate) u64);

/// Where a call is. Only [`ByState::shift`] changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// To be sent, with a new id.
    Unsent,
    /// Sent on this connection, and not answered.
    Sent(RequestId),
    /// A write that is to be sent again, with the same id.
    Resend(RequestId),
}

/// What became of a call's earlier attempts.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Earlier {
    /// None had an effect. Holds the newest refusal, if there was one.
    NoEffect(Option<Box<Failure>>),
    /// One may have had an effect. No later refusal changes that.
    InDoubt,
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) op: Op,
    pub(super) state: State,
    pub(super) earlier: Earlier,
    pub(super) deadline: Moment,
    /// From this time on, a write that was certainly not executed is not resent.
    pub(super) last_chance: Moment,
    /// The size of a write's keys and values; 0 for other calls.
    pub(super) bytes: u64,
}

impl Call {
    pub(crate) fn id(&self) -> Option<RequestId> {
        match self.state {
            State::Unsent => None,
            State::Sent(id) | State::Resend(id) => Some(id),
        }
    }

    pub(super) fn is_sent(&self) -> bool {
        matches!(self.state, State::Sent(_))
    }
}

/// The calls of each state, in the order in which they are sent.
#[derive(Debug, Default)]
pub(super) struct ByState {
    /// The unsent renewals of leases, which go before all other calls.
    pub(super) renewals: BTreeSet<CallToken>,
    pub(super) resend: BTreeMap<RequestId, CallToken>,
    /// The other unsent calls.
    pub(super) fresh: BTreeSet<CallToken>,
    pub(super) sent: u64,
}

impl ByState {
    pub(super) fn shift(&mut self, token: CallToken, call: &mut Call, state: State) {
        self.remove(token, call);
        call.state = state;
        self.insert(token, call);
    }

    pub(super) fn insert(&mut self, token: CallToken, call: &Call) {
        match call.state {
            State::Unsent if is_renewal(&call.op) => _ = self.renewals.insert(token),
            State::Unsent => _ = self.fresh.insert(token),
            State::Resend(id) => _ = self.resend.insert(id, token),
            State::Sent(_) => self.sent += 1,
        }
    }

    pub(super) fn remove(&mut self, token: CallToken, call: &Call) {
        match call.state {
            State::Unsent if is_renewal(&call.op) => _ = self.renewals.remove(&token),
            State::Unsent => _ = self.fresh.remove(&token),
            State::Resend(id) => _ = self.resend.remove(&id),
            State::Sent(_) => self.sent -= 1,
        }
    }
}

pub(super) fn is_renewal(op: &Op) -> bool {
    matches!(op, Op::Lease(LeaseOp::KeepAlive(_)))
}
