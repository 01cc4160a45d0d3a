//! Injects random faults into the playground. Each is repaired before the next begins.

use std::time::Duration;

use quorate_raft::Random;

use super::commands::{Action, DiskFault, NodeAction, Target};

/// How often a fault is injected.
#[derive(Clone, Copy, Debug)]
pub enum Chaos {
    /// Every ten seconds.
    Calm,
    /// Every three seconds.
    Spicy,
}

impl Chaos {
    /// How long a fault lasts, and how long the cluster then runs undisturbed.
    fn pause(self) -> Duration {
        Duration::from_millis(match self {
            Chaos::Calm => 5_000,
            Chaos::Spicy => 1_500,
        })
    }

    /// The actions that inject the next fault, repair it and print the outage. A fault affects only
    /// one node.
    pub(super) fn next(self, nodes: &[u64], random: &mut Random) -> Vec<Action> {
        let place = usize::try_from(random.below(nodes.len().max(1) as u64)).unwrap_or(0);
        let node = Target::Node(nodes.get(place).copied().unwrap_or(1));
        let pause = self.pause();
        let action = match random.below(8) {
            0 | 1 => Action::To(Target::Leader, NodeAction::Kill),
            2 => Action::To(node, NodeAction::Kill),
            3 => Action::To(node, NodeAction::Pause(pause)),
            4 => Action::To(Target::Leader, NodeAction::Isolate),
            5 => Action::To(node, NodeAction::Disk(DiskFault::Slow)),
            6 => Action::To(node, NodeAction::Disk(DiskFault::Fails)),
            _ => Action::To(node, NodeAction::Slow(Duration::from_millis(50 + random.below(200)))),
        };
        vec![
            action,
            Action::Wait(pause),
            Action::Heal,
            Action::StartAll,
            Action::Wait(pause),
            Action::Cost,
        ]
    }
}
