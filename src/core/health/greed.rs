//! Names the tokens that hold most of a resource, for the alarm `greedy_client`.

use quorate_state::kv::{Access, History, LEASE_BYTES, StateMachine, in_words, reserve_bytes};
use quorate_state::shares::{ANYBODY, Shares, is_greedy};

use crate::space::{Full, free_leases};

/// A history is short if it has less than one part in this many of `storage.history_ms`.
const SHORT_HISTORY: u64 = 8;

/// The findings of one look at the resources.
#[derive(Debug)]
pub struct Greed<'a> {
    access: &'a Access,
    found: Vec<String>,
    has_leases: bool,
}

impl<'a> Greed<'a> {
    /// Begins a look. `access` has the names of the holders.
    #[must_use]
    pub fn among(access: &'a Access) -> Self {
        Self { access, found: Vec::new(), has_leases: false }
    }

    /// Looks at a resource that is counted. `what` names it, in the plural.
    pub fn count(&mut self, shares: &Shares, limit: u64, what: &str) {
        if let Some((name, held)) = self.culprit(shares, limit.saturating_sub(shares.total())) {
            self.found.push(format!("{name:?} has {held} of {limit} {what}"));
        }
    }

    /// Looks at the sessions. No other check warns of them, so clients without a token count too.
    pub fn sessions(&mut self, shares: &Shares, limit: u64) {
        let what = "sessions (limits.sessions)";
        self.count(shares, limit, what);
        let held = shares.of(ANYBODY);
        if is_greedy(held, limit.saturating_sub(held)) {
            self.found.push(format!("clients without a token have {held} of {limit} {what}"));
        }
    }

    /// Looks at the leases, and at the reserve of a full store.
    pub fn space(&mut self, state: &StateMachine, quota_bytes: u64, full: Option<Full>) {
        // If keys fill the store, a few leases are not to blame.
        let free = free_leases(state.summary().account, quota_bytes);
        let free = free.max(quota_bytes / LEASE_BYTES / 64);
        if let Some((name, held)) = self.culprit(state.lease_shares(), free) {
            let size = in_words(held * LEASE_BYTES);
            self.found.push(format!("{name:?} has {held} leases, which take {size} of the quota"));
            self.has_leases = true;
        }
        let Some(full) = full else { return };
        let overwrites = state.overwrite_shares();
        let used = full.reserve_used_by(overwrites.total());
        let free = reserve_bytes(quota_bytes).saturating_sub(used);
        if let Some((name, _)) = self.culprit(overwrites, free).filter(|_| is_greedy(used, free)) {
            self.found.push(format!("{name:?} has used most of the full store's reserve"));
        }
    }

    /// Looks at the history, which should reach back `wanted_ms`. Its age is by the wall clock,
    /// because the cluster's clock stops when the writes do.
    pub fn history(&mut self, history: &History, wanted_ms: u64, unix_ms: u64) {
        let Some((_, Some(oldest))) = history.stamped().next() else { return };
        let age_ms = unix_ms.saturating_sub(oldest.unix_ms);
        if history.reach().is_cut
            && age_ms < wanted_ms / SHORT_HISTORY
            && let Some((name, percent)) = history.main_author()
            && is_greedy(percent, 100 - percent)
            && !name.is_empty()
            && self.access.has_tenant_beside(name)
        {
            self.found.push(format!(
                "{name:?} has written {percent} % of the history, which now has only {} s",
                age_ms / 1_000
            ));
        }
    }

    /// The alarm's cause, to print after the node's name.
    #[must_use]
    pub fn cause(&self) -> Option<String> {
        let leases = if self.has_leases { "quorate lease revoke --owner NAME and " } else { "" };
        (!self.found.is_empty()).then(|| {
            format!(
                "has a greedy client: {}. Find its program with quorate top and stop it, or run \
                 {leases}quorate token revoke NAME",
                self.found.join("; ")
            )
        })
    }

    fn culprit(&self, shares: &Shares, free: u64) -> Option<(&'a str, u64)> {
        let (holder, held) = shares.largest().filter(|(_, held)| is_greedy(*held, free))?;
        Some((self.access.name(holder)?, held))
    }
}
