//! Adds up the samples of all clients by key and by prefix.

use std::collections::{BTreeMap, HashMap};

use super::printable::printable;
use super::report::{Busy, Who};
use super::request_summary::Reach;
use super::samples::Sample;

/// The most prefixes of one key that are counted, shortest first.
const DEPTH: usize = 6;
/// A key needs this many samples to be listed. A sample stands for many requests, so one alone could
/// make a rare key look busy.
const FEWEST_SAMPLES: usize = 3;
/// A prefix is left out if a longer prefix accounts for at least this fraction of its requests.
const EXPLAINED: f64 = 0.9;

/// The rates of keys, or of prefixes. Add all samples of a client before those of the next.
#[derive(Default)]
pub(super) struct Usage<'a>(HashMap<&'a [u8], Use<'a>>);

#[derive(Default)]
struct Use<'a> {
    reads_per_s: f64,
    writes_per_s: f64,
    samples: usize,
    /// The client that was added last, and the one with the highest rate.
    latest: Option<(&'a Who, f64)>,
    busiest: Option<(&'a Who, f64)>,
}

impl<'a> Usage<'a> {
    /// Counts a sample for its key, if it has one.
    pub(super) fn add_key(&mut self, who: &'a Who, sample: &'a Sample, per_s: f64) {
        if sample.activity.reach == Reach::Key {
            self.0.entry(&sample.activity.key).or_default().add(who, sample, per_s);
        }
    }

    /// Counts a sample for each folder above it, and for its own prefix.
    pub(super) fn add_prefixes(&mut self, who: &'a Who, sample: &'a Sample, per_s: f64) {
        let key = &sample.activity.key;
        let is_prefix = sample.activity.reach == Reach::Prefix;
        let folders = (2..=key.len()).filter(|end| b"/:".contains(&key[end - 1]));
        let folders = folders.filter(|end| !is_prefix || *end < key.len()).take(DEPTH);
        for end in folders.chain(is_prefix.then_some(key.len())) {
            self.0.entry(&key[..end]).or_default().add(who, sample, per_s);
        }
    }

    pub(super) fn busiest(self, most: usize) -> Vec<Busy> {
        let mut all: Vec<_> = self.0.into_iter().collect();
        all.retain(|(_, used)| used.samples >= FEWEST_SAMPLES);
        let rate = |used: &Use<'_>| used.reads_per_s + used.writes_per_s;
        all.sort_by(|a, b| rate(&b.1).total_cmp(&rate(&a.1)).then(a.0.cmp(b.0)));
        let rows = all.into_iter().take(most).filter_map(|(key, used)| {
            let (client, client_requests_per_s) = used.busiest?;
            let Use { reads_per_s, writes_per_s, .. } = used;
            let key = printable(key);
            let client = client.clone();
            Some(Busy { key, reads_per_s, writes_per_s, client, client_requests_per_s })
        });
        rows.collect()
    }
}

impl<'a> Use<'a> {
    fn add(&mut self, who: &'a Who, sample: &Sample, per_s: f64) {
        let rate =
            if sample.activity.is_write { &mut self.writes_per_s } else { &mut self.reads_per_s };
        *rate += per_s;
        self.samples += 1;
        let earlier = self.latest.filter(|(latest, _)| std::ptr::eq(*latest, who));
        let own = per_s + earlier.map_or(0.0, |(_, rate)| rate);
        self.latest = Some((who, own));
        if self.busiest.is_none_or(|(_, most)| own > most) {
            self.busiest = self.latest;
        }
    }
}

impl Busy {
    fn requests_per_s(&self) -> f64 {
        self.reads_per_s + self.writes_per_s
    }
}

/// Adds up the rows of several nodes, busiest first.
pub(super) fn merged(rows: Vec<Busy>) -> Vec<Busy> {
    let mut all: BTreeMap<String, Busy> = BTreeMap::new();
    for mut row in rows {
        if let Some(known) = all.remove(&row.key) {
            row.reads_per_s += known.reads_per_s;
            row.writes_per_s += known.writes_per_s;
            if known.client_requests_per_s > row.client_requests_per_s {
                row.client = known.client;
                row.client_requests_per_s = known.client_requests_per_s;
            }
        }
        all.insert(row.key.clone(), row);
    }
    let mut all: Vec<Busy> = all.into_values().collect();
    all.sort_by(|a, b| b.requests_per_s().total_cmp(&a.requests_per_s()));
    all
}

/// Leaves out each prefix that is busy only because of a longer prefix below it.
pub(super) fn most_specific(prefixes: &[Busy]) -> Vec<Busy> {
    // The empty prefix counts only requests for all keys, so no longer prefix can explain it.
    let explains = |inner: &Busy, outer: &Busy| {
        (1..inner.key.len()).contains(&outer.key.len())
            && inner.key.starts_with(&outer.key)
            && outer.key.ends_with(['/', ':'])
            && inner.requests_per_s() >= EXPLAINED * outer.requests_per_s()
    };
    let stays = |outer: &&Busy| !prefixes.iter().any(|inner| explains(inner, outer));
    prefixes.iter().filter(stays).cloned().collect()
}
