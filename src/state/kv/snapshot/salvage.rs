//! Builds a state from the records of a damaged checkpoint, for `quorate recover`.
//!
//! Records have no hashes of their own, and the header has only the hash of all. If that differs,
//! each bit of each key is tried in turn. The hash has 64 bits, so only the right bit makes it match.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use xxhash_rust::xxh3::xxh3_64;

use super::builder::{Builder, Built};
use crate::kv::digest;
use crate::kv::item::Item;
use crate::kv::record::{self, Name, RecordError};
use crate::kv::state_machine::StateMachine;
use crate::kv::value::encoding::Form;
use crate::kv::value::files::ValueStore;
use crate::kv::value::find_flipped_bit;

/// The longest value whose bits are tried. The time for a value grows with the square of its length.
const LONGEST_SEARCHED: usize = 4_096;

/// What was wrong with the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// A bit of this key had flipped, and is corrected.
    Corrected(Bytes),
    /// The keys between these two could not be read. `None` stands for the first or the last key.
    Unreadable(Option<Bytes>, Option<Bytes>),
    /// This many keys are missing.
    MissingKeys(u64),
    /// Sessions or leases are missing.
    MissingSessions,
    /// All records are there, but one of them is wrong.
    WrongHash,
}

/// Collects the records of a state, in any order.
#[derive(Debug, Default)]
pub struct Salvager {
    records: BTreeMap<Vec<u8>, Vec<u8>>,
    unreadable: Vec<Flaw>,
}

impl Salvager {
    /// Adds or replaces a record, or removes it if it has no value.
    pub fn set(&mut self, name: &[u8], value: Option<&[u8]>) {
        match value {
            Some(value) => self.records.insert(name.to_vec(), value.to_vec()),
            None => self.records.remove(name),
        };
    }

    /// Notes that the records between two names cannot be read. `None` stands for the end.
    pub fn skip(&mut self, after: &[u8], before: Option<&[u8]>) {
        let key = |name| match Name::parse(name) {
            Some(Name::Key(key)) => Some(Bytes::copy_from_slice(key)),
            _ => None,
        };
        if after.first().is_none_or(|kind| *kind <= record::KEY) {
            self.unreadable.push(Flaw::Unreadable(key(after), before.and_then(key)));
        }
    }

    /// Returns the state and its flaws. A state with flaws may lack its history.
    ///
    /// # Errors
    /// If there is no usable header.
    pub fn finish(
        mut self,
        files: &Arc<dyn ValueStore>,
    ) -> Result<(StateMachine, Vec<Flaw>), RecordError> {
        let Built { mut state, counts: [there, wanted], hash } = self.build(files)?;
        let mut flaws = Vec::new();
        if there[0] < wanted[0] {
            flaws.append(&mut self.unreadable);
            flaws.push(Flaw::MissingKeys(wanted[0] - there[0]));
        }
        if there[1..4] != wanted[1..4] {
            flaws.push(Flaw::MissingSessions);
        }
        if flaws.is_empty() && state.hash() != hash {
            flaws.push(self.correct(&state, hash).map_or(Flaw::WrongHash, Flaw::Corrected));
            drop(state);
            state = self.build(files)?.state;
        }
        if there[4] != wanted[4] {
            state.forget_history();
        }
        Ok((state, flaws))
    }

    /// Leaves out the records that cannot be decoded. The counts show that.
    fn build(&self, files: &Arc<dyn ValueStore>) -> Result<Built, RecordError> {
        let mut builder = Builder::of_checkpoint(Arc::clone(files));
        for (name, value) in &self.records {
            let added = builder.add(name, value);
            if builder.position().is_none() {
                added?;
            }
        }
        builder.build()
    }

    /// Finds the bit that gives the state this hash, flips it in its record, and returns the key.
    fn correct(&mut self, state: &StateMachine, hash: u64) -> Option<Bytes> {
        let members = digest::membership(state.membership());
        let (wrong, (key, item)) =
            state.data().from(Bound::Unbounded).find_map(|(key, item)| {
                let mut tally = state.totals().tally();
                let others = tally.hash.wrapping_sub(item.hash);
                let fits = |item_hash| {
                    tally.hash = others.wrapping_add(item_hash);
                    state.totals().hash_with(tally, members) == hash
                };
                Some((key, with_one_bit_flipped(key, item, fits)?))
            })?;
        self.set(&record::key_name(wrong), None);
        self.set(&record::key_name(&key), Some(&item.encode(Form::Placed)));
        Some(key.into())
    }
}

/// The key and the item that differ from these in one bit, and whose hash fits.
fn with_one_bit_flipped(
    key: &[u8],
    item: &Item,
    mut fits: impl FnMut(u64) -> bool,
) -> Option<(Vec<u8>, Item)> {
    let numbers = item.numbers();
    let [length, hash] = [item.value.len() as u64, item.value.hash()];
    if let Some(key) =
        find_flipped_bit(key, |key| fits(digest::entry(key, [length, hash], numbers)))
    {
        return Some((key, item.clone()));
    }
    for bit in 0..256 {
        let mut numbers = numbers;
        *numbers.get_mut(bit / 64)? ^= 1 << (bit % 64);
        if fits(digest::entry(key, [length, hash], numbers)) {
            let [create_revision, mod_revision, version, lease] = numbers;
            let lease = LeaseId::new(lease);
            let item = Item { create_revision, mod_revision, version, lease, ..item.clone() };
            return Some((key.to_vec(), item));
        }
    }
    let value = item.value.in_memory().filter(|value| value.len() <= LONGEST_SEARCHED)?;
    let value = find_flipped_bit(&value, |value| {
        fits(digest::entry(key, [length, xxh3_64(value)], numbers))
    })?;
    Some((key.to_vec(), Item { value: crate::kv::Value::copied(&value), ..item.clone() }))
}
