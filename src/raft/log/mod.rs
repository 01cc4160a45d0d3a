//! The log in memory: the newest entries, and how far they are durable.
//!
//! ```text
//!   1 ......... begin | ....... base | unloaded ......... | entries ........... last
//!   in a checkpoint   | on disk only | on disk, and terms | on disk, and in memory
//! ```
//!
//! Entries up to `base` are applied, and are read again only for a follower that lacks them.
//! Unloaded entries exist after a start, and while the state machine is far behind (`applying.rs`).

pub(crate) mod applying;
pub(crate) mod checkpoints;
pub(crate) mod disk;
pub(crate) mod lagging_members;
pub(crate) mod store;
pub(crate) mod trust;

use std::collections::{BTreeMap, VecDeque};

use crate::types::{Entry, Index, Membership, Payload, Position, Settled, Term, Unloaded};

/// The contiguous entries after `base`.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    /// The last entry that was applied and dropped from memory; zero if there is none.
    base: Position,
    /// The last entry that may be removed from disk; at or below `base`.
    begin: Index,
    /// The membership in effect at `base`, if known.
    base_membership: Option<Membership>,
    unloaded: Unloaded,
    entries: VecDeque<Entry>,
    /// The bytes of `entries`.
    bytes: usize,
    /// The total size of the entries that have left memory.
    passed: u64,
    /// Samples of `passed` at earlier indexes, oldest first, for estimating sizes on disk. The
    /// first sample is at or before `begin`.
    milestones: VecDeque<(Index, u64)>,
    /// The membership entries after `base`, by index.
    memberships: BTreeMap<Index, Membership>,
    /// Everything up to here is on this node's disk.
    durable: Index,
}

impl Log {
    /// Builds the log from recovered entries, all of which are durable.
    ///
    /// # Panics
    /// When the entries do not follow `base` without a gap or their terms fall.
    pub(crate) fn recovered(
        base: Position,
        settled: Settled,
        base_membership: Option<Membership>,
        unloaded: Unloaded,
        entries: Vec<Entry>,
    ) -> Self {
        let begin = Index(base.index.0 - settled.entries);
        let mut log = Self {
            base,
            begin,
            base_membership,
            entries: VecDeque::with_capacity(entries.len()),
            bytes: 0,
            passed: settled.bytes + unloaded.bytes,
            milestones: VecDeque::from([(begin, 0), (base.index, settled.bytes)]),
            memberships: unloaded.memberships.clone(),
            unloaded,
            durable: base.index,
        };
        log.pass_milestone();
        for entry in entries {
            log.append(entry);
        }
        log.durable = log.last().index;
        log
    }

    /// The last entry that may be removed from disk.
    pub(crate) fn begin(&self) -> Index {
        self.begin
    }

    /// The first entry that the log still has, in memory or on disk.
    pub(crate) fn first_index(&self) -> Index {
        self.begin.next()
    }

    /// The entry before the first one in memory.
    pub(crate) fn before_memory(&self) -> Position {
        self.unloaded.last().unwrap_or(self.base)
    }

    /// The earliest entry whose term is known. It is committed.
    pub(crate) fn base(&self) -> Position {
        self.base
    }

    /// The last entry, or `base` when there is none.
    pub(crate) fn last(&self) -> Position {
        self.entries.back().map_or_else(|| self.before_memory(), Entry::position)
    }

    /// Everything up to here is on this node's disk.
    pub(crate) fn durable(&self) -> Index {
        self.durable
    }

    /// Everything up to `index` is on disk now.
    pub(crate) fn set_durable(&mut self, index: Index) {
        assert!(index <= self.last().index, "durable beyond the log's end");
        self.durable = self.durable.max(index);
    }

