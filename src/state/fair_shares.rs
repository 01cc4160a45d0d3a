//! How much of a resource one token or user may hold.
//!
//! One rule serves all resources: a holder gets more only while it holds less than seven times what
//! is free (the dynamic thresholds of Choudhury and Hahne, 1998). So a lone client can use seven
//! eighths, a second one seven eighths of the rest, and nothing needs to be configured.

use imbl::OrdMap;

/// The holder that stands for all clients without a token. It may use everything.
pub const ANYBODY: u64 = 0;

const FACTOR: u64 = 7;

/// The factor from which an operator is warned: four fifths, as for a quota.
const WARNING_FACTOR: u64 = 4;

/// Whether a holder that has `held` may take more.
#[must_use]
pub fn may_take(holder: u64, held: u64, free: u64) -> bool {
    free > 0 && (holder == ANYBODY || held < free.saturating_mul(FACTOR))
}

/// Whether a holder has most of its share.
#[must_use]
pub fn is_greedy(held: u64, free: u64) -> bool {
    held > 0 && held >= free.saturating_mul(WARNING_FACTOR)
}

/// The reason in a refusal. `what` is the resource, in the plural.
#[must_use]
pub fn refusal(held: u64, what: &str, setting: &str) -> String {
    format!(
        "your token has {held} {what}, which is its whole share ({setting}): end those that it no \
         longer needs"
    )
}

/// How much of one resource each holder has. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shares {
    held: OrdMap<u64, u64>,
    total: u64,
}

impl Shares {
    /// Charges an amount to a holder.
    pub fn add(&mut self, holder: u64, amount: u64) {
        if amount > 0 {
            *self.held.entry(holder).or_default() += amount;
            self.total += amount;
        }
    }

    /// Takes up to `amount` from a holder, and returns how much that was.
    pub fn remove(&mut self, holder: u64, amount: u64) -> u64 {
        let Some(held) = self.held.get_mut(&holder) else { return 0 };
        let amount = amount.min(*held);
        *held -= amount;
        if *held == 0 {
            self.held.remove(&holder);
        }
        self.total -= amount;
        amount
    }

    /// How much one holder has.
    #[must_use]
    pub fn of(&self, holder: u64) -> u64 {
        self.held.get(&holder).copied().unwrap_or(0)
    }

    /// How much all holders have.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Each holder, with its amount.
    pub fn holders(&self) -> impl Iterator<Item = (u64, u64)> {
        self.held.iter().map(|(holder, held)| (*holder, *held))
    }

    /// The holder that has the most, with its amount.
    #[must_use]
    pub fn largest(&self) -> Option<(u64, u64)> {
        self.holders().max_by_key(|(_, held)| *held)
    }

    /// Whether a holder may take more of a resource with this limit.
    #[must_use]
    pub fn allows(&self, holder: u64, limit: u64) -> bool {
        may_take(holder, self.of(holder), limit.saturating_sub(self.total))
    }

    /// The total at which a holder has its whole share, if the others take no more.
    #[must_use]
    pub fn limit_for(&self, holder: u64, limit: u64) -> u64 {
        let open = limit.saturating_sub(self.total - self.of(holder));
        if holder == ANYBODY { limit } else { limit - open / (FACTOR + 1) }
    }
}

impl FromIterator<(u64, u64)> for Shares {
    fn from_iter<I: IntoIterator<Item = (u64, u64)>>(holders: I) -> Self {
        let mut shares = Self::default();
        holders.into_iter().for_each(|(holder, amount)| shares.add(holder, amount));
        shares
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(shares: &mut Shares, holder: u64, limit: u64) -> u64 {
        let expected = shares.limit_for(holder, limit);
        while shares.allows(holder, limit) {
            shares.add(holder, 1);
        }
        assert_eq!(shares.total(), expected);
        shares.of(holder)
    }

    #[test]
    fn each_token_gets_seven_eighths_of_what_the_others_leave() {
        let mut shares = Shares::default();
        let held = [1, 2, 3, ANYBODY, 4].map(|holder| take_all(&mut shares, holder, 1_000));
        assert_eq!(held, [875, 110, 14, 1, 0]);
        assert_eq!(shares.remove(1, 900), 875);
        shares.add(1, 0);
        assert_eq!((shares.largest(), shares.holders().count()), (Some((2, 110)), 3));
        assert_eq!(take_all(&mut shares, 4, 1_000), 766);
    }
}
