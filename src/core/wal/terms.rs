//! The bounds of a log and the terms of its entries, without the entries themselves.

use quorate_protocol::types::{Entry, Index, Position};

/// The positions of a log's entries. Terms rarely change, so only the changes are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The last entry that was trimmed.
    begin: Position,
    last: Position,
    /// The first entry of each term, in order.
    runs: Vec<Position>,
}

impl Terms {
    /// An empty log whose first entry will follow `begin`.
    #[must_use]
    pub fn after(begin: Position) -> Self {
        Self { begin, last: begin, runs: Vec::new() }
    }

    /// The last entry that was trimmed, or zero.
    #[must_use]
    pub fn begin(&self) -> Position {
        self.begin
    }

    /// The last entry, or `begin` if the log is empty.
    #[must_use]
    pub fn last(&self) -> Position {
        self.last
    }

    /// Appends an entry's position.
    ///
    /// # Panics
    /// If the position leaves a gap, or its term is lower than the last entry's.
    pub fn append(&mut self, position: Position) {
        assert_follows(self.last, position);
        if self.runs.last().is_none_or(|run| run.term != position.term) {
            self.runs.push(position);
        }
        self.last = position;
    }

    /// Removes the entry at `from` and all after it.
    ///
    /// # Panics
    /// If `from` is before the log's first entry.
    pub fn truncate_from(&mut self, from: Index) {
        assert!(from > self.begin.index, "truncation of the removed prefix at {from}");
        if from <= self.last.index {
            self.last = self.at(from.previous());
            self.runs.retain(|run| run.index < from);
        }
    }

    /// Removes the entries up to and including `begin`.
    pub fn trim_through(&mut self, begin: Position) {
        self.begin = begin;
        let older = self.runs.iter().filter(|run| run.index <= begin.index).count();
        // The last of these terms may continue after `begin`.
        self.runs.drain(..older.saturating_sub(1));
    }

    /// The position at `index`, which must be between `begin` and `last`.
    #[must_use]
    pub fn at(&self, index: Index) -> Position {
        let run = self.runs.iter().rev().find(|run| run.index <= index);
        run.filter(|_| index > self.begin.index)
            .map_or(self.begin, |run| Position { term: run.term, index })
    }
}

/// Asserts that `entries` continue a log that ends with `last`. Returns the new end.
pub(crate) fn assert_contiguous(mut last: Position, entries: &[Entry]) -> Position {
    for entry in entries {
        assert_follows(last, entry.position());
        last = entry.position();
    }
    last
}

fn assert_follows(last: Position, next: Position) {
    assert!(next.index == last.index.next(), "{next} after {last} leaves a gap");
    assert!(next.term >= last.term, "{next} after {last}: the term falls");
}
