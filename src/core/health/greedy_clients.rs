//! Names the tokens that hold most of a resource, for the alarm `greedy_client`.

use std::collections::BTreeSet;

use quorate_protocol::types::TokenId;
use quorate_state::fair_shares::{Shareholder, Shares, is_greedy};
use quorate_state::kv::{Access, History, LEASE_BYTES, StateMachine, in_words, reserve_bytes};

use crate::full_store::{Full, free_leases};

/// A history is short if it has less than one part in this many of `storage.history_ms`.
const SHORT_HISTORY: u64 = 8;

/// The findings of one look at the resources.
#[derive(Debug)]
pub struct Greed<'a> {
    access: &'a Access,
    found: Vec<String>,
    /// The commands that lock the named holders out.
    remedies: BTreeSet<&'static str>,
    has_leases: bool,
}

impl<'a> Greed<'a> {
    /// Begins a look. `access` has the names of the holders.
    #[must_use]
    pub fn among(access: &'a Access) -> Self {
        Self { access, found: Vec::new(), remedies: BTreeSet::new(), has_leases: false }
    }

    /// Looks at a resource that is counted. `what` names it, in the plural.
    pub fn count(&mut self, shares: &Shares, limit: u64, what: &str) {
        for (holder, held) in greedy(shares, limit.saturating_sub(shares.total())) {
            self.blame(holder, &format!("{held} of {limit} {what}"));
        }
    }

    /// Looks at the sessions. No other check warns of them, so clients without a token count too.
    pub fn sessions(&mut self, shares: &Shares, limit: u64) {
        let what = "sessions (limits.sessions)";
        self.count(shares, limit, what);
        let held = shares.of(Shareholder::Anybody);
        if is_greedy(held, limit.saturating_sub(held)) {
            self.found.push(format!("clients without a token have {held} of {limit} {what}"));
        }
    }

    /// Looks at the leases, and at the reserve of a full store.
    pub fn space(&mut self, state: &StateMachine, quota_bytes: u64, full: Option<Full>) {
        // If keys fill the store, a few leases are not to blame.
        let free = free_leases(state.summary().account, quota_bytes);
        let free = free.max(quota_bytes / LEASE_BYTES / 64);
        for (holder, held) in greedy(state.lease_shares(), free) {
            let what =
                format!("{held} leases, which take {} of the quota", in_words(held * LEASE_BYTES));
            if self.access.is_gone(holder) {
                self.found.push(format!("the revoked \"#{holder}\" has {what}"));
            }
            self.blame(holder, &what);
            self.has_leases = true;
        }
        let Some(full) = full else { return };
        let overwrites = state.overwrite_shares();
        let used = full.reserve_used_by(overwrites.total());
        let free = reserve_bytes(quota_bytes).saturating_sub(used);
        for (holder, _) in greedy(overwrites, free).filter(|_| is_greedy(used, free)) {
            self.blame(holder, "used much of the full store's reserve");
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
            && let Some(holder) = self.access.number(name)
            && self.access.has_tenant_beside(holder)
        {
            let seconds = age_ms / 1_000;
            self.blame(
                holder,
                &format!("written {percent} % of the history, which now has only {seconds} s"),
            );
        }
    }

    /// The alarm's cause, to print after the node's name.
    #[must_use]
    pub fn cause(&self) -> Option<String> {
        let remedies = self.remedies.iter().flat_map(|command| [", or run ", command]);
        let leases = self.has_leases.then_some(". Then run quorate lease revoke --owner NAME");
        (!self.found.is_empty()).then(|| {
            format!(
                "has a greedy client: {}. Find the program that leaks with quorate top and stop it{}",
                self.found.join("; "),
                remedies.chain(leases).collect::<String>()
            )
        })
    }

    /// Names a token or user, if it still exists.
    fn blame(&mut self, holder: TokenId, what: &str) {
        let Some(name) = self.access.name(holder) else { return };
        self.found.push(format!("{name:?} has {what}"));
        self.remedies.insert(match self.access.is_token(holder) {
            true => "quorate token revoke NAME",
            false => "etcdctl user delete NAME",
        });
    }
}

/// The holders that are near their shares, except for small ones. The largest may be innocent, if
/// another has taken the rest.
fn greedy(shares: &Shares, free: u64) -> impl Iterator<Item = (TokenId, u64)> {
    let least = shares.total() / 16;
    shares
        .holders()
        .filter_map(|(holder, held)| Some((holder.token()?, held)))
        .filter(move |(_, held)| *held > least && is_greedy(*held, free))
}
