//! One node executes one entry wrongly.

use serde::{Deserialize, Serialize};

use super::{Fault, Plan, Target};
use crate::chance::Chance;

/// Which node goes wrong, and when it may heal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrongState {
    /// Whether it is the leader, or else a follower.
    pub of_leader: bool,
    /// The entry is the first one of the next term after this time.
    pub from_ms: u64,
    /// When the node has set its state aside.
    pub set_aside_ms: u64,
}

impl Plan {
    /// A node goes wrong while all is well. In most plans, it is still in quarantine when the seed's
    /// own faults begin.
    pub(super) fn wrong_state(&mut self, chance: &mut Chance) {
        let from_ms = 3_000;
        let faults_from_ms = 15_000;
        let set_aside_ms =
            if chance.percent(20) { 0 } else { faults_from_ms + chance.below(self.run_ms) };
        self.wrong = Some(WrongState { of_leader: chance.percent(50), from_ms, set_aside_ms });
        self.faults.iter_mut().for_each(|timed| timed.at_ms += faults_from_ms);
        self.add_fault(from_ms, Fault::Transfer { to: Target::Follower(1) });
        self.faults.sort_by_key(|timed| timed.at_ms);
        self.run_ms += faults_from_ms;
        self.nothing_else_is_slow();
        self.made_anew = false;
        // A snapshot would spread the wrong state before it is found. Bad days try that.
        self.upkeep.trailing_entries = 50;
        self.upkeep.catch_up_bytes = 1 << 30;
    }
}
