//! T2: a client gives a call up at its deadline, neither before nor after.

use quorate_core::client::Outcome;
use quorate_core::types::Moment;

use super::World;

impl World {
    pub(super) fn check_deadline(&mut self, call: u64, deadline: Moment, outcome: &Outcome) {
        let reason = match outcome {
            Outcome::Done(_) => "",
            Outcome::NotExecuted(failure) => &failure.message,
            Outcome::Unknown { reason, .. } | Outcome::Unreachable { reason } => reason,
        };
        let is_expired = reason.starts_with("the deadline has passed")
            || reason.starts_with("no leader was reached before the deadline");
        if self.now > deadline.0 || is_expired && self.now < deadline.0 {
            let what = format!("call {call} has until {} µs, and ends: {outcome:?}", deadline.0);
            self.observer.violated("T2", what);
        }
    }
}
