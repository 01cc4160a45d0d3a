//! How far back a history reaches, and which limit has cut it. No result of a write depends on this.

use super::History;
use super::retention::{Limit, Weight};
use crate::kv::command::Retention;

/// How far back a history reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// See [`History::oldest`].
    pub oldest: u64,
    /// See [`History::compacted`]; 0 for none.
    pub compacted: u64,
    /// The age of the oldest change, by the cluster clock. The real age may be greater.
    pub seconds: u64,
    /// The time of the oldest change, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
    /// See [`History::bytes`].
    pub bytes: u64,
    /// See [`History::memory_bytes`].
    pub memory_bytes: u64,
    /// The part of that memory that a recent large delete takes from the unused quota.
    pub removal_memory_bytes: u64,
    /// Whether a limit has evicted a change that no client has compacted.
    pub is_cut: bool,
    /// The newest such eviction, if its time is known.
    pub cut: Option<Cut>,
    /// See [`History::shared_bound`].
    pub bound: Option<u64>,
    /// See [`History::retention`].
    pub retention: Option<Retention>,
    /// See [`Command::KeepHistory`](crate::kv::Command::KeepHistory).
    pub stores_prefixes: bool,
}

/// Where the limits have ended a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// When the newest evicted change was made, in milliseconds since 1970.
    pub unix_ms: u64,
    /// The limit that is nearest. It is the cause, unless that change was old.
    pub limit: Limit,
}

impl Reach {
    /// How many milliseconds the history reaches back at least, if it is now `unix_ms`.
    #[must_use]
    pub fn age_ms(&self, unix_ms: u64) -> u64 {
        self.oldest_ms.map_or(0, |oldest| unix_ms.saturating_sub(oldest)).max(self.seconds * 1_000)
    }
}

impl History {
    /// How far back the history reaches, in logarithmic time.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let first = self.from(self.oldest()).next();
        let oldest_ms = first.and_then(|it| self.stamp(it.revision)).map(|stamp| stamp.unix_ms);
        let is_cut = self.oldest() > self.compacted.unwrap_or(0).max(self.begun_after + 1);
        Reach {
            oldest: self.oldest(),
            compacted: self.compacted.unwrap_or(0),
            seconds: first.map_or(0, |change| self.second.saturating_sub(change.second).into()),
            oldest_ms,
            bytes: self.bytes(),
            memory_bytes: self.memory_bytes(),
            removal_memory_bytes: self.exempt_now().memory,
            is_cut,
            cut: is_cut.then(|| self.cut(first.map(|it| it.second), oldest_ms)).flatten(),
            bound: self.shared_bound(),
            retention: self.retention(),
            stores_prefixes: self.stores_prefixes,
        }
    }

    /// Describes the newest eviction, given the second and the time of the oldest change.
    fn cut(&self, oldest_second: Option<u32>, oldest_ms: Option<u64>) -> Option<Cut> {
        // A small store has no retention, so it forgets a compaction when it restarts.
        let since = self.rule.map_or(u32::MAX, |rule| rule.since);
        let may_be_compacted =
            oldest_second.is_some_and(|second| second <= since) && self.bytes() <= self.bound / 4;
        if self.bound == 0 || may_be_compacted {
            return None;
        }
        let (limit, percent) =
            self.nearest_limit(self.counted(self.weight, self.exempt_now(), None));
        // The estimate may be minutes too early. But only it sees a pause before the oldest change,
        // which matters if the evicted ones went for their age.
        let estimate = self.rough_time_ms(self.complete_after);
        let unix_ms = if percent >= 90 { oldest_ms.or(estimate) } else { estimate.or(oldest_ms) };
        Some(Cut { unix_ms: unix_ms?, limit })
    }

    /// The limit of which `counted` takes most, and how many percent that is.
    pub(super) fn nearest_limit(&self, counted: Weight) -> (Limit, u64) {
        let most = self.limits();
        let percent = |used: u64, most: u64| used.saturating_mul(100) / most.max(1);
        let (size, memory) =
            (percent(counted.bytes, most.bytes), percent(counted.memory, most.memory));
        if (memory, most.bytes) > (size, most.memory) {
            (Limit::Memory, memory)
        } else {
            (Limit::Size, size)
        }
    }
}
