//! Generates the benchmark's operations, and tracks the revisions that later operations depend on.

use std::collections::HashMap;

use bytes::Bytes;
use quorate_client::{Error, Success, Txn};
use quorate_protocol::wire::client::{Append, CompareAndSwap, Expect, Get, Op, Put};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use super::keys::Keys;
use super::measurements::Ended;
use super::options::Operation;
use super::settings::{APPENDED_BYTES, Settings};

/// What `txn` adds to a key to name the second key that it writes.
pub(super) const SECOND_KEY: &[u8] = b"+";

/// The details of a request that are needed to interpret its reply.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Asked {
    /// The key's number.
    key: u64,
    pub(super) is_read: bool,
}

/// The operations of a benchmark, one after the other.
#[derive(Debug)]
pub(super) struct Workload {
    settings: Settings,
    keys: Keys,
    value: Bytes,
    /// For `cas` and `txn`, the last known revision of each key. For `append`, the keys that are
    /// full.
    revisions: HashMap<u64, u64>,
}

impl Workload {
    pub(super) fn new(settings: &Settings, seed: u64) -> Self {
        Self {
            settings: settings.clone(),
            keys: Keys::new(settings, seed),
            value: value(settings.value_bytes, seed).into(),
            revisions: HashMap::new(),
        }
    }

    /// The next operation.
    pub(super) fn next(&mut self) -> (Asked, Op) {
        let key = self.keys.next();
        let is_read = match self.settings.what {
            Operation::Get => true,
            Operation::Mixed => self.keys.random.random_range(0..100) < self.settings.reads,
            Operation::Put | Operation::Append | Operation::Cas => false,
            Operation::Txn | Operation::Watch => false,
        };
        (Asked { key, is_read }, if is_read { self.get(key) } else { self.write(key) })
    }

    /// Sets a key.
    pub(super) fn put(&mut self, key: u64) -> Op {
        let key = self.keys.bytes(key);
        let value = self.value.clone();
        Op::Put(Put { key, value, ..Put::default() })
    }

    /// Records the revision of a key written by the prefill.
    pub(super) fn filled(&mut self, key: u64, written: &Success) {
        if let (Operation::Cas | Operation::Txn, Success::Put { revision, .. }) =
            (self.settings.what, written)
        {
            self.revisions.insert(key, *revision);
        }
    }

    fn get(&mut self, key: u64) -> Op {
        let key = self.keys.bytes(key);
        Op::Get(Get { key, consistency: self.settings.consistency, ..Get::default() })
    }

    fn write(&mut self, number: u64) -> Op {
        match self.settings.what {
            Operation::Put | Operation::Mixed | Operation::Get | Operation::Watch => {
                self.put(number)
            }
            Operation::Append => {
                let key = self.keys.bytes(number);
                let value = self.value.clone();
                // An earlier append filled this value, so reset it.
                if self.revisions.remove(&number).is_some() {
                    return Op::Put(Put { key, value, ..Put::default() });
                }
                Op::Append(Append { key, value })
            }
            Operation::Cas => {
                let expect = Expect::ModRevision(self.revision(number));
                let key = self.keys.bytes(number);
                let value = Some(self.value.clone());
                Op::CompareAndSwap(CompareAndSwap { key, expect, value })
            }
            Operation::Txn => {
                // No condition refers to the second key, so writing it causes no conflicts.
                let key = self.keys.bytes(number);
                let other = [&key[..], SECOND_KEY].concat();
                Txn::new()
                    .if_mod_revision(key.clone(), self.revision(number))
                    .put(key.clone(), self.value.clone())
                    .put(other, self.value.clone())
                    .otherwise()
                    .get(key)
                    .into()
            }
        }
    }

    fn revision(&self, key: u64) -> u64 {
        self.revisions.get(&key).copied().unwrap_or(0)
    }

