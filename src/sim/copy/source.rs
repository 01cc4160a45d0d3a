//! A model of the store that is copied. It remembers every change, also the compacted ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_state::kv::copy::Version;

use crate::chance::Chance;

const KEYS: u64 = 12;
const LEASES: u64 = 4;

pub(super) struct SourceModel {
    pub(super) revision: u64,
    pub(super) compacted: u64,
    /// The times to live, in milliseconds.
    pub(super) leases: BTreeMap<u64, u64>,
    changes: Vec<Version>,
}

impl SourceModel {
    pub(super) fn new() -> Self {
        Self { revision: 1, compacted: 0, leases: BTreeMap::new(), changes: Vec::new() }
    }

    pub(super) fn keys_at(&self, revision: u64) -> BTreeMap<Bytes, Version> {
        let changes = self.between(0, revision).iter();
        let mut keys: BTreeMap<_, _> = changes.map(|it| (it.key.clone(), it.clone())).collect();
        keys.retain(|_, version| !version.is_removal());
        keys
    }

    pub(super) fn between(&self, after: u64, until: u64) -> &[Version] {
        let end_of = |revision| self.changes.partition_point(|it| it.mod_revision <= revision);
        self.changes.get(end_of(after)..end_of(until)).unwrap_or_default()
    }

    pub(super) fn act(&mut self, chance: &mut Chance) {
        let lease = chance.between(1, LEASES);
        let first = chance.below(KEYS);
        let keys = key(first)..key(first + chance.between(1, 5));
        match chance.below(20) {
            0 => self.compacted = chance.between(self.compacted, self.revision),
            1 | 2 => _ = self.leases.entry(lease).or_insert(chance.between(1, 3) * 1_000),
            3 if self.leases.remove(&lease).is_some() => self.remove(|it| it.lease == lease),
            4 | 5 => self.remove(|it| keys.contains(&it.key)),
            6 => self.remove(|it| [&keys.start, &keys.end].contains(&&it.key)),
            _ => self.put(first..first + chance.between(1, 2), lease, chance.draw()),
        }
    }

    fn put(&mut self, keys: std::ops::Range<u64>, lease: u64, value: u64) {
        let current = self.keys_at(self.revision);
        self.revision += 1;
        for key in keys.map(key) {
            let before = current.get(&key);
            self.changes.push(Version {
                value: value.to_string().into(),
                create_revision: before.map_or(self.revision, |it| it.create_revision),
                mod_revision: self.revision,
                version: before.map_or(1, |it| it.version + 1),
                lease: if self.leases.contains_key(&lease) { lease } else { 0 },
                key,
            });
        }
    }

    fn remove(&mut self, is_chosen: impl Fn(&Version) -> bool) {
        let revision = self.revision + 1;
        for version in self.keys_at(self.revision).into_values().filter(is_chosen) {
            self.changes.push(Version::removal(version.key, revision));
            self.revision = revision;
        }
    }
}

fn key(number: u64) -> Bytes {
    format!("k{number:02}").into()
}
