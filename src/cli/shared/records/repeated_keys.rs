//! Notices a key that is in the input twice, so that its first value would be lost unseen.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use quorate_tools::text::escape;

/// The most keys to remember, which takes about 40 MiB. Later keys are compared with those only.
const MOST_KEYS: usize = 3_000_000;

/// The hashes of the keys so far.
#[derive(Default)]
pub(super) struct RepeatedKeys {
    hasher: RandomState,
    seen: HashSet<u64>,
    has_warned: bool,
}

impl RepeatedKeys {
    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.seen.contains(&self.hasher.hash_one(key))
    }

    /// A warning, if this is the first key that repeats an earlier one.
    pub(super) fn check(&mut self, key: &[u8]) -> Option<String> {
        let hash = self.hasher.hash_one(key);
        let is_repeated = match self.seen.len() < MOST_KEYS {
            true => !self.seen.insert(hash),
            false => self.seen.contains(&hash),
        };
        (is_repeated && !std::mem::replace(&mut self.has_warned, true)).then(|| {
            format!(
                "the key \"{}\" is repeated, and its last value counts. Further repeated keys are \
                 not reported",
                escape(key)
            )
        })
    }
}
