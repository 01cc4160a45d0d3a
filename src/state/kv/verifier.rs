//! Checks a state against its hashes before it leaves memory. Items cache their hashes, so the state
//! hash alone does not show a flipped bit, but whoever loads the records would refuse all of them.
//!
//! Check a copy after its records are encoded, and before the last of them is sent or made current.
//! A bit that has flipped before or during the encoding is then found.

use std::ops::Bound;

use super::access::Access;
use super::digest;
use super::quotas::Quotas;
use super::state::StateMachine;
use super::value::encoding::Form;

/// Something in memory does not match its hash. This says what, but names no key: everybody may read
/// alarms.
pub type Mismatch = &'static str;

impl StateMachine {
    /// The damage that a write, or a user of the history, has found. The state may differ from what its
    /// log gives from then on, even if it matches its hashes again.
    #[must_use]
    pub fn damage(&self) -> Option<Mismatch> {
        self.data.damage.get().copied().or_else(|| self.history().damage())
    }

    /// Checks all that a snapshot or a backup takes from memory, in linear time.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify(&self) -> Result<(), Mismatch> {
        self.verify_as(Form::Whole)
    }

    /// Like [`verify`](Self::verify), but does not read the values that are in files already.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify_for_checkpoint(&self) -> Result<(), Mismatch> {
        self.verify_as(self.checkpoint_form())
    }

    fn verify_as(&self, form: Form) -> Result<(), Mismatch> {
        let mut items = self.data.from(Bound::Unbounded);
        items.try_for_each(|(key, item)| item.verify(key, Some(form)))?;
        let (first, end) = self.history().chunk_numbers();
        let mut chunks = (first..end).filter_map(|number| self.history().chunk(number));
        chunks.try_for_each(|chunk| chunk.verify(Some(form)))?;
        self.verify_totals()
    }

    /// Checks everything but the keys' bytes and the history's changes: that the keys' cached hashes
    /// add up, the history's totals, and the sessions, leases, members, tokens and quotas.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify_totals(&self) -> Result<(), Mismatch> {
        self.damage().map_or(Ok(()), Err)?;
        let hashes = self.data.from(Bound::Unbounded).map(|(_, item)| item.hash);
        if hashes.fold(0, u64::wrapping_add) != self.data.tally().hash {
            return Err("the hashes of the keys in memory do not add up");
        }
        self.history().verify_totals()?;
        self.check_of_sessions_and_leases()()?;
        let quotas = self.data.quotas();
        let is_intact = self.hash()
            == self.mixed(self.tally(), digest::membership(self.membership()))
            && Access::clone(&self.access).with_digest().digest() == self.access.digest()
            && Quotas::of_records(quotas.records()).digest() == quotas.digest();
        is_intact
            .then_some(())
            .ok_or("a member, a token or a quota in memory does not match its hash")
    }

    /// Whether the value of a key could not be read from its file. That can happen to a copy of the
    /// state, whose values leave memory when they are replaced.
    #[must_use]
    pub fn has_lost_value(&self) -> bool {
        self.data.from(Bound::Unbounded).any(|(_, item)| item.value.is_lost())
    }
}
