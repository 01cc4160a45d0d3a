//! An interval tree that finds the watched ranges containing a key. It is ordered by range start,
//! and each node stores the greatest range end in its subtree.
//!
//! The tree is a treap: each node has a random priority, which is at least that of its children.
//! The random seed is private to the process, so clients cannot choose ranges that unbalance the
//! tree. Results and their order do not depend on the priorities.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;

use super::{Group, WatchId};

/// The end of a range. The derived ordering relies on the order of the variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    /// The range ends just before this key.
    Before(Bytes),
    /// The range has no upper bound.
    Open,
}

impl End {
    pub(super) fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => *key < **end,
            End::Open => true,
        }
    }
}

/// A range's inclusive start and its end.
pub(super) type Range = (Bytes, End);

/// The watched ranges, each with its watches.
#[derive(Debug, Default)]
pub(super) struct Ranges {
    root: Link,
    chance: RandomState,
}

type Link = Option<Box<Node>>;

#[derive(Debug)]
struct Node {
    range: Range,
    names: Group,
    priority: u64,
    /// The greatest range end in this subtree.
    furthest: End,
    left: Link,
    right: Link,
}

impl Node {
    fn update(&mut self) {
        let below = [&self.left, &self.right].into_iter().flatten().map(|node| &node.furthest);
        let furthest = below.chain([&self.range.1]).max().cloned();
        self.furthest = furthest.unwrap_or(End::Open);
    }
}

impl Ranges {
    pub(super) fn insert(&mut self, range: &Range, name: WatchId) {
        let priority = self.chance.hash_one((&range.0, name));
        insert(&mut self.root, range, name, priority);
    }

    pub(super) fn remove(&mut self, range: &Range, name: WatchId) {
        remove(&mut self.root, range, name);
    }

    /// Calls `found` with the watches of each range that contains `key`.
    pub(super) fn containing<'a>(&'a self, key: &[u8], found: &mut impl FnMut(&'a Group)) {
        containing(&self.root, key, found);
    }
}

fn insert(link: &mut Link, range: &Range, name: WatchId, priority: u64) {
    let Some(node) = link else {
        let names = BTreeSet::from([name]);
        let furthest = range.1.clone();
        let range = range.clone();
        let left = None;
        let right = None;
        *link = Some(Box::new(Node { range, names, priority, furthest, left, right }));
        return;
    };
    match range.cmp(&node.range) {
        Ordering::Equal => drop(node.names.insert(name)),
        Ordering::Less => {
            insert(&mut node.left, range, name, priority);
            node.update();
            if node.left.as_ref().is_some_and(|left| left.priority > node.priority) {
                lift_left(link);
            }
        }
        Ordering::Greater => {
            insert(&mut node.right, range, name, priority);
            node.update();
            if node.right.as_ref().is_some_and(|right| right.priority > node.priority) {
                lift_right(link);
            }
        }
    }
}

/// The left child takes its parent's place.
fn lift_left(link: &mut Link) {
    let Some(mut node) = link.take() else { return };
    let Some(mut child) = node.left.take() else { return *link = Some(node) };
    node.left = child.right.take();
    node.update();
    child.right = Some(node);
    child.update();
    *link = Some(child);
}

/// The right child takes its parent's place.
fn lift_right(link: &mut Link) {
    let Some(mut node) = link.take() else { return };
    let Some(mut child) = node.right.take() else { return *link = Some(node) };
    node.right = child.left.take();
    node.update();
    child.left = Some(node);
    child.update();
    *link = Some(child);
}

fn remove(link: &mut Link, range: &Range, name: WatchId) {
    let Some(node) = link else { return };
    match range.cmp(&node.range) {
        Ordering::Less => remove(&mut node.left, range, name),
        Ordering::Greater => remove(&mut node.right, range, name),
        Ordering::Equal => {
            node.names.remove(&name);
            if node.names.is_empty() {
                let left = node.left.take();
                let right = node.right.take();
                *link = joined(left, right);
                return;
            }
        }
    }
    node.update();
}

/// Joins two trees. Every range in `left` must sort before every range in `right`.
fn joined(left: Link, right: Link) -> Link {
    match (left, right) {
        (None, one) | (one, None) => one,
        (Some(mut left), Some(right)) if left.priority > right.priority => {
            left.right = joined(left.right.take(), Some(right));
            left.update();
            Some(left)
        }
        (left, Some(mut right)) => {
            right.left = joined(left, right.left.take());
            right.update();
            Some(right)
        }
    }
}

fn containing<'a>(link: &'a Link, key: &[u8], found: &mut impl FnMut(&'a Group)) {
    let Some(node) = link.as_ref().filter(|node| node.furthest.is_after(key)) else { return };
    containing(&node.left, key, found);
    let (start, end) = &node.range;
    if **start <= *key {
        if end.is_after(key) {
            found(&node.names);
        }
        containing(&node.right, key, found);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn depth(link: &Link) -> usize {
        link.as_ref().map_or(0, |node| 1 + depth(&node.left).max(depth(&node.right)))
    }

    fn key(number: u32) -> Bytes {
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    #[test]
    fn it_stays_shallow_whatever_the_order() {
        let mut ranges = Ranges::default();
        for number in 0..10_000 {
            ranges.insert(&(key(number), End::Before(key(number + 1))), (1, number.into()));
        }
        assert!(depth(&ranges.root) < 60, "{}", depth(&ranges.root));
        let mut found = Vec::new();
        ranges.containing(&key(77), &mut |names| found.extend(names.iter().copied()));
        assert_eq!(found, [(1, 77)]);
    }

    proptest! {
        #[test]
        fn it_finds_what_a_walk_of_all_finds(
            ops in prop::collection::vec((any::<bool>(), 0..8u32, 0..8u32, 0..6u64), 0..80),
        ) {
            let mut ranges = Ranges::default();
            let mut all = BTreeSet::new();
            for (is_added, start, length, name) in ops {
                let end = if length == 0 { End::Open } else { End::Before(key(start + length)) };
                let range = (key(start), end);
                let name = (name / 2, name % 2);
                if is_added {
                    ranges.insert(&range, name);
                    all.insert((range, name));
                } else {
                    ranges.remove(&range, name);
                    all.remove(&(range, name));
                }
                for number in 0..16 {
                    let key = key(number);
                    let mut found = Vec::new();
                    ranges.containing(&key, &mut |names| found.extend(names.iter().copied()));
                    let is_in = |((start, end), _): &&(Range, WatchId)| *start <= key && end.is_after(&key);
                    let expected: Vec<_> = all.iter().filter(is_in).map(|(_, name)| *name).collect();
                    prop_assert_eq!(found, expected);
                }
            }
        }
    }

    #[test]
    fn it_stays_shallow_in_falling_order_and_after_removals() {
        let mut ranges = Ranges::default();
        let range = |number| (key(number), End::Open);
        (0..2_000).rev().for_each(|number| ranges.insert(&range(number), (1, 1)));
        (0..2_000).step_by(2).for_each(|number| ranges.remove(&range(number), (1, 1)));
        assert!(depth(&ranges.root) < 60, "{}", depth(&ranges.root));
        let mut open = Vec::from_iter(&ranges.root);
        while let Some(node) = open.pop() {
            let below = [&node.left, &node.right].into_iter().flatten();
            open.extend(below.inspect(|child| assert!(child.priority <= node.priority)));
        }
    }
}