    /// Classifies a reply, and records the key's revision.
    pub(super) fn answered(&mut self, asked: Asked, answer: Result<Success, Error>) -> Ended {
        match answer {
            Err(error) => Ended::Failed(error),
            Ok(Success::Get { entry: None, .. }) => Ended::NotFound,
            Ok(Success::CompareAndSwap { swapped, entry, .. }) => {
                let now = entry.map_or(0, |entry| entry.mod_revision);
                let known = self.revisions.entry(asked.key).or_default();
                // Answers may overtake each other.
                *known = now.max(*known);
                if swapped { Ended::Done } else { Ended::Conflict }
            }
            Ok(Success::Transaction { succeeded, revision, results, .. }) => {
                let seen = match results.first() {
                    Some(Success::Get { entry, .. }) => {
                        entry.as_ref().map_or(0, |entry| entry.mod_revision)
                    }
                    Some(_) | None => revision,
                };
                let known = self.revisions.entry(asked.key).or_default();
                *known = seen.max(*known);
                if succeeded { Ended::Done } else { Ended::Conflict }
            }
            Ok(Success::Append { length, revision, .. }) => {
                if length >= APPENDED_BYTES {
                    self.revisions.insert(asked.key, revision);
                }
                Ended::Done
            }
            Ok(_) => Ended::Done,
        }
    }
}

/// The value that a run writes. A shorter value is the start of a longer one.
pub(super) fn value(bytes: usize, seed: u64) -> Vec<u8> {
    let mut value = vec![0; bytes];
    SmallRng::seed_from_u64(seed).fill_bytes(&mut value);
    value
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_protocol::wire::client::KeyValue;

    use super::super::settings::parsed;
    use super::*;

    fn workload(words: &str) -> Workload {
        Workload::new(&parsed(words).unwrap(), 1)
    }

    fn swap(swapped: bool, mod_revision: u64) -> Result<Success, Error> {
        let key = Bytes::new();
        let value = Bytes::new();
        let entry = KeyValue { key, value, create_revision: 1, mod_revision, version: 1, lease: 0 };
        Ok(Success::CompareAndSwap { revision: 99, index: 1, swapped, entry: Some(entry) })
    }

    #[test]
    fn mixed_reads_as_often_as_asked() {
        for (percent, range) in [(0, 0..1), (70, 6_700..7_300), (100, 10_000..10_001)] {
            let mut workload = workload(&format!("mixed --reads {percent}"));
            let reads = (0..10_000).filter(|_| {
                let (asked, op) = workload.next();
                assert_eq!(asked.is_read, !op.is_write());
                asked.is_read
            });
            let reads = reads.count();
            assert!(range.contains(&reads), "{percent} %: {reads}");
        }
    }

    #[test]
    fn a_conditional_write_expects_what_was_seen_last() {
        let mut workload = workload("cas --keys 1");
        let mut expected = |answer| {
            let (asked, op) = workload.next();
            let Op::CompareAndSwap(swap) = op else { panic!("{op:?}") };
            (swap.expect, workload.answered(asked, answer))
        };
        assert_matches!(expected(swap(false, 7)), (Expect::ModRevision(0), Ended::Conflict));
        assert_matches!(expected(swap(true, 9)), (Expect::ModRevision(7), Ended::Done));
        assert_matches!(expected(swap(false, 8)), (Expect::ModRevision(9), Ended::Conflict));
        let gone = Error::Unreachable { reason: "gone".to_owned() };
        assert_matches!(expected(Err(gone)), (Expect::ModRevision(9), Ended::Failed(_)));
    }

    #[test]
    fn a_full_value_is_reset() {
        let mut workload = workload("append --keys 1");
        let mut next = |length| {
            let (asked, op) = workload.next();
            workload.answered(asked, Ok(Success::Append { revision: 3, index: 1, length }));
            op.name()
        };
        let names = [256, APPENDED_BYTES, 256, 512].map(&mut next);
        assert_eq!(names, ["append", "append", "put", "append"]);
    }

    #[test]
    fn a_missing_key_is_counted_as_not_found() {
        let mut workload = workload("get");
        let (asked, _) = workload.next();
        let nothing = Ok(Success::Get { revision: 1, index: 1, entry: None });
        assert_matches!(workload.answered(asked, nothing), Ended::NotFound);
    }
}
