//! Breaks the playground by itself: one thing at a time, mended before the next.

use std::time::Duration;

use quorate_core::raft::Random;

use super::words::{Deed, Harm, Trouble, Who};
use crate::cli::args::Chaos;

impl Chaos {
    /// For how long something stays broken, and then whole.
    fn pause(self) -> Duration {
        Duration::from_millis(match self {
            Chaos::Calm => 5_000,
            Chaos::Spicy => 1_500,
        })
    }

    /// The next thing, with what mends it and what it cost. No majority is ever taken away.
    pub(super) fn next(self, nodes: &[u64], random: &mut Random) -> Vec<Deed> {
        let place = usize::try_from(random.below(nodes.len().max(1) as u64)).unwrap_or(0);
        let node = Who::Node(nodes.get(place).copied().unwrap_or(1));
        let pause = self.pause();
        let harm = match random.below(8) {
            0 | 1 => Deed::To(Who::Leader, Harm::Kill),
            2 => Deed::To(node, Harm::Kill),
            3 => Deed::To(node, Harm::Pause(pause)),
            4 => Deed::To(Who::Leader, Harm::Isolate),
            5 => Deed::To(node, Harm::Disk(Trouble::Slow)),
            6 => Deed::To(node, Harm::Disk(Trouble::Fails)),
            _ => Deed::To(node, Harm::Slow(Duration::from_millis(50 + random.below(200)))),
        };
        vec![harm, Deed::Wait(pause), Deed::Heal, Deed::StartAll, Deed::Wait(pause), Deed::Cost]
    }
}
