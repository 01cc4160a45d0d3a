//! Extends the sequential model to ranges and transactions, on a store whose every revision is known.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Compare, EventKind, Events, KeyRange, KeyValue, Op, Range, Success, Target, Transaction,
};

use super::model::{self, Effect, Entry, Span, State};

/// The keys that one revision changes, each with its new state.
pub(super) type Changed = BTreeMap<Bytes, State>;

/// Every state that each key has had, with the revision at which it began.
#[derive(Debug, Default)]
pub(super) struct Past(BTreeMap<Bytes, Vec<(u64, State)>>);

impl Past {
    /// Adds the next revision, and returns what it changes.
    pub(super) fn add(&mut self, change: &Events) -> Changed {
        let mut changed = Changed::new();
        for event in &change.events {
            let state = (event.kind == EventKind::Put).then(|| Entry::of(&event.entry));
            let key = &event.entry.key;
            self.0.entry(key.clone()).or_default().push((change.revision, state.clone()));
            changed.insert(key.clone(), state);
        }
        changed
    }

    pub(super) fn at(&self, key: &Bytes, revision: u64) -> State {
        let states = self.0.get(key)?;
        let known = states.partition_point(|(since, _)| *since <= revision);
        states.get(known.checked_sub(1)?)?.1.clone()
    }
}

/// The store at one revision, with the writes of one operation on top.
#[derive(Debug)]
pub(super) struct DraftModel<'a> {
    past: &'a Past,
    revision: u64,
    pub(super) changed: Changed,
}

impl<'a> DraftModel<'a> {
    pub(super) fn at(past: &'a Past, revision: u64) -> Self {
        Self { past, revision, changed: Changed::new() }
    }

    /// Executes an operation. Returns `false` if it fails, or if it would not give this answer.
    pub(super) fn execute(&mut self, op: &Op, reported: Option<&Success>) -> bool {
        match op {
            Op::Transaction(transaction) => self.transact(transaction, reported),
            Op::Range(range) => reported.is_none_or(|reported| self.is_page(range, reported)),
            Op::DeleteRange(delete) => {
                let found = self.entries(&delete.keys);
                self.changed.extend(found.iter().map(|(key, _)| (key.clone(), None)));
                reported.is_none_or(|reported| {
                    matches!(reported, Success::DeleteRange { deleted, previous, .. }
                        if *deleted == found.len() as u64
                            && previous.as_deref().map(pairs) == delete.return_previous.then_some(found))
                })
            }
            _ => op.key().is_some_and(|key| self.on_key(key, op, reported)),
        }
    }

    /// Ends a lease, which deletes its keys.
    pub(super) fn end_lease(&mut self, lease: u64) {
        let all = self.entries(&KeyRange::all()).into_iter();
        let attached = all.filter(|(_, entry)| entry.lease == lease);
        self.changed.extend(attached.map(|(key, _)| (key, None)));
    }

    fn on_key(&mut self, key: &Bytes, op: &Op, reported: Option<&Success>) -> bool {
        let before = match op {
            Op::Get(get) if get.revision != 0 => self.past.at(key, get.revision),
            _ => self.get(key),
        };
        let next = Span::exact(self.revision + 1);
        let effect = model::effect(op, reported, &before);
        let is_right = effect != Effect::Refuse
            && reported.is_none_or(|reported| model::step(op, reported, &before, next).is_some());
        if effect.writes(&before) {
            self.changed.insert(key.clone(), effect.apply(&before, next));
        }
        is_right
    }

    fn transact(&mut self, transaction: &Transaction, reported: Option<&Success>) -> bool {
        let mut verdicts = transaction.compare.iter().map(|compare| self.holds(compare));
        let Some(holds) = verdicts.find(|it| *it != Some(true)).unwrap_or(Some(true)) else {
            return false;
        };
        let ops = if holds { &transaction.success } else { &transaction.failure };
        match reported {
            None => ops.iter().all(|op| self.execute(op, None)),
            Some(Success::Transaction { succeeded, results, .. }) => {
                *succeeded == holds
                    && results.len() == ops.len()
                    && ops
                        .iter()
                        .zip(results)
                        .all(|(op, reported)| self.execute(op, Some(reported)))
            }
            Some(_) => false,
        }
    }

    /// `None` if the condition needs a number and the value is none.
    fn holds(&self, Compare { key, relation, target }: &Compare) -> Option<bool> {
        let found = self.get(key);
        let number = |given, field: fn(&Entry) -> u64| {
            relation.holds(&found.as_ref().map_or(0, field), given)
        };
        Some(match target {
            Target::Value(given) => {
                found.as_ref().is_some_and(|entry| relation.holds(&entry.value, given))
            }
            Target::Version(given) => number(given, |entry| entry.version),
            Target::CreateRevision(given) => number(given, |entry| entry.created.low),
            Target::ModRevision(given) => number(given, |entry| entry.modified.low),
            Target::Lease(given) => number(given, |entry| entry.lease),
            Target::Number(given) => match &found {
                Some(entry) => relation.holds(&model::parsed(&entry.value)?, given),
                None => false,
            },
        })
    }

    /// Whether the answer has the range's first entries. A page may end before the limit.
    fn is_page(&self, range: &Range, reported: &Success) -> bool {
        let Success::Range { entries, count, more, .. } = reported else { return false };
        let mut all = match range.revision {
            0 => self.entries(&range.keys),
            revision => Self::at(self.past, revision).entries(&range.keys),
        };
        if range.reverse {
            all.reverse();
        }
        if range.keys_only {
            all.iter_mut().for_each(|(_, entry)| entry.value.clear());
        }
        let is_within_limit = range.limit == 0 || entries.len() as u64 <= range.limit;
        *count == all.len() as u64
            && all.starts_with(&pairs(entries))
            && is_within_limit
            && entries.is_empty() == (range.count_only || all.is_empty())
            && *more == (!range.count_only && entries.len() < all.len())
    }

    fn get(&self, key: &Bytes) -> State {
        self.changed.get(key).cloned().unwrap_or_else(|| self.past.at(key, self.revision))
    }

    /// The existing keys of a range, in order.
    fn entries(&self, keys: &KeyRange) -> Vec<(Bytes, Entry)> {
        let end = keys.end();
        let is_inside = |key: &&Bytes| end.as_ref().is_none_or(|end| *key < end);
        let from = keys.start().clone()..;
        let known = self.past.0.range(from.clone()).map(|(key, _)| key).take_while(is_inside);
        let new = self.changed.range(from).map(|(key, _)| key).take_while(is_inside);
        let existing = known.chain(new).filter_map(|key| Some((key.clone(), self.get(key)?)));
        existing.collect::<BTreeMap<_, _>>().into_iter().collect()
    }
}

/// Whether the answer shows that the operation increased the revision.
#[must_use]
pub fn has_written(op: &Op, reported: &Success) -> bool {
    match (op, reported) {
        (Op::Transaction(transaction), Success::Transaction { succeeded, results, .. }) => {
            let ops = if *succeeded { &transaction.success } else { &transaction.failure };
            ops.iter().zip(results).any(|(op, reported)| has_written(op, reported))
        }
        (Op::DeleteRange(_), Success::DeleteRange { deleted, .. }) => *deleted > 0,
        _ => model::has_written(op, reported),
    }
}

fn pairs(entries: &[KeyValue]) -> Vec<(Bytes, Entry)> {
    entries.iter().map(|entry| (entry.key.clone(), Entry::of(entry))).collect()
}
