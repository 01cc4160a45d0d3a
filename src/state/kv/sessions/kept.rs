//! The form in which a node holds a cached reply in memory.
//!
//! All versions must agree on a reply's counted size, which leaves out most of what a list takes: an
//! entry has two allocations, and a transaction's step over 100 bytes even without an entry. So a
//! result with a list is packed into one string. Long keys and values stay shared with the data.
//!
//! The form is local to this process. It is neither stored, nor sent, nor hashed.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use quorate_protocol::wire::client::{KeyValue, OpResult, Success};

use super::session::BARRED;
use crate::kv::record::{decode_reply, encode_reply};

/// A transaction with more steps is packed.
const FEW_STEPS: usize = 2;

/// Keys and values up to this length are copied, because sharing one takes as much memory.
const COPIED_BYTES: usize = 64;

// Each result begins with one of these, doubled, plus one for its flag.
const PUT: u8 = 0;
const APPEND: u8 = 1;
const GET: u8 = 2;
const DELETE: u8 = 3;
const SWAP: u8 = 4;
const INCREMENT: u8 = 5;
const RANGE: u8 = 6;
const DELETE_RANGE: u8 = 7;
const TRANSACTION: u8 = 8;
/// Any other result follows in its stored form.
const STORED: u8 = 9;

/// The result of a write, as its session keeps it.
#[derive(Clone, Debug)]
pub(in crate::kv) enum Kept {
    Whole(OpResult),
    Packed(Arc<Packed>),
}

/// A successful result with a list.
#[derive(Debug)]
pub(in crate::kv) struct Packed {
    /// The revision and the index, which all steps have in common.
    at: (u64, u64),
    bytes: Box<[u8]>,
    /// The long keys and values, in order.
    shared: Box<[Bytes]>,
}

impl Kept {
    pub(super) fn of(result: &OpResult) -> Self {
        if let Ok(
            success @ (Success::Transaction { revision, index, .. }
            | Success::DeleteRange { revision, index, .. }),
        ) = result
            && !is_small(success)
        {
            let at = (*revision, *index);
            let mut packer = Packer { at, bytes: Vec::with_capacity(256), shared: Vec::new() };
            packer.success(success);
            // A copy, because an allocator may keep the spare room of a vector that shrinks.
            let bytes = packer.bytes.as_slice().into();
            return Self::Packed(Arc::new(Packed { at, bytes, shared: packer.shared.into() }));
        }
        Self::Whole(result.clone())
    }

    /// The result that was kept.
    pub(super) fn get(&self) -> OpResult {
        match self {
            Self::Whole(result) => result.clone(),
            Self::Packed(packed) => {
                let Packed { at, bytes, shared } = &**packed;
                Ok(Unpacker { at: *at, bytes, shared: shared.iter() }.success())
            }
        }
    }

    pub(super) fn is_barred(&self) -> bool {
        matches!(self, Self::Whole(Ok(success)) if *success == BARRED)
    }

    /// The length of the packed string or the message. Nothing else can far exceed the counted size.
    pub(super) fn own_bytes(&self) -> u64 {
        match self {
            Self::Whole(Ok(_)) => 0,
            Self::Whole(Err(failure)) => failure.message.len() as u64,
            Self::Packed(packed) => packed.bytes.len() as u64,
        }
    }
}

/// Whether packing would save too little to be worth its time.
fn is_small(success: &Success) -> bool {
    let is_flat = |step: &Success| {
        if let Success::Range { entries, .. }
        | Success::DeleteRange { previous: Some(entries), .. } = step
        {
            return entries.len() <= 1;
        }
        !matches!(step, Success::Transaction { .. })
    };
    if let Success::Transaction { results, .. } = success {
        return results.len() <= FEW_STEPS && results.iter().all(is_flat);
    }
    is_flat(success)
}

struct Packer {
    at: (u64, u64),
    bytes: Vec<u8>,
    shared: Vec<Bytes>,
}

