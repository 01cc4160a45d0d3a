//! Lists sessions and leases for display to an operator.

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::Lease;

use crate::kv::StateMachine;
use crate::kv::sessions::SessionSummary;

/// A summary of one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The session's id.
    pub session: u64,
    /// The name of the token that opened the session. Empty if there was none, or it was revoked.
    pub token: String,
    /// The time until the session expires if it stays idle, in milliseconds.
    pub left_ms: u64,
    /// The session's time to live, in milliseconds.
    pub ttl_ms: u64,
}

impl StateMachine {
    /// Lists up to `most` sessions.
    #[must_use]
    pub fn holders(&self, most: usize) -> Vec<Holder> {
        let holders = self.sessions.list().take(most).map(|session| {
            let SessionSummary { id, token, left_ms, ttl_ms, .. } = session;
            let token =
                token.and_then(|token| self.access.name(token)).cloned().unwrap_or_default();
            Holder { session: id.get(), token, left_ms, ttl_ms }
        });
        holders.collect()
    }

    /// Lists up to `most` leases, each with its keys.
    #[must_use]
    pub fn held(&self, most: usize) -> Vec<Lease> {
        let leases = &self.data.leases;
        let clock_ms = self.sessions.clock_ms();
        let listed = leases.list(None, clock_ms).into_iter().take(most);
        listed
            .filter_map(|lease| leases.info(LeaseId::new(lease.lease)?, clock_ms, true).ok())
            .collect()
    }
}