    /// The term at an index: known within the log and at its base; 0 at index 0.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index <= self.base.index {
            return (index == self.base.index).then_some(self.base.term);
        }
        self.get(index).map(|entry| entry.term).or_else(|| self.unloaded.term_at(index))
    }

    /// The terms of the newest `count` entries, or of all in memory if there are fewer.
    pub(crate) fn newest_terms(&self, count: usize) -> Vec<Term> {
        let from = self.entries.len().saturating_sub(count);
        self.entries.range(from..).map(|entry| entry.term).collect()
    }

    /// The entry at `index`, if it is in memory.
    pub(crate) fn get(&self, index: Index) -> Option<&Entry> {
        let offset = index.0.checked_sub(self.before_memory().index.0 + 1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    /// Appends an entry.
    ///
    /// # Panics
    /// If the entry leaves a gap or its term is lower than the previous entry's.
    pub(crate) fn append(&mut self, entry: Entry) {
        let last = self.last();
        assert!(entry.index == last.index.next(), "{} after {last} leaves a gap", entry.position());
        assert!(entry.term >= last.term, "{} after {last}: the term falls", entry.position());
        if let Payload::Membership(membership) = &entry.payload {
            self.memberships.insert(entry.index, membership.clone());
        }
        self.bytes += entry.weight();
        self.entries.push_back(entry);
    }

    /// Removes the entry at `from` and all after it. Returns how many were removed.
    pub(crate) fn truncate_from(&mut self, from: Index) -> u64 {
        assert!(from > self.base.index, "truncation of the compacted prefix at {from}");
        let removed = self.last().index.next().0.saturating_sub(from.0);
        let kept = self.entries.partition_point(|entry| entry.index < from);
        self.bytes -= self.entries.drain(kept..).map(|entry| entry.weight()).sum::<usize>();
        self.unloaded.truncate_from(from, self.base);
        for (at, _) in self.milestones.iter_mut().filter(|(at, _)| *at >= from) {
            *at = from.previous();
        }
        self.memberships.split_off(&from);
        self.durable = self.durable.min(from.previous());
        removed
    }

    /// As many of the entries in `(after, to]` as fit the limits. The first may exceed `max_bytes`.
    pub(crate) fn slice(
        &self,
        after: Index,
        to: Index,
        max: usize,
        max_bytes: usize,
    ) -> Vec<Entry> {
        let before = self.before_memory().index;
        assert!(after >= before, "entries after {after} are compacted or unloaded");
        let skip = usize::try_from(after.0 - before.0).unwrap_or(usize::MAX);
        let there = self.entries.range(skip.min(self.entries.len())..);
        let mut bytes = 0;
        let fits = there.clone().enumerate().take_while(|(place, entry)| {
            bytes += entry.weight();
            entry.index <= to && *place < max && (bytes <= max_bytes || *place == 0)
        });
        // Count first, so that the vector is allocated only once.
        let count = fits.count();
        there.take(count).cloned().collect()
    }

    /// The bytes of the entries in `(after, to]`.
    pub(crate) fn weight(&self, after: Index, to: Index) -> usize {
        let place = |index: Index| {
            let offset = index.0.saturating_sub(self.before_memory().index.0);
            usize::try_from(offset).unwrap_or(usize::MAX).min(self.entries.len())
        };
        self.entries.range(place(after)..place(to)).map(Entry::weight).sum()
    }

    /// An upper estimate of the size of the entries after `index`, in memory or on disk.
    pub(crate) fn bytes_after(&self, index: Index) -> u64 {
        if index >= self.before_memory().index {
            return self.weight(index, self.last().index) as u64;
        }
        let place = self.milestones.partition_point(|(at, _)| *at <= index);
        let before = place.checked_sub(1).and_then(|place| self.milestones.get(place));
        self.passed - before.map_or(0, |(_, passed)| *passed) + self.bytes as u64
    }

    /// The index just before the log's tail. The tail has at most `entries` entries and roughly at
    /// most `bytes` bytes.
    pub(crate) fn before_the_tail(&self, entries: u64, bytes: u64) -> Index {
        let counted = Index(self.last().index.0.saturating_sub(entries));
        let mut weight = 0;
        let too_much = self.entries.iter().rev().find(|entry| {
            weight += entry.weight() as u64;
            weight > bytes
        });
        if let Some(entry) = too_much {
            return entry.index.max(counted);
        }
        let fits = |(_, passed): &&(Index, u64)| self.passed - passed + weight <= bytes;
        let earliest = self.milestones.iter().find(fits);
        earliest.map_or(self.before_memory().index, |(at, _)| *at).max(counted)
    }

    /// The last entry whose index and term are both at or below `limit`. This is the latest point
    /// at which a log that contains `limit` could match this one.
    pub(crate) fn last_at_or_below(&self, limit: Position) -> Position {
        let mut index = limit.index.min(self.last().index);
        while let Some(term) = self.term_at(index) {
            if term <= limit.term || index == self.base.index {
                return Position { term, index };
            }
            index = index.previous();
        }
        self.base
    }

    /// Drops the entries up to and including `to`, which a checkpoint covers. They may then be
    /// removed from disk too.
    ///
    /// # Panics
    /// If `to` is past the end of the log.
    pub(crate) fn compact(&mut self, to: Index) {
        assert!(to <= self.last().index, "compaction at {to}, beyond the log's end");
        self.begin = self.begin.max(to);
        self.forget(to, 0, 0);
        while self.milestones.get(1).is_some_and(|(at, _)| *at <= self.begin) {
            self.milestones.pop_front();
        }
    }

    /// Drops the oldest entries from memory until at most `entries` entries and `bytes` bytes
    /// remain, but none after `limit`. They stay on disk.
    pub(crate) fn forget(&mut self, limit: Index, entries: u64, bytes: usize) {
        let before = self.base.index;
        if limit > before {
            self.base = self.unloaded.remove_through(limit).unwrap_or(self.base);
        }
        while let Some(first) = self.entries.front()
            && first.index <= limit
            && (self.entries.len() as u64 > entries || self.bytes > bytes)
        {
            self.base = first.position();
            self.bytes -= first.weight();
            self.passed += first.weight() as u64;
            self.entries.pop_front();
        }
        if self.base.index > before {
            self.membership_moves_below();
            self.pass_milestone();
        }
        self.durable = self.durable.max(self.base.index);
    }

    /// Unloads the oldest entries in memory, none after `limit`, until at most `bytes` are left.
    pub(crate) fn unload(&mut self, limit: Index, bytes: usize) {
        assert!(limit <= self.durable, "unloaded before it is durable");
        while self.bytes > bytes
            && let Some(first) = self.entries.front().filter(|first| first.index <= limit)
        {
            self.bytes -= first.weight();
            self.passed += first.weight() as u64;
            self.unloaded.push(first);
            self.entries.pop_front();
        }
        self.pass_milestone();
    }

    /// Adds a milestone whenever the on-disk part of the log has grown by about a 256th.
    fn pass_milestone(&mut self) {
        let last = self.milestones.back().map_or(0, |(_, passed)| *passed);
        let first = self.milestones.front().map_or(0, |(_, passed)| *passed);
        if self.passed - last > (self.passed - first) / 256 {
            self.milestones.push_back((self.before_memory().index, self.passed));
        }
    }

    /// Makes the newest membership at or below `base` the base membership, and drops older ones.
    fn membership_moves_below(&mut self) {
        let later = self.memberships.split_off(&self.base.index.next());
        if let Some((_, newest)) = std::mem::replace(&mut self.memberships, later).pop_last() {
            self.base_membership = Some(newest);
        }
    }

    /// Discards all entries and restarts the log after a snapshot's last entry.
    pub(crate) fn reset(&mut self, base: Position) {
        self.base = base;
        self.begin = base.index;
        self.unloaded = Unloaded::default();
        self.entries.clear();
        self.memberships.clear();
        self.bytes = 0;
        self.milestones = VecDeque::from([(base.index, self.passed)]);
        self.durable = base.index;
    }

    /// Sets the membership that applies before the log's first membership entry, from a snapshot.
    pub(crate) fn set_base_membership(&mut self, membership: Membership) {
        self.base_membership = Some(membership);
    }

    /// The index of the newest membership; 0 if it is in the compacted prefix.
    pub(crate) fn membership_index(&self) -> Index {
        self.memberships.last_key_value().map_or(Index(0), |(index, _)| *index)
    }

    /// The membership before the newest one in the log, if known.
    pub(crate) fn replaced_membership(&self) -> Option<&Membership> {
        self.memberships.last_key_value()?;
        self.memberships.values().rev().nth(1).or(self.base_membership.as_ref())
    }

    /// The size of the entries in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The newest membership in the log, or else the base membership.
    pub(crate) fn membership(&self) -> Membership {
        let newest = self.memberships.last_key_value().map(|(_, membership)| membership);
        newest.or(self.base_membership.as_ref()).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    fn entry(index: u64, term: u64) -> Entry {
        let payload = Payload::Command(Bytes::from_static(b"x"));
        Entry { term: Term(term), index: Index(index), payload }
    }

    #[derive(Clone, Debug)]
    enum Op {
        Append(u64),
        Truncate(u64),
    }

    fn ops() -> impl Strategy<Value = Vec<Op>> {
        let op = prop_oneof![(0u64..3).prop_map(Op::Append), (1u64..20).prop_map(Op::Truncate)];
        prop::collection::vec(op, 0..60)
    }

    proptest! {
        #[test]
        fn behaves_as_a_vec(base in 0u64..5, ops in ops()) {
            let start = Position { term: Term(1), index: Index(base) };
            let mut log = Log::recovered(start, Settled::default(), None, Unloaded::default(), vec![]);
            let mut model: Vec<(u64, u64)> = vec![];
            for op in ops {
                let last = model.last().copied().unwrap_or((base, 1));
                match op {
                    Op::Append(step) => {
                        log.append(entry(last.0 + 1, last.1 + step));
                        model.push((last.0 + 1, last.1 + step));
                    }
                    Op::Truncate(at) if at > base => {
                        log.truncate_from(Index(at));
                        model.retain(|(index, _)| *index < at);
                    }
                    Op::Truncate(_) => {}
                }
                let last = model.last().copied().unwrap_or((base, 1));
                prop_assert_eq!(log.last().index.0, last.0);
                for (index, term) in &model {
                    prop_assert_eq!(log.term_at(Index(*index)), Some(Term(*term)));
                }
                prop_assert_eq!(log.term_at(Index(last.0 + 1)), None);
                let all = log.slice(Index(base), log.last().index, usize::MAX, usize::MAX);
                prop_assert_eq!(all.len(), model.len());
            }
        }
    }

    #[test]
    fn a_slice_keeps_to_its_bounds_but_gives_at_least_one() {
        let entries = (1..=5).map(|index| entry(index, 1)).collect();
        let log = Log::recovered(
            Position::default(),
            Settled::default(),
            None,
            Unloaded::default(),
            entries,
        );
        assert_eq!(log.slice(Index(1), Index(4), 2, usize::MAX).len(), 2);
        assert_eq!(log.slice(Index(1), Index(4), 9, usize::MAX).len(), 3);
        assert_eq!(log.slice(Index(1), Index(4), 9, 1).len(), 1);
        assert_eq!(log.slice(Index(5), Index(5), 9, 1).len(), 0);
    }
}
