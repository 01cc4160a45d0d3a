//! A log that is read back at a start, entry by entry, wherever it was written.

use std::collections::VecDeque;

use super::Terms;
use crate::types::{Entry, Index, Position, Settled, Unloaded};

/// Which entries a start keeps in memory. The others are checked, too, and stay on disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keep {
    /// None up to here: a durable checkpoint holds them.
    pub after: Index,
    /// Of the rest, the newest that fit into this many bytes, but at least one.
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

/// What has been read so far.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    keep: Keep,
    terms: Terms,
    /// The entry before the first one that the checkpoint lacks.
    base: Position,
    /// The bytes of the entries up to `base`.
    settled_bytes: u64,
    unloaded: Unloaded,
    entries: VecDeque<Entry>,
    /// The bytes of `entries`.
    bytes: usize,
}

/// What was read.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    /// The terms of all of it.
    pub terms: Terms,
    /// The entry before the first one that the checkpoint lacks.
    pub base: Position,
    /// The entries after `base` that were left on disk.
    pub unloaded: Unloaded,
    /// The entries after those.
    pub entries: Vec<Entry>,
    /// What the disk holds up to `base`.
    pub settled: Settled,
}

impl Replay {
    /// Begins to read a log whose first entry follows `base`.
    #[must_use]
    pub fn new(base: Position, keep: Keep) -> Self {
        Self { terms: Terms::behind(base), base, keep, ..Self::default() }
    }

    /// The last entry, or the one before the first.
    #[must_use]
    pub fn last(&self) -> Position {
        self.terms.last()
    }

    /// The next entry.
    ///
    /// # Errors
    /// What is wrong, where it does not follow the last one.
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
            }
            self.entries.push_back(entry);
        }
        Ok(())
    }

    /// The entry at `from` was removed, and all behind it.
    ///
    /// # Errors
    /// Where there is none, nor a place for one.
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

    /// The log goes on behind there, and what was before does not count.
    pub fn begin_anew(&mut self, base: Position) {
        *self = Self::new(base, self.keep);
    }

    /// The end.
    #[must_use]
    pub fn finish(self) -> Replayed {
        let Self { terms, base, unloaded, entries, settled_bytes, .. } = self;
        let settled =
            Settled { entries: base.index.0 - terms.begin().index.0, bytes: settled_bytes };
        Replayed { terms, base, unloaded, entries: entries.into(), settled }
    }
}
