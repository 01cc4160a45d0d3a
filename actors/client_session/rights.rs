//! Checks a connection's token for each request, and again before each answer is sent.

#![warn(clippy::wildcard_enum_match_arm)]

use actix::prelude::*;
use quorate_core::wire::client::{ErrorCode, Failure, Op, OpResult, Success};

use super::batch::Batch;
use super::{ClientSessionActor, Phase};
use crate::access::caller::rights_changed;
use crate::messages::reply::Outcome;

impl ClientSessionActor {
    /// The error for a client whose token is no longer valid.
    pub(crate) fn token_refusal(&mut self) -> Option<Failure> {
        let is_open = matches!(self.phase, Phase::Open(_));
        let was_limited = self.caller.is_limited();
        let refusal = is_open.then(|| self.caller.authenticate(&self.shared.view).err()).flatten();
        let became_limited = refusal.is_none() && !was_limited && self.caller.is_limited();
        self.has_unchecked_reads =
            self.unanswered > 0 && (self.has_unchecked_reads || became_limited);
        // Watches that began while tokens were ignored are checked when the client reconnects.
        if became_limited && self.notices.used {
            self.notices.drops_events = true;
            self.end(1008, "the token's rights apply now: connect again".to_owned());
        }
        refusal
    }

    /// Whether a renewal needs a read first: of the lease's keys, or to learn of a revoked token.
    pub(super) fn reads_before_renewing(&self) -> bool {
        self.caller.is_limited() || (self.is_relayed() && self.caller.token() != 0)
    }

    /// Turns an outcome into the client's result. Returns `None` if the request has another step.
    pub(super) fn client_result(
        &mut self,
        id: u64,
        outcome: Outcome,
        token_refusal: Option<&Failure>,
        ctx: &mut Context<Self>,
    ) -> Option<OpResult> {
        let Outcome { index, mut result } = outcome;
        if let Some(admin) = self.unconfirmed.remove(&id).filter(|_| result.is_ok()) {
            let denied = self.caller.may(&Op::Admin(admin.clone())).err();
            let Some(failure) = token_refusal.cloned().or(denied) else {
                self.administer(id, admin, ctx);
                return None;
            };
            result = Err(failure);
        }
        if self.has_unchecked_reads
            && matches!(
                result,
                Ok(Success::Get { .. } | Success::Range { .. } | Success::Tokens(_))
            )
        {
            result = Err(rights_changed());
        }
        if let Some(act) = self.acts.remove(&id) {
            act.ended(index, result.as_ref().map(|_| ()));
        }
        if let (Some(failure), Ok(success)) = (token_refusal, &result)
            && is_read(success)
        {
            return Some(Err(failure.clone()));
        }
        if let Ok(Success::Lease(lease)) = &mut result
            && lease.keys.is_some()
        {
            let is_theirs = self.caller.restrict(lease);
            if let Some(lease) = self.renewing.remove(&id) {
                return self.renew(id, lease, is_theirs, ctx);
            }
        }
        Some(result)
    }

    /// Renews a lease, unless it has keys outside the caller's rights.
    fn renew(
        &mut self,
        id: u64,
        lease: u64,
        is_theirs: bool,
        ctx: &mut Context<Self>,
    ) -> Option<OpResult> {
        if !is_theirs {
            let text = format!("lease {lease} has keys that are not your token's");
            return Some(Err(Failure::new(ErrorCode::PermissionDenied, text)));
        }
        let mut batch = Batch::default();
        batch.renewals.push((lease, self.reply(id, ctx)));
        self.dispatch(batch);
        None
    }
}

/// Whether this is the result of a read. A write's rights were checked when it was executed.
fn is_read(success: &Success) -> bool {
    match success {
        Success::Get { .. }
        | Success::Range { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Tokens(_)
        | Success::Resolved(_)
        | Success::Status(_) => true,
        Success::Put { .. }
        | Success::Append { .. }
        | Success::Delete { .. }
        | Success::CompareAndSwap { .. }
        | Success::Increment { .. }
        | Success::DeleteRange { .. }
        | Success::Transaction { .. }
        | Success::Compact { .. }
        | Success::Hello(_)
        | Success::Empty
        | Success::Members(_)
        | Success::Watch { .. } => false,
    }
}
