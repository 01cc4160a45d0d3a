//! What a scrape needs to know of the past: when the log grew, and the state's recent hashes.
//!
//! The log's growth is used to express a follower's lag in seconds. Busy nodes are never scraped at
//! the same index, so each node keeps, for several strides, its hash at the latest index that is a
//! multiple of the stride. At any write rate, one of those indexes stays the same for several
//! scrapes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::corruption_check::WIDEST_STRIDE;
use quorate_protocol::types::{Index, Moment};
use quorate_raft::Status;

const RESOLUTION: Duration = Duration::from_millis(500);
/// The most marks that are kept. At this number, every second one is dropped.
const KEPT: usize = 1_024;

/// The log's last index at past moments, as far back as some follower lacks entries.
#[derive(Clone, Debug, Default)]
pub(super) struct LogGrowth(Vec<(Index, Moment)>);

impl LogGrowth {
    pub(super) fn record(&mut self, now: Moment, raft: &Status) {
        let slowest = raft.followers.iter().map(|follower| follower.match_index).min();
        let Some(slowest) = slowest else { return self.0.clear() };
        if self.0.len() == KEPT {
            self.0 = self.0.iter().copied().step_by(2).collect();
        }
        let last = self.0.last();
        if last.is_none_or(|(index, at)| *index < raft.last_index && now.since(*at) >= RESOLUTION) {
            self.0.push((raft.last_index, now));
        }
        self.0.drain(..self.first_after(slowest));
    }

    /// A lower bound for how long this leader has had an entry after the index `stored`.
    pub(super) fn lag(&self, now: Moment, stored: Index) -> Duration {
        self.0.get(self.first_after(stored)).map_or(Duration::ZERO, |(_, at)| now.since(*at))
    }

    fn first_after(&self, stored: Index) -> usize {
        self.0.partition_point(|(index, _)| *index <= stored)
    }
}

const STRIDES: [u64; 6] = [1, WIDEST_STRIDE, 1 << 14, 1 << 18, 1 << 22, 1 << 26];

/// The bits of a hash that are reported. Prometheus stores floats, which hold 52 bits exactly.
const EXACT_BITS: u64 = (1 << 52) - 1;

/// The latest index and hash for each stride.
#[derive(Clone, Debug, Default)]
pub(super) struct Hashes(pub(super) BTreeMap<u64, (Index, u64)>);

impl Hashes {
    /// Mixes the index into the hash. If nodes report more hashes than indexes, their states differ.
    pub(super) fn record(&mut self, index: Index, hash: u64) {
        for stride in STRIDES.into_iter().filter(|stride| index.0.is_multiple_of(*stride)) {
            self.0.insert(stride, (index, (hash ^ index.0) & EXACT_BITS));
        }
    }
}
