//! Keeps the places of all locks and elections in the order of their wait queues, so that a wait
//! queue's first places are found without reading the others. This index is neither stored nor
//! hashed.

use imbl::OrdSet;
use quorate_protocol::types::LeaseId;
use xxhash_rust::xxh3::xxh3_64;

use crate::kv::item::Item;

/// The digits of a place's number, as Quorate's clients write it.
const DIGITS: u8 = 16;

/// Stands for the name of a wait queue or a work queue, which may be long. Two names can have the
/// same hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NameHash(u64);

impl NameHash {
    pub(crate) fn of(name: &[u8]) -> Self {
        Self(xxh3_64(name))
    }
}

/// A key `lock/NAME/NUMBER` or `election/NAME/NUMBER`. Places sort by wait queue, and then by
/// arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// The hash of the key's part before the number.
    pub(crate) wait_queue: NameHash,
    /// The revision that created the key.
    pub(crate) fence: u64,
    number: u64,
    digits: u8,
}

impl Place {
    /// `None` if the key does not have the form of a place.
    pub(crate) fn parse(key: &[u8], fence: u64) -> Option<Self> {
        let name = key.strip_prefix(b"lock/").or_else(|| key.strip_prefix(b"election/"))?;
        let length = name.iter().rev().position(|byte| *byte == b'/')?;
        let digits = u8::try_from(length).ok().filter(|digits| *digits <= DIGITS)?;
        let (folder, number) = key.split_at(key.len() - length);
        if !number.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
            return None;
        }
        let number = u64::from_str_radix(str::from_utf8(number).ok()?, 16).ok()?;
        Some(Self { wait_queue: NameHash::of(folder), fence, number, digits })
    }

    /// The place that a stored key is. etcd's clients write their lease without leading zeros.
    pub(in crate::kv) fn of(key: &[u8], item: &Item) -> Option<Self> {
        let place = Self::parse(key, item.create_revision)?;
        let is_of_etcd = item.lease.is_some() && item.lease == place.named_lease();
        (place.digits == DIGITS || is_of_etcd).then_some(place)
    }

    pub(in crate::kv) fn named_lease(self) -> Option<LeaseId> {
        LeaseId::new(self.number)
    }

    pub(in crate::kv) fn key(self, folder: &[u8]) -> Vec<u8> {
        let number = format!("{:01$x}", self.number, usize::from(self.digits));
        [folder, number.as_bytes()].concat()
    }
}

/// All places.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Places(OrdSet<Place>);

impl Places {
    pub(super) fn add(&mut self, place: Place) {
        self.0.insert(place);
    }

    pub(super) fn remove(&mut self, place: Place) {
        self.0.remove(&place);
    }

    /// The places of the wait queues with this hash, oldest first.
    pub(in crate::kv) fn of(&self, wait_queue: NameHash) -> impl Iterator<Item = Place> {
        let first = Place { wait_queue, fence: 0, number: 0, digits: 0 };
        self.0.range(first..).copied().take_while(move |place| place.wait_queue == wait_queue)
    }
}