impl Packer {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the stored form holds any result")]
    fn success(&mut self, success: &Success) {
        let at = self.at;
        let is_common = |revision: &u64, index: &u64| (*revision, *index) == at;
        match success {
            Success::Put { revision, index, previous } if is_common(revision, index) => {
                self.kind(PUT, previous.is_some());
                previous.iter().for_each(|entry| self.entries(entry.as_slice()));
            }
            Success::Append { revision, index, length } if is_common(revision, index) => {
                self.kind(APPEND, false);
                self.number(*length);
            }
            Success::Get { revision, index, entry } if is_common(revision, index) => {
                self.kind(GET, false);
                self.entries(entry.as_slice());
            }
            Success::Delete { revision, index, deleted, previous }
                if is_common(revision, index) =>
            {
                self.kind(DELETE, previous.is_some());
                self.number(*deleted);
                previous.iter().for_each(|entry| self.entries(entry.as_slice()));
            }
            Success::CompareAndSwap { revision, index, swapped, entry }
                if is_common(revision, index) =>
            {
                self.kind(SWAP, *swapped);
                self.entries(entry.as_slice());
            }
            Success::Increment { revision, index, number } if is_common(revision, index) => {
                self.kind(INCREMENT, false);
                self.number(number.cast_unsigned());
            }
            Success::Range { revision, index, entries, count, more }
                if is_common(revision, index) =>
            {
                self.kind(RANGE, *more);
                self.number(*count);
                self.entries(entries);
            }
            Success::DeleteRange { revision, index, deleted, previous }
                if is_common(revision, index) =>
            {
                self.kind(DELETE_RANGE, previous.is_some());
                self.number(*deleted);
                previous.iter().for_each(|entries| self.entries(entries));
            }
            Success::Transaction { revision, index, succeeded, results }
                if is_common(revision, index) =>
            {
                self.kind(TRANSACTION, *succeeded);
                self.number(results.len() as u64);
                results.iter().for_each(|result| self.success(result));
            }
            other => {
                self.kind(STORED, false);
                self.copy(&encode_reply(&Ok(other.clone())));
            }
        }
    }

    fn kind(&mut self, kind: u8, flag: bool) {
        self.bytes.push(kind * 2 + u8::from(flag));
    }

    fn entries(&mut self, entries: &[KeyValue]) {
        self.number(entries.len() as u64);
        for KeyValue { key, value, create_revision, mod_revision, version, lease } in entries {
            self.string(key);
            self.string(value);
            // Revisions are large numbers, but their differences seldom are.
            self.number(self.at.0.wrapping_sub(*mod_revision));
            self.number(mod_revision.wrapping_sub(*create_revision));
            self.number(*version);
            self.number(*lease);
        }
    }

    fn string(&mut self, string: &Bytes) {
        if string.len() <= COPIED_BYTES {
            return self.copy(string);
        }
        self.number(0);
        self.shared.push(string.clone());
    }

    fn copy(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64 + 1);
        self.bytes.extend_from_slice(bytes);
    }

    /// Seven bits a byte, the lowest first. The eighth bit says that more follow.
    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.bytes.push(number.to_le_bytes()[0]);
    }
}

/// Reads what a [`Packer`] of this process wrote, so it has no errors to report.
struct Unpacker<'a> {
    at: (u64, u64),
    bytes: &'a [u8],
    shared: std::slice::Iter<'a, Bytes>,
}

