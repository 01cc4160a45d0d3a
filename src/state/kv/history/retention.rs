//! The limits of a history whose large values are in files: size, age and memory.
//!
//! The limits are applied after each entry, by the cluster clock, so all replicas evict the same
//! changes. That clock never runs fast, and stops in an idle cluster. So changes may be kept longer
//! than configured, but never shorter.
//!
//! A large removal would push all other changes out of the history. Its values were part of the
//! data a moment ago, so they are not counted while the removal is recent and the quota has room
//! for them.

use std::iter::Sum;
use std::ops::{AddAssign, SubAssign};

use quorate_protocol::wire::client::EventKind;
use serde::{Deserialize, Serialize};

use super::{CHUNK, History, KeyChange, SHARE};
use crate::kv::command::Retention;

/// The estimated size of some changes, and their memory once large values are in files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Weight {
    pub(super) bytes: u64,
    pub(super) memory: u64,
}

impl AddAssign for Weight {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.memory += other.memory;
    }
}

impl Sum for Weight {
    fn sum<I: Iterator<Item = Self>>(weights: I) -> Self {
        weights.fold(Self::default(), |mut sum, weight| {
            sum += weight;
            sum
        })
    }
}

/// A damaged weight may exceed the total, and must not end the node before it is found.
impl SubAssign for Weight {
    fn sub_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_sub(other.bytes);
        self.memory = self.memory.saturating_sub(other.memory);
    }
}

/// A retention, and the state that is needed to apply it. It is the same on all replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct Rule {
    retention: Retention,
    /// When the first retention was set, in seconds. Earlier changes count as made at that time.
    pub(super) since: u32,
    large_removal: LargeRemoval,
}

/// The latest entry that removed more than a chunk holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct LargeRemoval {
    first_revision: u64,
    last_revision: u64,
    second: u32,
}

/// The removals of one entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Removal {
    revisions: Option<(u64, u64)>,
    count: u64,
    weight: Weight,
}

impl Removal {
    pub(super) fn add(&mut self, change: &KeyChange) {
        let first = self.revisions.map_or(change.revision, |(first, _)| first);
        self.revisions = Some((first, change.revision));
        self.count += 1;
        self.weight += change.weight();
    }
}

/// How far back a history reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// See [`History::oldest`].
    pub oldest: u64,
    /// See [`History::compacted`]; 0 for none.
    pub compacted: u64,
    /// The age of the oldest change, by the cluster clock. The real age may be greater.
    pub seconds: u64,
    /// See [`History::bytes`].
    pub bytes: u64,
    /// See [`History::memory_bytes`].
    pub memory_bytes: u64,
    /// Whether a limit has evicted a change that no client has compacted.
    pub is_cut: bool,
    /// See [`History::shared_bound`].
    pub bound: Option<u64>,
    /// See [`History::retention`].
    pub retention: Option<Retention>,
    /// See [`Command::KeepHistory`](crate::kv::Command::KeepHistory).
    pub stores_prefixes: bool,
}

pub(in crate::kv) fn second_of(clock_ms: u64) -> u32 {
    u32::try_from(clock_ms / 1_000).unwrap_or(u32::MAX)
}

impl History {
    /// The limits of the latest [`Command::Retain`](crate::kv::Command::Retain). Large values move
    /// to files only once there is one.
    #[must_use]
    pub fn retention(&self) -> Option<Retention> {
        self.rule.map(|rule| rule.retention)
    }

    /// How far back the history reaches, in logarithmic time.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let first = self.from(self.oldest()).next();
        Reach {
            oldest: self.oldest(),
            compacted: self.compacted.unwrap_or(0),
            seconds: first.map_or(0, |change| self.second.saturating_sub(change.second).into()),
            bytes: self.bytes(),
            memory_bytes: self.memory_bytes(),
            is_cut: self.oldest() > self.compacted.unwrap_or(0).max(self.begun_after + 1),
            bound: self.shared_bound(),
            retention: self.retention(),
            stores_prefixes: self.stores_prefixes,
        }
    }

    /// The estimated memory of the retained changes, once their large values are in files.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.weight.memory
    }

    /// Sets the retention. A local history ignores it, because local histories differ between replicas.
    pub(in crate::kv) fn retain(&mut self, retention: Retention) {
        if !self.is_shared {
            return;
        }
        if self.rule.is_none() {
            let changes = self.chunks.iter().flat_map(|chunk| &chunk.changes);
            changes.filter_map(KeyChange::before).for_each(|item| self.replaced.add(&item.value));
        }
        let first = Rule { retention, since: self.second, large_removal: LargeRemoval::default() };
        self.rule = Some(Rule { retention, ..self.rule.unwrap_or(first) });
    }

    /// Finishes a log entry, and evicts the chunks that exceed the limits. `size` is the size of
    /// the state.
    pub(in crate::kv) fn settle(&mut self, clock_ms: u64, size: u64) {
        self.second = second_of(clock_ms);
        let removed = std::mem::take(&mut self.removing);
        let Some(mut rule) = self.rule else { return };
        // A removal that fits in the history must not replace a larger removal as the exempt one.
        let is_minor = removed.weight.bytes <= self.exempt(&rule).bytes.min(self.bound / 2);
        if let Some((first_revision, last_revision)) = removed.revisions
            && removed.count > 1
            && removed.weight.bytes > self.bound / SHARE
            && !is_minor
        {
            rule.large_removal =
                LargeRemoval { first_revision, last_revision, second: self.second };
            self.large_weight = removed.weight;
            self.rule = Some(rule);
        }
        let free = rule.retention.quota_bytes.saturating_sub(size);
        // Evicting a removal takes time, so a large removal is evicted in parts.
        let mut allowed = removed.count + CHUNK as u64;
        while allowed > 0 && self.exceeds(&rule, free) {
            allowed = allowed.saturating_sub(self.evict_oldest());
        }
    }

    /// Whether the oldest chunk must go. The quota has `free` bytes left.
    fn exceeds(&self, rule: &Rule, free: u64) -> bool {
        let Retention { recent_bytes, removal_bytes, memory_bytes, .. } = rule.retention;
        let Some(oldest) = self.chunks.get(self.evicted) else { return false };
        let exempt = self.exempt(rule);
        let bytes = self.weight.bytes.saturating_sub(exempt.bytes.min(removal_bytes));
        let is_recent = |last: &KeyChange| self.check(last) && self.is_recent(rule, last.second);
        let is_too_old = || !oldest.changes.last().is_some_and(is_recent);
        self.bound == 0
            || self.weight.memory.saturating_sub(exempt.memory.min(free)) > memory_bytes
            || (bytes > self.bound && (bytes > recent_bytes || is_too_old()))
    }

    /// The weight of the large removal, while it is recent.
    fn exempt(&self, rule: &Rule) -> Weight {
        let is_recent = self.is_recent(rule, rule.large_removal.second);
        if is_recent { self.large_weight } else { Weight::default() }
    }

    /// Whether a change at `second` is recent. Seconds are rounded down, so an age may seem one
    /// second greater than it is.
    fn is_recent(&self, rule: &Rule, second: u32) -> bool {
        let age = self.second.saturating_sub(second.max(rule.since));
        u64::from(age.saturating_sub(1)) * 1_000 < rule.retention.recent_ms
    }

    pub(super) fn is_of_large_removal(&self, change: &KeyChange) -> bool {
        let has = |large: LargeRemoval| {
            (large.first_revision..=large.last_revision).contains(&change.revision)
        };
        change.kind == EventKind::Delete && self.rule.is_some_and(|rule| has(rule.large_removal))
    }
}
