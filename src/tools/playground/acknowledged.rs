//! Records the acknowledged tokens of every key, and compares reads with them.

use std::collections::{BTreeMap, BTreeSet};

/// What has been acknowledged for one key.
#[derive(Clone, Debug, Default)]
pub(super) struct Expected {
    tokens: Vec<u64>,
    /// The store's revision after the last acknowledged write.
    revision: u64,
}

/// The totals of all checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) acknowledged: usize,
    pub(super) lost: usize,
    pub(super) doubled: usize,
    pub(super) reads: usize,
    pub(super) stale: usize,
}

/// All acknowledged writes, and what the reads have found.
#[derive(Default)]
pub(super) struct Acknowledged {
    keys: BTreeMap<String, Expected>,
    /// Sets of key and token, so that a token counts once however often its key is read.
    lost: BTreeSet<(String, u64)>,
    doubled: BTreeSet<(String, u64)>,
    counts: Counts,
}

impl Acknowledged {
    pub(super) fn acknowledge(&mut self, key: &str, token: u64, revision: u64) {
        let expected = self.keys.entry(key.to_owned()).or_default();
        expected.tokens.push(token);
        expected.revision = revision;
        self.counts.acknowledged += 1;
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.keys.keys().cloned().collect()
    }

    /// What a read that begins now must return.
    pub(super) fn expected(&self, key: &str) -> Expected {
        self.keys.get(key).cloned().unwrap_or_default()
    }

    /// Compares a value, read at `revision`, with what was expected when the read began.
    pub(super) fn compare(&mut self, key: &str, expected: &Expected, value: &str, revision: u64) {
        self.counts.reads += 1;
        let mut found = BTreeSet::new();
        for token in value.split(',').filter_map(|token| token.trim().parse::<u64>().ok()) {
            if !found.insert(token) {
                self.counts.doubled += usize::from(self.doubled.insert((key.to_owned(), token)));
            }
        }
        // A stale read does not prove a loss. If a token is lost, a later read will show that.
        if revision < expected.revision {
            self.counts.stale += 1;
            return;
        }
        for token in expected.tokens.iter().filter(|token| !found.contains(token)) {
            self.counts.lost += usize::from(self.lost.insert((key.to_owned(), *token)));
        }
    }

    pub(super) fn counts(&self) -> Counts {
        self.counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_token_is_lost_unless_the_read_is_outdated() {
        let mut acknowledged = Acknowledged::default();
        acknowledged.acknowledge("a", 0, 10);
        acknowledged.acknowledge("a", 1, 11);
        let expected = acknowledged.expected("a");
        // Acknowledged after the reads began, so they need not see it.
        acknowledged.acknowledge("a", 2, 12);
        acknowledged.compare("a", &expected, "0,", 10);
        assert_eq!(acknowledged.counts().lost, 0);
        acknowledged.compare("a", &expected, "0,", 11);
        let counts = Counts { acknowledged: 3, lost: 1, doubled: 0, reads: 2, stale: 1 };
        assert_eq!(acknowledged.counts(), counts);
    }
}
