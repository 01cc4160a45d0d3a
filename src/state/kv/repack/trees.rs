//! Gives a tree new nodes, by removing a range of entries and inserting them again. That also drops
//! the clones of old keys that its inner nodes keep.
//!
//! Each function rebuilds the entries just before `end`, where `None` is the end of the tree. It
//! lowers `end`, and returns whether entries may be left. `renew` must return an equal entry.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::mover::Mover;

/// How many entries one step rebuilds.
const STEP_ENTRIES: usize = 256;

pub(in crate::kv) fn rebuild_map<K, V>(
    map: &mut OrdMap<K, V>,
    end: &mut Option<K>,
    mover: &mut Mover,
    renew: impl Fn(&K, &V) -> (K, V),
) -> bool
where
    K: Ord + Clone + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    let old = map.clone();
    let entries: Vec<_> = old.range(before(end.take())).rev().take(STEP_ENTRIES).collect();
    entries.iter().for_each(|(key, _)| drop(map.remove(*key)));
    map.extend(entries.iter().rev().map(|(key, value)| renew(key, value)));
    *end = entries.last().map(|(key, _)| (*key).clone());
    mover.vacated.others.push(Arc::new(old));
    end.is_some()
}

pub(in crate::kv) fn rebuild_set<K: Ord + Clone + Send + Sync + 'static>(
    set: &mut OrdSet<K>,
    end: &mut Option<K>,
    mover: &mut Mover,
    renew: impl Fn(&K) -> K,
) -> bool {
    let old = set.clone();
    let keys: Vec<_> = old.range(before(end.take())).rev().take(STEP_ENTRIES).collect();
    keys.iter().for_each(|key| drop(set.remove(*key)));
    set.extend(keys.iter().rev().map(|key| renew(key)));
    *end = keys.last().copied().cloned();
    mover.vacated.others.push(Arc::new(old));
    end.is_some()
}

fn before<K>(end: Option<K>) -> (Bound<K>, Bound<K>) {
    (Bound::Unbounded, end.map_or(Bound::Unbounded, Bound::Excluded))
}
