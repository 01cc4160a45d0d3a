//! The oracle's model of a history with a retention. It does not know the chunks, so it says only
//! what must be kept and what must be gone.

use quorate_protocol::wire::client::Watch;
use quorate_state::kv::Retention;

use super::queue_items::unused_room;
use super::{Change, Oracle};

/// An entry may stop evicting after this many removals.
const EVICTED_AT_ONCE: usize = 256;

/// What the oracle knows of the retentions.
#[derive(Clone, Debug, Default)]
pub(super) struct Retained {
    /// Each retention, with the index of its entry.
    all: Vec<(u64, Retention)>,
    /// The cluster's clock at the first retention. Earlier changes count as made then.
    since_ms: u64,
    /// The oldest revision after the first retention. Removals before it may be unknown.
    known_from: Option<u64>,
    /// The oldest revision that the nodes keep.
    pub(super) oldest: u64,
    /// One of these removals is exempt from the limits. The chunk boundaries may decide which one.
    large_removals: Vec<LargeRemoval>,
}

#[derive(Clone, Copy, Debug)]
struct LargeRemoval {
    first: u64,
    last: u64,
    clock_ms: u64,
}

/// Nodes count whole seconds, so a change may stay recent for this much longer.
const ROUNDING_MS: u64 = 3_000;

/// The size and the memory of some changes.
fn weigh<'a>(changes: impl Iterator<Item = &'a Change>) -> (u64, u64) {
    changes.fold((0, 0), |(bytes, memory), it| (bytes + it.bytes(), memory + it.memory()))
}

impl Oracle {
    /// The retention after the entry at `index`.
    #[must_use]
    pub fn retention_at(&self, index: u64) -> Option<Retention> {
        let newest = self.retained.all.iter().rev().find(|(at, _)| *at <= index);
        newest.map(|(_, retention)| *retention)
    }

    /// The newest retention.
    #[must_use]
    pub fn retention(&self) -> Option<Retention> {
        self.retention_at(u64::MAX)
    }

    pub(super) fn retain(&mut self, index: u64, retention: Retention) {
        if self.retained.all.is_empty() {
            self.retained.since_ms = self.clock_ms;
        }
        self.retained.all.push((index, retention));
    }

    /// Records the time of an entry's changes, which begin at position `first`. Also notes a large
    /// removal.
    pub(super) fn end_entry(&mut self, first: usize, began_ms: u64) {
        let changes = self.changes.get_mut(first..).unwrap_or_default();
        changes.iter_mut().for_each(|change| change.clock_ms = began_ms);
        let removals: Vec<&Change> = changes.iter().filter(|it| it.is_removal()).collect();
        let (bytes, _) = weigh(removals.iter().copied());
        if let [first, .., last] = removals[..]
            && bytes > self.kept.bytes / 32
        {
            let (first, last) = (first.revision, last.revision);
            self.note_large(LargeRemoval { first, last, clock_ms: self.clock_ms }, bytes);
        }
    }

    /// A removal of at most half the history's size does not replace a larger one that is recent.
    fn note_large(&mut self, removal: LargeRemoval, bytes: u64) {
        let Some(Retention { recent_ms, .. }) = self.retention() else { return };
        let oldest = self.retained.oldest;
        let exempt = |old: &LargeRemoval, from, recent_ms| self.exempt(old, from, recent_ms).0;
        let must_stay = |old| exempt(old, oldest, recent_ms) >= bytes;
        let may_stay = |old: &LargeRemoval| {
            exempt(old, oldest.saturating_sub(1), recent_ms + ROUNDING_MS) + self.kept.bytes / 32
                >= bytes
        };
        let old = &self.retained.large_removals;
        let old = if bytes <= self.kept.bytes / 2 { &old[..] } else { &[] };
        let is_minor = !old.is_empty() && old.iter().all(must_stay);
        let staying = old.iter().copied().filter(may_stay);
        self.retained.large_removals = staying.chain((!is_minor).then_some(removal)).collect();
    }

