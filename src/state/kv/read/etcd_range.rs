//! Reads a complete range with its exact count, filtered and sorted, as etcd's API requires.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use quorate_protocol::wire::client::rights::Listing;
use quorate_protocol::wire::client::{KeyValue, Range};

use super::count_cache::KnownCount;
use super::old_revisions::{Entry, Past};
use crate::kv::data::ranges::Scanned;
use crate::kv::item::Item;
use crate::kv::read_budget::Allowance;
use crate::kv::value::{Lost, Value};

/// Sorting by value costs one extra step per this many bytes of a value.
const STEP_BYTES: u64 = 256;

/// A read of a range that is not limited by a page size. The entries are filtered, then sorted,
/// then limited. The count includes all keys in the range, regardless of the filters and the limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The keys and options. A `limit` of 0 means all entries, and `reverse` applies to `order`.
    pub range: Range,
    /// The field to sort by. Ties are broken by key, in ascending order.
    pub order: Order,
    /// Only entries that were last written at one of these revisions are returned.
    pub mod_revisions: RangeInclusive<u64>,
    /// Only entries that were created at one of these revisions are returned.
    pub create_revisions: RangeInclusive<u64>,
    /// If set, only the keys that it shows are returned, or counted.
    pub listing: Option<Listing>,
}

/// A range, and the large values that its entries lack.
type Listed = (Scanned, Vec<(usize, Value)>);

/// The field by which entries are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// The key's bytes.
    #[default]
    Key,
    /// The number of writes since the key was created.
    Version,
    /// The revision that created the key.
    CreateRevision,
    /// The revision that last wrote the key.
    ModRevision,
    /// The value's bytes.
    Value,
}

impl Selection {
    /// Selects `range` in order of the keys, without filters.
    #[must_use]
    pub fn of(range: Range) -> Self {
        let all = 0..=u64::MAX;
        Self {
            range,
            order: Order::Key,
            mod_revisions: all.clone(),
            create_revisions: all,
            listing: None,
        }
    }

    /// Returns `None` if reading the entries, or counting, takes more than `steps` steps.
    pub(in crate::kv) fn read(
        &self,
        past: &Past<'_>,
        known: Option<&KnownCount>,
        steps: u64,
    ) -> Option<Result<Listed, Lost>> {
        if self.range.count_only {
            let count = self.count(past, known, steps)?;
            return Some(Ok((Scanned { count, ..Scanned::default() }, Vec::new())));
        }
        let limit = usize::try_from(self.range.limit).ok().filter(|limit| *limit > 0);
        let limit = limit.unwrap_or(usize::MAX);
        let is_by_key = self.order == Order::Key;
        let needed = if is_by_key { limit.saturating_add(1) } else { usize::MAX };
        let allowance = Allowance::of(steps);
        let end = self.range.keys.end();
        let mut seen = 0;
        let mut found: Vec<Entry<'_>> = past
            .entries(self.range.keys.start(), end.as_deref(), self.range.reverse, &allowance)
            .inspect(|_| seen += 1)
            .filter(|(_, item)| self.admits(item))
            .take(needed)
            .collect();
        if self.order == Order::Value {
            // A read with a limit on its steps runs on a thread that must not wait for the disk.
            if steps < u64::MAX && found.iter().any(|(_, item)| !item.value.is_in_memory()) {
                return None;
            }
            allowance
                .spend(found.iter().map(|(_, item)| item.value.len() as u64 / STEP_BYTES).sum());
        }
        if allowance.is_spent() {
            return None;
        }
        let count = if found.len() < needed { seen } else { self.count(past, known, steps)? };
        let more = found.len() > limit;
        if self.order == Order::Value && found.iter().any(|(_, item)| item.value.verify().is_err())
        {
            return Some(Err(Lost));
        }
        if !is_by_key {
            self.sort_first(&mut found, limit);
        }
        found.truncate(limit);
        let entries = found.iter().map(|entry| self.entry(*entry)).collect();
        let values = found.iter().map(|(_, item)| &item.value).enumerate();
        let values =
            values.filter(|(_, value)| !self.range.keys_only && value.as_large().is_some());
        let values = values.map(|(position, value)| (position, value.clone())).collect();
        Some(Ok((Scanned { entries, count, more }, values)))
    }

    fn count(&self, past: &Past<'_>, known: Option<&KnownCount>, steps: u64) -> Option<u64> {
        let start = self.range.keys.start();
        let end = self.range.keys.end();
        let derived = known.and_then(|known| known.derive(past, start, end.as_deref(), steps));
        derived.or_else(|| {
            let allowance = Allowance::of(steps);
            let count = past.count(start, end.as_deref(), &allowance);
            (!allowance.is_spent()).then_some(count)
        })
    }

    fn admits(&self, item: &Item) -> bool {
        self.mod_revisions.contains(&item.mod_revision)
            && self.create_revisions.contains(&item.create_revision)
    }

    /// Keeps the first `limit` entries of the requested order, and sorts only those.
    fn sort_first(&self, found: &mut Vec<Entry<'_>>, limit: usize) {
        if found.len() > limit {
            found.select_nth_unstable_by(limit, |one, other| self.compare(*one, *other));
            found.truncate(limit);
        }
        found.sort_unstable_by(|one, other| self.compare(*one, *other));
    }

    fn compare(&self, (key, item): Entry<'_>, (other_key, other): Entry<'_>) -> Ordering {
        let ascending = match self.order {
            Order::Key => key.cmp(other_key),
            Order::Version => item.version.cmp(&other.version),
            Order::CreateRevision => item.create_revision.cmp(&other.create_revision),
            Order::ModRevision => item.mod_revision.cmp(&other.mod_revision),
            Order::Value => match item.value.as_small().zip(other.value.as_small()) {
                Some((one, other)) => one.cmp(other),
                None => item.value.read().ok().cmp(&other.value.read().ok()),
            },
        };
        let ordering = if self.range.reverse { ascending.reverse() } else { ascending };
        ordering.then_with(|| key.cmp(other_key))
    }

    fn entry(&self, (key, item): Entry<'_>) -> KeyValue {
        let key = key.bytes();
        let has_value = !self.range.keys_only && item.value.as_large().is_none();
        if has_value { item.entry(key) } else { item.entry_without_value(key) }
    }
}
