//! Rebuilds a log at startup, entry by entry. Both storage engines use it.

use std::collections::VecDeque;

use super::{Terms, assert_contiguous};
use quorate_protocol::types::{Entry, Index, Position, Settled, Unloaded};
use quorate_state::kv::newest_access;

/// Which entries a start keeps in memory. The others are checked, too, and stay on disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keep {
    /// No entries up to this index are kept, because a durable checkpoint covers them.
    pub after: Index,
    /// The newest entries that fit into this many bytes are kept, but at least one.
    pub bytes: usize,
}

impl Keep {
    /// Every entry.
    pub const ALL: Self = Self::after(Index(0));

    /// Every entry after a checkpoint's last one.
    #[must_use]
    pub const fn after(after: Index) -> Self {
        Self { after, bytes: usize::MAX }
    }
}

/// A log that is being rebuilt.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    keep: Keep,
    terms: Terms,
    /// The last entry that need not be replayed, because it was trimmed or the checkpoint covers
    /// it.
    base: Position,
    /// The bytes of the entries up to `base`.
    settled_bytes: u64,
    unloaded: Unloaded,
    entries: VecDeque<Entry>,
    /// The bytes of `entries`.
    bytes: usize,
}

/// The rebuilt log.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    /// The terms of all entries.
    pub terms: Terms,
    /// The last entry that need not be replayed, because it was trimmed or the checkpoint covers
    /// it.
    pub base: Position,
    /// The entries after `base` that were left on disk.
    pub unloaded: Unloaded,
    /// The entries after those.
    pub entries: Vec<Entry>,
    /// The number and size of the entries on disk up to `base`.
    pub settled: Settled,
}

impl Replay {
    /// Begins to read a log whose first entry follows `base`.
    #[must_use]
    pub fn new(base: Position, keep: Keep) -> Self {
        Self { terms: Terms::after(base), base, keep, ..Self::default() }
    }

    /// Whether the checkpoint has all entries up to this one, so that the log may begin after it.
    pub(super) fn may_begin_after(&self, index: Index) -> bool {
        index <= self.keep.after
    }

    /// The last entry, or the log's base if it is empty.
    #[must_use]
    pub fn last(&self) -> Position {
        self.terms.last()
    }

    /// Adds the next entry.
    ///
    /// # Errors
    /// If the entry leaves a gap, or its term is lower than the last entry's.
    pub fn append(&mut self, entry: Entry) -> Result<(), &'static str> {
        let last = self.terms.last();
        let position = entry.position();
        if position.index != last.index.next() {
            return Err("an entry is missing");
        }
        if position.term < last.term {
            return Err("the entries' term falls");
        }
        self.terms.append(position);
        if position.index <= self.keep.after {
            self.base = position;
            self.settled_bytes += entry.weight() as u64;
        } else {
            self.bytes += entry.weight();
            while self.bytes > self.keep.bytes
                && let Some(oldest) = self.entries.pop_front()
            {
                self.bytes -= oldest.weight();
                self.unloaded.push(&oldest);
                self.unloaded.access_changes.extend(newest_access(&[oldest], self.keep.after));
            }
            self.entries.push_back(entry);
        }
        Ok(())
    }

    /// Removes the entry at `from` and all after it.
    ///
    /// # Errors
    /// If `from` is neither in the log nor directly after its end.
    pub fn truncate_from(&mut self, from: Index) -> Result<(), &'static str> {
        if from <= self.terms.begin().index || from > self.terms.last().index.next() {
            return Err("a truncation outside the log");
        }
        self.terms.truncate_from(from);
        let kept = self.entries.partition_point(|entry| entry.index < from);
        self.bytes -= self.entries.drain(kept..).map(|entry| entry.weight()).sum::<usize>();
        self.unloaded.truncate_from(from, self.base);
        self.base = self.base.min(self.terms.last());
        Ok(())
    }

    /// Discards all entries and restarts the log after `base`.
    pub fn restart_after(&mut self, base: Position) {
        *self = Self::new(base, self.keep);
    }

    /// Returns the rebuilt log.
    ///
    /// # Panics
    /// If its parts do not join. That is a bug here: damaged records have been refused before.
    #[must_use]
    pub fn finish(self) -> Replayed {
        let Self { terms, base, unloaded, entries, settled_bytes, .. } = self;
        let settled =
            Settled { entries: base.index.0 - terms.begin().index.0, bytes: settled_bytes };
        let entries = Vec::from(entries);
        let last = assert_contiguous(unloaded.last().unwrap_or(base), &entries);
        assert!(last == terms.last(), "the entries end at {last}, and the log at {}", terms.last());
        Replayed { terms, base, unloaded, entries, settled }
    }
}
