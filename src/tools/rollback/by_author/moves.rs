//! Finds the items that must be undone together.
//!
//! A *move* is a revision of the author that removes items and puts others: it hands work on, sends
//! an item to the dead-letter queue, or retries it. To undo only one end would double the item, or
//! lose it.

use std::collections::BTreeMap;

use super::Undo;

/// What a revision does to an item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Leaves,
    Arrives,
}

/// Keys and items that are undone together, or not at all.
pub(super) struct Group {
    pub(super) undos: Vec<Undo>,
    /// One of its moves, if it has any.
    pub(super) tie: Option<u64>,
    /// Whether it has all ends of its moves. It lacks those that are not chosen, or that others have
    /// taken on from there.
    pub(super) is_whole: bool,
}

impl Group {
    pub(super) fn of(undo: Undo) -> Self {
        Self { undos: vec![undo], tie: None, is_whole: true }
    }
}

/// The number of items in each move, by its revision.
pub(super) struct Moves(BTreeMap<u64, usize>);

impl Moves {
    pub(super) fn of(ends: impl Iterator<Item = (u64, End)>) -> Self {
        let mut revisions = BTreeMap::<u64, Vec<End>>::new();
        for (revision, end) in ends {
            revisions.entry(revision).or_default().push(end);
        }
        revisions.retain(|_, ends| ends.contains(&End::Leaves) && ends.contains(&End::Arrives));
        Self(revisions.into_iter().map(|(revision, ends)| (revision, ends.len())).collect())
    }

    /// Joins the items that moves connect, also through other items.
    pub(super) fn group(self, items: Vec<Undo>) -> Vec<Group> {
        let mut members = BTreeMap::<u64, Vec<usize>>::new();
        for (index, item) in items.iter().enumerate() {
            for revision in item.undone.iter().filter(|it| self.0.contains_key(it)) {
                members.entry(*revision).or_default().push(index);
            }
        }
        let mut items: Vec<Option<Undo>> = items.into_iter().map(Some).collect();
        let mut groups = Vec::new();
        for first in 0..items.len() {
            let mut group = Group { undos: Vec::new(), tie: None, is_whole: true };
            let mut reached = vec![first];
            while let Some(index) = reached.pop() {
                let Some(item) = items[index].take() else { continue };
                for revision in &item.undone {
                    let Some(others) = members.remove(revision) else { continue };
                    group.tie = Some(*revision);
                    group.is_whole &= others.len() == self.0[revision];
                    reached.extend(others);
                }
                group.undos.push(item);
            }
            groups.extend((!group.undos.is_empty()).then_some(group));
        }
        groups
    }
}
