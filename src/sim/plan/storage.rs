//! The settings for the quota, the history's retention and the values in files.

use serde::{Deserialize, Serialize};

use super::Plan;
use crate::chance::Chance;

/// The percentage of seeds with these settings.
const SHARE_PERCENT: u64 = 30;
/// The seeds that never get these settings. The ledger records that they find planted bugs, and
/// with these settings they would miss those bugs.
const RECORDED: [u64; 15] = [2, 5, 8, 12, 16, 71, 73, 75, 106, 138, 203, 264, 285, 518, 564];
/// A size that no run reaches.
const PLENTY: u64 = 1 << 30;

/// Limits that are small enough for a run to reach. At each start, a node draws its capacity at
/// random, between one and three times the values of the first three fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Storage {
    /// The most data.
    pub quota_bytes: u64,
    /// The most memory for the history.
    pub history_memory_bytes: u64,
    /// The most disk space for the history.
    pub history_disk_bytes: u64,
    /// Whether an operator has chosen the quota.
    pub has_own_quota: bool,
    /// Whether an operator has chosen the history's size.
    pub has_own_history: bool,
    /// How long a change counts as recent.
    pub recent_ms: u64,
    /// The most bytes of replaced values that stay in memory.
    pub spill_bytes: usize,
    /// The percentage of checkpoints that retire all files of values.
    pub retire_percent: u64,
    /// The most memory for the queues of all watches on a node.
    pub queue_bytes: usize,
    /// The percentage of calls that write a large value.
    pub large_percent: u64,
    /// The limit on the replies of all sessions; 0 for a node's default.
    #[serde(default)]
    pub reply_bytes: u64,
    /// The lowest quota that an operator gives to prefixes; 0 if none does.
    #[serde(default)]
    pub prefix_quota_bytes: u64,
}

impl Storage {
    pub(super) fn draw(seed: u64, chance: &mut Chance) -> Self {
        // Use a separate random stream, so that the seed's other choices do not change.
        let mut limits = Chance::stream(seed, "limits in the log", 0, 0);
        Self {
            reply_bytes: limits.pick(&[0, 0, 0, 0, 2_000, 6_000]),
            prefix_quota_bytes: limits.pick(&[0, 0, 0, 0, 1_500, 4_000]),
            quota_bytes: chance.pick(&[6_000, 12_000, 30_000, PLENTY]),
            history_memory_bytes: chance.pick(&[3_000, 10_000, PLENTY, PLENTY]),
            history_disk_bytes: chance.pick(&[10_000, 50_000, PLENTY]),
            has_own_quota: chance.percent(25),
            has_own_history: chance.percent(10),
            recent_ms: chance.pick(&[0, 1_000, 1_000, 2_500, 900_000]),
            spill_bytes: chance.pick(&[0, 2_000, 10_000]),
            retire_percent: chance.pick(&[0, 10, 50]),
            queue_bytes: chance.pick(&[0, 30_000, 64 << 20]),
            large_percent: chance.pick(&[5, 20, 40]),
        }
    }
}

impl Plan {
    /// Gives some plans small limits, and at least one watcher that is affected by them.
    pub(super) fn draw_storage(&mut self, chance: &mut Chance) {
        if !chance.percent(SHARE_PERCENT)
            || RECORDED.contains(&self.seed)
            || self.slowness.is_some()
            || self.freeze.is_some()
        {
            return;
        }
        self.storage = Some(Storage::draw(self.seed, chance));
        self.upkeep.history_bytes = chance.pick(&[2_000, 2_000, 8_000, 20_000, 200_000]);
        self.workload.watchers = self.workload.watchers.max(1);
        // A leader waits eight clock intervals between two proposals of a retention.
        self.knobs.clock_interval_ms = 200;
    }
}
