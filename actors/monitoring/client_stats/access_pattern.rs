//! Finds what a client mostly does, from its samples.

use std::collections::BTreeMap;

use super::counters::Tally;
use super::printable::printable;
use super::report::{AccessPattern, Rates};
use super::request_summary::{Activity, Reach, shared_length};
use super::samples::Sample;

/// The characters that usually separate the parts of a key.
const SEPARATORS: &[u8] = b"/:.-_";

impl AccessPattern {
    pub(super) fn of(activity: &Activity) -> Self {
        Self {
            operation: activity.operation.to_owned(),
            key: (activity.reach != Reach::Nothing).then(|| printable(&activity.key)),
            is_prefix: activity.reach == Reach::Prefix,
        }
    }
}

/// What these connections mostly do. If they make no requests, the result is a watch that they
/// hold.
pub(super) fn pattern(tallies: &[&Tally], rates: &Rates) -> Option<AccessPattern> {
    let watched = tallies.iter().find_map(|tally| tally.watched.as_ref());
    let watched = watched.filter(|_| rates.watches > 0);
    mostly(tallies.iter().flat_map(|tally| tally.samples()))
        .or_else(|| watched.map(AccessPattern::of))
}

/// The most frequent operation, with the key or the longest prefix that most of its requests have.
pub(super) fn mostly<'a>(samples: impl Iterator<Item = &'a Sample>) -> Option<AccessPattern> {
    let mut operations: BTreeMap<&str, Vec<&Sample>> = BTreeMap::new();
    for sample in samples {
        operations.entry(sample.activity.operation).or_default().push(sample);
    }
    let mut samples = operations.into_values().max_by_key(|all| weight(all, |_| true))?;
    // If more than half of the keys share a prefix, the median key has it too.
    samples.sort_by_key(|sample| &sample.activity.key);
    let total = weight(&samples, |_| true);
    let mut before = 0;
    let middle = samples.iter().find(|sample| {
        before += sample.weight;
        2 * before > total
    });
    let middle = &middle?.activity;
    if 2 * weight(&samples, |other| other.key == middle.key) > total {
        return Some(AccessPattern::of(middle));
    }
    let is_common = |length: &usize| {
        3 * weight(&samples, |other| shared_length(&other.key, &middle.key) >= *length) > 2 * total
    };
    let common = (1..=middle.key.len()).take_while(is_common).count();
    let separator = middle.key[..common].iter().rposition(|byte| SEPARATORS.contains(byte));
    let key = middle.key.slice(..separator.map_or(common, |index| index + 1));
    Some(AccessPattern::of(&Activity { key, reach: Reach::Prefix, ..*middle }))
}

fn weight(samples: &[&Sample], counts: impl Fn(&Activity) -> bool) -> u64 {
    samples.iter().filter(|sample| counts(&sample.activity)).map(|sample| sample.weight).sum()
}
