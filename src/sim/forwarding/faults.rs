//! The kinds of faults that a run has.

use crate::chance::Chance;

/// The faults of a run. The fewer there are, the more is claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Faults {
    None,
    /// The leader crashes or freezes once.
    Failover,
    /// A member is added, and later the leader is removed.
    Members,
    /// Disks are slow, and leaders report entries that are then replaced.
    Overwrites,
    All,
}

impl Faults {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        let few = chance.pick(&[Self::None, Self::Failover, Self::Members, Self::Overwrites]);
        chance.pick(&[few, Self::All])
    }

    /// How many nodes wait to be added.
    pub(super) fn spares(self, chance: &mut Chance) -> u64 {
        match self {
            Self::Members => 1,
            Self::All => chance.pick(&[0, 0, 1, 2]),
            Self::None | Self::Failover | Self::Overwrites => 0,
        }
    }

    /// Whether only the node that a fault strikes may be slow, or fail a call.
    pub(super) fn are_mild(self) -> bool {
        matches!(self, Self::None | Self::Failover | Self::Members)
    }
}
