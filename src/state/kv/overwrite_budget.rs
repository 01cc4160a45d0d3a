//! Counts the bytes that each token's small overwrites have added since the store last took new data.
//!
//! On a full store these bytes come from the reserve. Every replica counts them, so a new leader knows
//! how much is left. One replica's stored state may lack the counts, so they must stay unhashed, and no
//! entry's outcome may depend on them.

use quorate_protocol::types::TokenId;

use super::space_accounting::may_use_reserve;
use crate::fair_shares::{Shareholder, Shares};

/// A lower total is not stored, so that an ordinary store keeps its short header.
const LEAST_STORED_BYTES: u64 = 4 << 10;

/// The size of the keys and leases, and their number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) bytes: u64,
    pub(super) items: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Overwrites(pub(super) Shares);

impl Overwrites {
    /// Counts what one command has done.
    pub(super) fn note(
        &mut self,
        token: Option<TokenId>,
        appends: bool,
        before: Extent,
        after: Extent,
    ) {
        let Some(added) = after.bytes.checked_sub(before.bytes) else {
            return self.free(token.into(), before.bytes - after.bytes);
        };
        if may_use_reserve(added, !appends && after.items <= before.items) {
            self.0.add(token.into(), added);
        } else {
            self.0 = Shares::default();
        }
    }

    /// Credits the token that has freed the bytes first, and then the largest holders.
    fn free(&mut self, holder: Shareholder, bytes: u64) {
        let mut rest = bytes - self.0.remove(holder, bytes);
        while rest > 0
            && let Some((largest, _)) = self.0.largest()
        {
            rest -= self.0.remove(largest, rest);
        }
    }

    pub(super) fn stored(&self) -> Vec<(u64, u64)> {
        let holders = self.0.holders().filter(|_| self.0.total() >= LEAST_STORED_BYTES);
        holders.map(|(holder, bytes)| (TokenId::or_zero(holder.token()), bytes)).collect()
    }

    pub(super) fn of_stored(stored: Vec<(u64, u64)>) -> Self {
        Self(stored.into_iter().map(|(token, bytes)| (TokenId::new(token).into(), bytes)).collect())
    }
}
