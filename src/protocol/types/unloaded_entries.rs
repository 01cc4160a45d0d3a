//! Entries that are on disk and not in memory, though the state machine has not applied them yet.

use std::collections::BTreeMap;

use super::{Entry, Index, Membership, Payload, Position, Term};

/// What Raft needs to know about consecutive entries whose commands are not in memory: their terms
/// and memberships. Its size does not grow with the number of entries. It does not record where the
/// entries begin; its owner does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unloaded {
    /// The last entry of each term, in order.
    term_ends: Vec<Position>,
    /// The memberships among the entries.
    pub memberships: BTreeMap<Index, Membership>,
    /// The entries that change tokens or the access mode, in order. They are recorded only at
    /// startup.
    pub access_changes: Vec<Position>,
    /// The bytes of all entries that were added, including those that were removed since.
    pub bytes: u64,
}

impl Unloaded {
    /// The last of the entries, if there are any.
    #[must_use]
    pub fn last(&self) -> Option<Position> {
        self.term_ends.last().copied()
    }

    /// The newest change to tokens or the access mode among the entries not loaded at startup.
    #[must_use]
    pub fn newest_access(&self) -> Option<Position> {
        self.access_changes.last().copied()
    }

    /// The term at `index`, which must not be before the first entry. `None` after the last entry.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        let place = self.term_ends.partition_point(|end| end.index < index);
        self.term_ends.get(place).map(|end| end.term)
    }

    /// Adds the next entry.
    pub fn push(&mut self, entry: &Entry) {
        self.term_ends.pop_if(|end| end.term == entry.term);
        self.term_ends.push(entry.position());
        self.bytes += entry.weight() as u64;
        if let Payload::Membership(membership) = &entry.payload {
            self.memberships.insert(entry.index, membership.clone());
        }
    }

    /// Removes the entry at `from` and all after it. `base` is the entry before the first one.
    pub fn truncate_from(&mut self, from: Index, base: Position) {
        let index = from.previous();
        let Some(term) = self.term_at(index) else { return };
        self.term_ends.retain(|end| end.index < index);
        self.memberships.split_off(&from);
        self.access_changes.retain(|change| change.index < from);
        if index > base.index {
            self.term_ends.push(Position { term, index });
        }
    }

    /// Removes the entries up to `limit`, which must not be before the first entry. Returns the
    /// last entry that was removed.
    pub fn remove_through(&mut self, limit: Index) -> Option<Position> {
        let index = limit.min(self.last()?.index);
        let term = self.term_at(index)?;
        self.term_ends.retain(|end| end.index > index);
        self.memberships = self.memberships.split_off(&index.next());
        self.access_changes.retain(|change| change.index > index);
        Some(Position { term, index })
    }
}
