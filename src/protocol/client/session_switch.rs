//! Lets the driver move to a new session without failing a call, as a new token requires.

use super::Session;
use crate::types::Moment;

impl Session {
    /// Holds unsent calls back, or lets them go on. Retried writes and lease renewals are still sent.
    pub fn hold_back(&mut self, holds: bool) {
        self.pending.holds_back = holds;
    }

    /// Whether a write can only be resolved while this session lasts.
    #[must_use]
    pub fn has_unresolved(&self) -> bool {
        self.session != Some(0) && self.pending.has_unresolved()
    }

    /// Reconnects with a new session, unless that would make the outcome of a call unknown. Returns
    /// whether it did. Late replies stay available to [`Session::resolve`].
    pub fn replace(&mut self, now: Moment) -> bool {
        self.advance(now);
        if !self.is_open() || self.pending.has_effects_in_flight() {
            return false;
        }
        self.part(None, true);
        true
    }
}
