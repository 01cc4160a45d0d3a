//! Who holds what, for people.

use crate::wire::client::Lease;

use super::StateMachine;

/// A session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Its number.
    pub session: u64,
    /// The name of the token that it was made with; empty for none, and for one that was revoked.
    pub token: String,
    /// How long it lasts if nothing more is heard of it, in milliseconds.
    pub left_ms: u64,
    /// How long it lasts from each word of its client on, in milliseconds.
    pub ttl_ms: u64,
}

impl StateMachine {
    /// The first so many sessions.
    #[must_use]
    pub fn holders(&self, most: usize) -> Vec<Holder> {
        let name = |number: u64| {
            let mut tokens = self.access.tokens();
            let known = tokens.find(|(other, _)| *other == number);
            known.map(|(_, known)| known.token.name.clone()).unwrap_or_default()
        };
        let holders = self.sessions.list().take(most).map(|[session, token, left_ms, ttl_ms]| {
            Holder { session, token: name(token), left_ms, ttl_ms }
        });
        holders.collect()
    }

    /// The first so many leases, each with its keys.
    #[must_use]
    pub fn held(&self, most: usize) -> Vec<Lease> {
        let leases = &self.data.leases;
        let clock_ms = self.sessions.clock_ms();
        let listed = leases.list(0, clock_ms).into_iter().take(most);
        listed.filter_map(|lease| leases.info(lease.lease, clock_ms, true).ok()).collect()
    }
}
