//! How long a client pauses after a refusal or a failed connection. [`Config`] has the limits.

use std::time::Duration;

use super::Config;

/// Exponential backoff with jitter.
#[derive(Debug)]
pub(super) struct Backoff {
    /// The number of pauses since the last success.
    pauses: u32,
    /// The state of the jitter's random generator (splitmix64).
    chance: u64,
}

impl Backoff {
    pub(super) fn new(seed: u64) -> Self {
        Self { pauses: 0, chance: seed }
    }

    pub(super) fn reset(&mut self) {
        self.pauses = 0;
    }

    /// The next backoff: a random time between half and all of a limit that doubles with each call.
    pub(super) fn pause(&mut self, config: &Config) -> Duration {
        let full = config.backoff_min * (1 << self.pauses.min(16));
        let full = full.min(config.backoff_max);
        self.pauses = self.pauses.saturating_add(1);
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.chance;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let share = u32::try_from((mixed ^ (mixed >> 31)) % 512).unwrap_or(0);
        full * (512 + share) / 1024
    }
}
