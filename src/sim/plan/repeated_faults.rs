//! Bad days: the faults that a node's safeguards are for come repeatedly, amid all other faults.

use super::faults::target;
use super::{Fault, Plan, Theme};
use crate::chance::Chance;

impl Plan {
    /// Whether the plan has any of these faults.
    #[must_use]
    pub fn has_bad_day(&self) -> bool {
        self.faults.iter().any(|timed| is_of_bad_day(&timed.fault))
    }

    pub(super) fn without_bad_day(mut self) -> Self {
        self.faults.retain(|timed| !is_of_bad_day(&timed.fault));
        self
    }

    /// Whether the run measures time, or is an upgrade.
    pub(super) fn is_timed(&self) -> bool {
        self.swarm.freezes_leader
            || !matches!(Theme::of_seed(self.seed), None | Some(Theme::Tokens | Theme::Leaders))
    }

    /// Makes requests wait at their connections.
    pub(super) fn draw_connections(&mut self, chance: &mut Chance) {
        if !self.is_timed() {
            self.workload.strict_connections = chance.percent(80);
            self.workload.large_percent = chance.pick(&[0, 0, 5, 30]);
        }
    }

    pub(super) fn draw_bad_day(&mut self, chance: &mut Chance) {
        self.swarm.repacks = chance.percent(40);
        if self.is_timed() || !chance.percent(35) {
            return;
        }
        let mut at_ms = chance.between(300, 1_500);
        while at_ms < self.run_ms {
            let node = target(chance, self.nodes);
            let longest_ms = chance.pick(&[50, 1_000, 5_000]);
            let ms = chance.below(longest_ms);
            let faults = match chance.below(10) {
                0..3 => vec![Fault::FlipBit { node, ms }],
                3 => vec![Fault::FlipBit { node, ms }, Fault::Checkpoint { node }],
                4 => {
                    vec![Fault::DamageCheckpoint { node, ms }, Fault::FlipBit { node, ms: ms / 2 }]
                }
                5 | 6 => vec![Fault::DamageCheckpoint { node, ms }],
                7 | 8 => vec![Fault::GoWrong { node, ms }],
                _ => vec![Fault::Freeze { node, ms }],
            };
            faults.into_iter().for_each(|fault| self.add_fault(at_ms, fault));
            at_ms += chance.between(100, 2_000);
        }
        self.faults.sort_by_key(|timed| timed.at_ms);
    }
}

fn is_of_bad_day(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::FlipBit { .. }
            | Fault::DamageCheckpoint { .. }
            | Fault::GoWrong { .. }
            | Fault::Freeze { .. }
    )
}