    /// Accepts the oldest revision that the nodes keep under a retention. I47 checks it.
    pub fn note_oldest(&mut self, oldest: u64) {
        if self.retention().is_some() {
            self.retained.known_from.get_or_insert(oldest);
            self.retained.oldest = oldest;
        }
    }

    fn changes_from(&self, revision: u64) -> &[Change] {
        let first = self.changes.partition_point(|change| change.revision < revision);
        self.changes.get(first..).unwrap_or_default()
    }

    /// The size and the memory of a large removal from `revision` on, while it is recent.
    fn exempt(&self, removal: &LargeRemoval, revision: u64, recent_ms: u64) -> (u64, u64) {
        let is_recent = self.age_ms(removal.clock_ms) < recent_ms;
        let changes = self.changes_from(revision.max(removal.first)).iter();
        let changes = changes.take_while(|change| is_recent && change.revision <= removal.last);
        weigh(changes.filter(|change| change.is_removal()))
    }

    /// How much the changes from `revision` on may count towards the limits of size and memory,
    /// while the state has `size` bytes. A large removal stays exempt for an extra `late_ms`.
    fn counted(
        &self,
        revision: u64,
        limits: &Retention,
        size: u64,
        late_ms: u64,
    ) -> Vec<(u64, u64)> {
        let (bytes, memory) = weigh(self.changes_from(revision).iter());
        // The room for the failures of items holds no data yet, so a removal may use it.
        let free = limits.quota_bytes.saturating_sub(size.saturating_sub(unused_room(&self.data)));
        let without = |removal| {
            let exempt = self.exempt(removal, revision, limits.recent_ms + late_ms);
            (bytes - exempt.0.min(limits.removal_bytes), memory - exempt.1.min(free))
        };
        match &self.retained.large_removals[..] {
            [] => vec![(bytes, memory)],
            removals => removals.iter().map(without).collect(),
        }
    }

    fn age_ms(&self, clock_ms: u64) -> u64 {
        self.clock_ms - clock_ms.max(self.retained.since_ms)
    }

    /// Whether the limits allow the eviction of `revision` now. Its chunk may have earlier changes.
    #[must_use]
    pub fn may_evict(&self, revision: u64, size: u64) -> bool {
        let Some(limits) = self.retention() else { return true };
        let bound = self.kept.bytes;
        let change = self.changes_from(revision).first();
        let is_old = change.is_none_or(|it| self.age_ms(it.clock_ms) >= limits.recent_ms);
        let most_bytes = if is_old { bound } else { bound.max(limits.recent_bytes) };
        let exceeds = |(bytes, memory): (u64, u64)| {
            memory + bound / 16 > limits.memory_bytes || bytes + bound / 32 > most_bytes
        };
        revision < self.compacted()
            || self.counted(revision, &limits, size, 0).into_iter().any(exceeds)
    }

    /// Whether a history from `oldest` on is larger than any limit allows. `before` is its oldest
    /// revision one entry earlier.
    #[must_use]
    pub fn keeps_too_much(&self, before: u64, oldest: u64, size: u64) -> bool {
        let Some(limits) = self.retention() else { return false };
        let evicted = self.changes_from(before.saturating_sub(1)).len();
        let evicted = evicted.saturating_sub(self.changes_from(oldest).len());
        let most_bytes = self.kept.bytes.max(limits.recent_bytes);
        let exceeds = |(bytes, memory)| memory > limits.memory_bytes || bytes > most_bytes;
        let counted = self.counted(oldest, &limits, size, ROUNDING_MS);
        evicted < EVICTED_AT_ONCE && counted.into_iter().all(exceeds)
    }

    /// Whether every node can prove that a watch's keys have not changed from the revision `from`
    /// until its history begins.
    #[must_use]
    pub fn is_provably_quiet(&self, watch: &Watch, from: u64) -> bool {
        let all_kinds = Watch { filters: Vec::new(), ..watch.clone() };
        let next = self.to_tell(&all_kinds, from.saturating_sub(1)).next();
        self.retained.known_from.is_some_and(|known| from >= known.max(self.compacted()))
            && next.is_none_or(|change| change.revision >= self.retained.oldest)
    }
}
