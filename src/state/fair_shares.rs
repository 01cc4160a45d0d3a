//! How much of a resource one token or user may hold.
//!
//! One rule serves all resources: a holder gets more only while it holds less than seven times what
//! is free (the dynamic thresholds of Choudhury and Hahne, 1998). So a lone client can use seven
//! eighths, a second one seven eighths of the rest, and nothing needs to be configured.

use imbl::OrdMap;
use quorate_protocol::types::TokenId;

/// Whose share a resource is charged to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Shareholder {
    /// All clients without a token. They may use everything.
    #[default]
    Anybody,
    /// A token or a user.
    Token(TokenId),
    /// The hash of an address whose clients have not shown a token yet.
    Address(u64),
}

impl Shareholder {
    /// The token or user, if this is one.
    #[must_use]
    pub fn token(self) -> Option<TokenId> {
        match self {
            Self::Token(token) => Some(token),
            Self::Anybody | Self::Address(_) => None,
        }
    }
}

impl From<Option<TokenId>> for Shareholder {
    fn from(token: Option<TokenId>) -> Self {
        token.map_or(Self::Anybody, Self::Token)
    }
}

const FACTOR: u64 = 7;

/// The factor from which an operator is warned: four fifths, as for a quota.
const WARNING_FACTOR: u64 = 4;

/// Whether a holder that has `held` may take more.
#[must_use]
pub fn may_take(holder: Shareholder, held: u64, free: u64) -> bool {
    free > 0 && (holder == Shareholder::Anybody || held < free.saturating_mul(FACTOR))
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
    held: OrdMap<Shareholder, u64>,
    total: u64,
}

impl Shares {
    /// Charges an amount to a holder.
    pub fn add(&mut self, holder: Shareholder, amount: u64) {
        if amount > 0 {
            *self.held.entry(holder).or_default() += amount;
            self.total += amount;
        }
    }

    /// Takes up to `amount` from a holder, and returns how much that was.
    pub fn remove(&mut self, holder: Shareholder, amount: u64) -> u64 {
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
    pub fn of(&self, holder: Shareholder) -> u64 {
        self.held.get(&holder).copied().unwrap_or(0)
    }

    /// How much all holders have.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Each holder, with its amount.
    pub fn holders(&self) -> impl Iterator<Item = (Shareholder, u64)> {
        self.held.iter().map(|(holder, held)| (*holder, *held))
    }

    /// The holder that has the most, with its amount.
    #[must_use]
    pub fn largest(&self) -> Option<(Shareholder, u64)> {
        self.holders().max_by_key(|(_, held)| *held)
    }

    /// Whether a holder may take more of a resource with this limit.
    #[must_use]
    pub fn allows(&self, holder: Shareholder, limit: u64) -> bool {
        may_take(holder, self.of(holder), limit.saturating_sub(self.total))
    }

    /// The total at which a holder has its whole share, if the others take no more.
    #[must_use]
    pub fn limit_for(&self, holder: Shareholder, limit: u64) -> u64 {
        let open = limit.saturating_sub(self.total - self.of(holder));
        if holder == Shareholder::Anybody { limit } else { limit - open / (FACTOR + 1) }
    }
}

impl FromIterator<(Shareholder, u64)> for Shares {
    fn from_iter<I: IntoIterator<Item = (Shareholder, u64)>>(holders: I) -> Self {
        let mut shares = Self::default();
        holders.into_iter().for_each(|(holder, amount)| shares.add(holder, amount));
        shares
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(shares: &mut Shares, holder: Shareholder, limit: u64) -> u64 {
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
        let [a, b, c, d] = [1, 2, 3, 4].map(|number| Shareholder::from(TokenId::new(number)));
        let held =
            [a, b, c, Shareholder::Anybody, d].map(|holder| take_all(&mut shares, holder, 1_000));
        assert_eq!(held, [875, 110, 14, 1, 0]);
        assert_eq!(shares.remove(a, 900), 875);
        shares.add(a, 0);
        assert_eq!((shares.largest(), shares.holders().count()), (Some((b, 110)), 3));
        assert_eq!(take_all(&mut shares, d, 1_000), 766);
    }
}
