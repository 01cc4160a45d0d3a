//! A period in which state machines apply nothing, while the rest of their nodes works.

use serde::{Deserialize, Serialize};

use super::Plan;
use crate::chance::Chance;

/// Which state machines stop, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Freeze {
    /// The nodes, by their roles when the period begins.
    pub of: Frozen,
    /// When the period begins.
    pub from_ms: u64,
    /// When it ends. If all nodes are frozen, the followers go on two seconds earlier.
    pub until_ms: u64,
    /// The nodes' limit on the entries that wait for the state machine, for the whole run.
    pub unapplied_bytes: usize,
}

/// The nodes whose state machines stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Frozen {
    /// The leader.
    Leader,
    /// One follower.
    Follower,
    /// All nodes but one follower.
    AllButOne,
    /// All nodes, as by a large delete.
    All,
}

impl Plan {
    /// State machines stop under a working leader. In half of the plans, they are still frozen when
    /// the seed's own faults begin.
    pub(super) fn frozen_states(&mut self, chance: &mut Chance) {
        use Frozen::{All, AllButOne, Follower, Leader};
        let faults_from_ms = 16_000;
        self.freeze = Some(Freeze {
            of: chance.pick(&[Leader, Leader, Follower, AllButOne, All, All]),
            from_ms: 4_000,
            until_ms: chance.pick(&[faults_from_ms - 1_000, faults_from_ms + self.run_ms / 2]),
            unapplied_bytes: chance.pick(&[500, 2_000, 16 << 20]),
        });
        self.faults.iter_mut().for_each(|timed| timed.at_ms += faults_from_ms);
        self.run_ms += faults_from_ms;
        self.nothing_else_is_slow();
        self.knobs.apply_bytes = chance.pick(&[1, 200, 256 << 10]);
        if chance.percent(20) {
            self.workload.clients = 0;
            self.workload.watchers = 0;
            self.made_anew = false;
        }
    }
}
