//! Notices when a connection's rights shrink. The connection does not keep its requests, so it
//! cannot check them again: the client must repeat its pending reads, watches and waits.

use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Success};

/// What a connection may no longer show.
#[derive(Default)]
pub(super) struct RightsCheck {
    /// How often the caller's rights had shrunk at the last check.
    narrowings: u64,
    /// Whether pending reads may have been permitted before the token's limits applied.
    has_unchecked_reads: bool,
    /// Whether the connection is closing because its watches may exceed its rights.
    drops_events: bool,
}

impl RightsCheck {
    /// Takes the caller's count of narrowings, and returns whether its rights have shrunk.
    pub(super) fn follow(&mut self, narrowings: u64, has_pending: bool) -> bool {
        let has_shrunk = self.narrowings != narrowings;
        self.narrowings = narrowings;
        self.has_unchecked_reads = has_pending && (self.has_unchecked_reads || has_shrunk);
        has_shrunk
    }

    pub(super) fn drop_later_events(&mut self) {
        self.drops_events = true;
    }

    pub(super) fn drops_events(&self) -> bool {
        self.drops_events
    }

    /// The answer that the client may see. A write's rights were checked when it was executed.
    /// `token` is the check of the token after the result has arrived, and `restrict` is
    /// [`Host::restrict`](super::Host::restrict).
    pub(super) fn shown(
        &self,
        token: &Result<(), Failure>,
        success: Success,
        restrict: impl FnOnce(Success) -> OpResult,
    ) -> OpResult {
        match success {
            // It shows no key, and may answer a grant, which must not be reported as refused.
            Success::Lease(ref lease) if lease.keys.is_none() => Ok(success),
            Success::Get { .. }
            | Success::Range { .. }
            | Success::Queues { .. }
            | Success::QueueItems { .. }
            | Success::Tokens(_)
            | Success::Leases(_)
                if self.has_unchecked_reads =>
            {
                let text = "the token's rights changed during the read: try again";
                token.clone().and(Err(Failure::new(ErrorCode::Overloaded, text)))
            }
            Success::Get { .. }
            | Success::Range { .. }
            | Success::Queues { .. }
            | Success::QueueItems { .. }
            | Success::Lease(_)
            | Success::Leases(_)
            | Success::Tokens(_)
            | Success::Resolved(_)
            | Success::Status(_) => token.clone().and_then(|()| restrict(success)),
            Success::Put { .. }
            | Success::Append { .. }
            | Success::Delete { .. }
            | Success::CompareAndSwap { .. }
            | Success::Increment { .. }
            | Success::DeleteRange { .. }
            | Success::Transaction { .. }
            | Success::Queue { .. }
            | Success::Compact { .. }
            | Success::Hello(_)
            | Success::Empty
            | Success::Members(_)
            | Success::Wait(_)
            | Success::Watch { .. } => Ok(success),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::client::Lease;

    use super::*;

    #[test]
    fn a_token_that_is_revoked_meanwhile_learns_of_its_grant_but_not_of_a_leases_keys() {
        let revoked = Failure::new(ErrorCode::Unauthenticated, "revoked");
        let lease = |keys| Success::Lease(Lease { lease: 7, ttl_ms: 1, left_ms: None, keys });
        let shown = |success| RightsCheck::default().shown(&Err(revoked.clone()), success, Ok);
        assert_eq!(shown(lease(None)), Ok(lease(None)));
        assert_eq!(shown(lease(Some(vec!["a".into()]))), Err(revoked.clone()));
    }
}
