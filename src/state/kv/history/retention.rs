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
    pub(super) weight: Weight,
}

impl Removal {
    pub(super) fn add(&mut self, change: &KeyChange) {
        let first = self.revisions.map_or(change.revision, |(first, _)| first);
        self.revisions = Some((first, change.revision));
        self.count += 1;
        self.weight += change.weight();
    }
}

/// A limit of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// On its size, including the values in files.
    Size,
    /// On its memory.
    Memory,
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
        if let Some((first_revision, last_revision)) = removed.revisions
            && self.is_large(&rule, &removed)
        {
            rule.large_removal =
                LargeRemoval { first_revision, last_revision, second: self.second };
            self.large_weight = removed.weight;
            self.rule = Some(rule);
        }
        // Evicting a removal takes time, so a large removal is evicted in parts.
        let mut allowed = removed.count + CHUNK as u64;
        while allowed > 0 && self.exceeds(&rule, size) {
            allowed = allowed.saturating_sub(self.evict_oldest());
        }
    }

    /// Whether a removal becomes the exempt one.
    fn is_large(&self, rule: &Rule, removed: &Removal) -> bool {
        // A removal that fits in the history must not replace a larger removal as the exempt one.
        let is_minor = removed.weight.bytes <= self.exempt(rule).bytes.min(self.bound / 2);
        removed.count > 1 && removed.weight.bytes > self.bound / SHARE && !is_minor
    }

    /// Whether the oldest chunk must go. The state has `size` bytes.
    fn exceeds(&self, rule: &Rule, size: u64) -> bool {
        let Retention { recent_bytes, memory_bytes, .. } = rule.retention;
        let Some(oldest) = self.chunks.get(self.evicted) else { return false };
        let Weight { bytes, memory } = self.counted(self.weight, self.exempt(rule), Some(size));
        let is_recent = |last: &KeyChange| self.check(last) && self.is_recent(rule, last.second);
        let is_too_old = || !oldest.changes.last().is_some_and(is_recent);
        self.bound == 0
            || memory > memory_bytes
            || (bytes > self.bound && (bytes > recent_bytes || is_too_old()))
    }

    /// The part of `weight` that counts towards the limits, if `exempt` is that of a large removal.
    /// Without the state's `size`, the whole quota counts as unused.
    pub(super) fn counted(&self, mut weight: Weight, exempt: Weight, size: Option<u64>) -> Weight {
        if let Some(Rule { retention, .. }) = &self.rule {
            let free = retention.quota_bytes.saturating_sub(size.unwrap_or(0));
            let bytes = exempt.bytes.min(retention.removal_bytes);
            weight -= Weight { bytes, memory: exempt.memory.min(free) };
        }
        weight
    }

    /// The limits on changes that have just been made.
    pub(super) fn limits(&self) -> Weight {
        let recent = self.retention().filter(|it| it.recent_ms > 0).map_or(0, |it| it.recent_bytes);
        let memory = self.retention().map_or(u64::MAX, |it| it.memory_bytes);
        Weight { bytes: self.bound.max(recent), memory }
    }

    pub(super) fn exempt_now(&self) -> Weight {
        self.rule.as_ref().map(|rule| self.exempt(rule)).unwrap_or_default()
    }

    /// The exempt part of the changes from the revision `now` on, once `removed` has followed them.
    pub(super) fn exempt_after(&self, removed: &Removal, now: u64) -> Weight {
        match self.rule.filter(|rule| rule.retention.recent_ms > 0) {
            Some(rule) if self.is_large(&rule, removed) => removed.weight,
            Some(rule) if rule.large_removal.last_revision == now => self.exempt(&rule),
            Some(_) | None => Weight::default(),
        }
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
