//! Checks a state against its hashes before it leaves memory. Items cache their hashes, so the state
//! hash alone does not show a flipped bit, but the node that loads the records would refuse all of them.
//!
//! Check a copy after its records are encoded, and before the last of them is sent or made current.
//! A bit that has flipped before or during the encoding is then found.

use std::ops::Bound;

use super::access::Access;
use super::data::Data;
use super::history::History;
use super::quotas::Quotas;
use super::sessions::Sessions;
use super::totals::Totals;
use super::value::encoding::Form;

/// Something in memory does not match its hash. This says what, but names no key: everybody may read
/// alarms.
pub type Mismatch = &'static str;

/// Compares the parts of a state with their hashes.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
pub(super) struct Verifier<'a> {
    totals: Totals<'a>,
    data: &'a Data,
    history: &'a History,
    sessions: &'a Sessions,
    access: &'a Access,
}

impl<'a> Verifier<'a> {
    pub(super) fn new(
        totals: Totals<'a>,
        data: &'a Data,
        history: &'a History,
        sessions: &'a Sessions,
        access: &'a Access,
    ) -> Self {
        Self { totals, data, history, sessions, access }
    }

    pub(super) fn damage(&self) -> Option<Mismatch> {
        self.data.damage().or_else(|| self.history.damage())
    }

    pub(super) fn verify(&self) -> Result<(), Mismatch> {
        self.verify_as(Form::Whole)
    }

    pub(super) fn verify_for_checkpoint(&self) -> Result<(), Mismatch> {
        self.verify_as(self.history.checkpoint_form())
    }

    fn verify_as(&self, form: Form) -> Result<(), Mismatch> {
        let mut items = self.data.from(Bound::Unbounded);
        items.try_for_each(|(key, item)| item.verify(key, Some(form)))?;
        let (first, end) = self.history.chunk_numbers();
        let mut chunks = (first..end).filter_map(|number| self.history.chunk(number));
        chunks.try_for_each(|chunk| chunk.verify(Some(form)))?;
        self.verify_totals()
    }

    pub(super) fn verify_totals(&self) -> Result<(), Mismatch> {
        if let Some(damage) = self.damage() {
            return Err(damage);
        }
        let hashes = self.data.from(Bound::Unbounded).map(|(_, item)| item.hash);
        if hashes.fold(0, u64::wrapping_add) != self.data.tally().hash {
            return Err("the hashes of the keys in memory do not add up");
        }
        self.history.verify_totals()?;
        self.check_of_sessions_and_leases()()?;
        let quotas = self.data.quotas();
        let is_intact = self.totals.has_intact_members()
            && Access::clone(self.access).with_digest().digest() == self.access.digest()
            && Quotas::of_records(quotas.records()).digest() == quotas.digest();
        is_intact
            .then_some(())
            .ok_or("a member, a token or a quota in memory does not match its hash")
    }

    pub(super) fn check_of_sessions_and_leases(
        &self,
    ) -> impl FnOnce() -> Result<(), Mismatch> + use<> {
        let sessions = self.sessions.clone();
        let leases = self.data.leases().clone();
        move || {
            let recounted = [sessions.recount().hash, leases.recount().hash];
            if recounted != [sessions.tally().hash, leases.tally().hash] {
                return Err("a session or a lease in memory does not match its hash");
            }
            Ok(())
        }
    }
}