impl Unpacker<'_> {
    fn success(&mut self) -> Success {
        let (revision, index) = self.at;
        let first = self.bytes.get_u8();
        let flag = first % 2 == 1;
        match first / 2 {
            PUT => Success::Put { revision, index, previous: flag.then(|| self.entries().pop()) },
            APPEND => Success::Append { revision, index, length: self.number() },
            GET => Success::Get { revision, index, entry: self.entries().pop() },
            DELETE => {
                let deleted = self.number();
                let previous = flag.then(|| self.entries().pop());
                Success::Delete { revision, index, deleted, previous }
            }
            SWAP => {
                let entry = self.entries().pop();
                Success::CompareAndSwap { revision, index, swapped: flag, entry }
            }
            INCREMENT => {
                Success::Increment { revision, index, number: self.number().cast_signed() }
            }
            RANGE => {
                let count = self.number();
                Success::Range { revision, index, entries: self.entries(), count, more: flag }
            }
            DELETE_RANGE => {
                let deleted = self.number();
                let previous = flag.then(|| self.entries());
                Success::DeleteRange { revision, index, deleted, previous }
            }
            TRANSACTION => {
                let results = (0..self.number()).map(|_| self.success()).collect();
                Success::Transaction { revision, index, succeeded: flag, results }
            }
            _ => {
                let stored = decode_reply(&self.string()).ok().and_then(Result::ok);
                stored.expect("the packer has encoded a success")
            }
        }
    }

    fn entries(&mut self) -> Vec<KeyValue> {
        (0..self.number()).map(|_| self.entry()).collect()
    }

    fn entry(&mut self) -> KeyValue {
        let key = self.string();
        let value = self.string();
        let mod_revision = self.at.0.wrapping_sub(self.number());
        let create_revision = mod_revision.wrapping_sub(self.number());
        let version = self.number();
        KeyValue { key, value, create_revision, mod_revision, version, lease: self.number() }
    }

    fn string(&mut self) -> Bytes {
        let Some(length) = self.number().checked_sub(1) else {
            return self.shared.next().expect("the packer has shared a string").clone();
        };
        self.bytes.copy_to_bytes(usize::try_from(length).expect("the string is in memory"))
    }

    fn number(&mut self) -> u64 {
        let mut number = 0;
        let mut shift = 0;
        loop {
            let byte = self.bytes.get_u8();
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number;
            }
            shift += 7;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = u64> {
        (any::<u64>(), 0..64_u32).prop_map(|(number, shift)| number >> shift)
    }

    fn entry() -> impl Strategy<Value = KeyValue> {
        let string =
            || prop::collection::vec(any::<u8>(), 0..2 * COPIED_BYTES).prop_map(Bytes::from);
        (string(), string(), prop::array::uniform4(number())).prop_map(|(key, value, numbers)| {
            let [create_revision, mod_revision, version, lease] = numbers;
            KeyValue { key, value, create_revision, mod_revision, version, lease }
        })
    }

    fn step() -> impl Strategy<Value = Success> {
        let revision = prop_oneof![9 => Just(7), 1 => number()];
        let entries = prop::collection::vec(entry(), 0..3);
        (0..9, revision, number(), any::<bool>(), entries).prop_map(|parts| {
            let (kind, revision, number, flag, entries) = parts;
            let index = 9;
            let entry = entries.first().cloned();
            let previous = flag.then(|| entry.clone());
            match kind {
                0 => Success::Put { revision, index, previous },
                1 => Success::Append { revision, index, length: number },
                2 => Success::Get { revision, index, entry },
                3 => Success::Delete { revision, index, deleted: number, previous },
                4 => Success::CompareAndSwap { revision, index, swapped: flag, entry },
                5 => Success::Increment { revision, index, number: number.cast_signed() },
                6 => Success::Range { revision, index, entries, count: number, more: flag },
                7 => {
                    let previous = flag.then_some(entries);
                    Success::DeleteRange { revision, index, deleted: number, previous }
                }
                _ => Success::Empty,
            }
        })
    }

    fn transaction(succeeded: bool, results: Vec<Success>) -> Success {
        Success::Transaction { revision: 7, index: 9, succeeded, results }
    }

    proptest! {
        #[test]
        fn any_result_comes_back_as_it_was(success in step().prop_recursive(3, 30, 6, |inner| {
            (any::<bool>(), prop::collection::vec(inner, 0..6))
                .prop_map(|(succeeded, results)| transaction(succeeded, results))
        })) {
            let result = Ok(success);
            prop_assert_eq!(Kept::of(&result).get(), result);
        }
    }

    #[test]
    fn only_a_result_with_a_list_or_with_many_steps_is_packed() {
        let entry = KeyValue {
            key: "k".into(),
            value: Bytes::new(),
            create_revision: 1,
            mod_revision: 1,
            version: 1,
            lease: 0,
        };
        let put = || Success::Put { revision: 7, index: 9, previous: None };
        let range = |count| {
            let entries = vec![entry.clone(); count];
            Success::Range { revision: 7, index: 9, entries, count: 9, more: false }
        };
        let delete =
            |previous| Success::DeleteRange { revision: 7, index: 9, deleted: 2, previous };
        for (success, is_packed) in [
            (put(), false),
            (delete(None), false),
            (delete(Some(vec![entry.clone()])), false),
            (delete(Some(vec![entry.clone(); 2])), true),
            (transaction(true, vec![put(), range(1)]), false),
            (transaction(true, vec![put(), range(2)]), true),
            (transaction(true, vec![put(); 3]), true),
            (transaction(true, vec![transaction(true, vec![])]), true),
        ] {
            let kept = Kept::of(&Ok(success));
            assert_eq!(matches!(kept, Kept::Packed(_)), is_packed, "{kept:?}");
        }
    }

    #[test]
    fn a_tiny_entry_takes_a_few_bytes_and_a_plain_step_one() {
        let entry = KeyValue {
            key: "k".into(),
            value: Bytes::new(),
            create_revision: 1,
            mod_revision: 2,
            version: 2,
            lease: 0,
        };
        let entries = vec![entry; 100];
        let range = Success::Range { revision: 7, index: 9, entries, count: 100, more: false };
        let put = Success::Put { revision: 7, index: 9, previous: None };
        let sizes = [vec![range], vec![put; 100]]
            .map(|results| Kept::of(&Ok(transaction(true, results))).own_bytes());
        assert_eq!(sizes, [2 + 3 + 100 * 7, 2 + 100]);
    }
}
