//! Decides who holds a lock or leads an election.

use quorate_protocol::wire::client::name_and_slots;

use crate::kv::data::Data;
use crate::kv::data::places::{NameHash, Place};
use crate::kv::item::Item;

/// The mark of a semaphore is within this many bytes of a value's end.
const MARK_BYTES: usize = 64;

/// The places of one lock or election.
#[derive(Clone, Copy)]
pub(crate) struct IndexedWaitQueue<'a> {
    data: &'a Data,
    /// `lock/NAME/` or `election/NAME/`.
    folder: &'a [u8],
}

/// The front of a wait queue.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// Oldest first.
    pub(crate) places: Vec<Place>,
    /// How many may hold at once, according to the first in the wait queue.
    pub(crate) slots: usize,
    /// Whether one of them has no lease, so that it can leave the wait queue without any change of
    /// a key.
    pub(crate) may_leave_unseen: bool,
}

impl<'a> IndexedWaitQueue<'a> {
    pub(in crate::kv) fn new(data: &'a Data, folder: &'a [u8]) -> Self {
        Self { data, folder }
    }

    pub(crate) fn has(self, place: Place) -> bool {
        self.item(place).is_some()
    }

    /// A contender holds if fewer than its number of slots are ahead of it, and all of those have
    /// the same number. This reads no place after the first one that waits.
    pub(crate) fn holders(self) -> Holders {
        let mut holders = Holders::default();
        let places = self.data.sums().places.of(NameHash::of(self.folder));
        for (place, item) in places.filter_map(|place| Some((place, self.item(place)?))) {
            let slots = self.slots(item);
            if !holders.places.is_empty() && slots != holders.slots {
                break;
            }
            holders.slots = slots;
            holders.places.push(place);
            holders.may_leave_unseen |= item.lease.is_none();
            if holders.places.len() == slots {
                break;
            }
        }
        holders
    }

    /// Looks the key up, because the index may name a place of another wait queue with the same
    /// hash.
    fn item(self, place: Place) -> Option<&'a Item> {
        let key = place.key(self.folder);
        let item = self.data.map().get(&key).filter(|item| Place::of(&key, item) == Some(place))?;
        // Stored data needs this: a place without a lease would block the wait queue for ever. Its
        // owner may still hold the lock, so it counts for as long as the lease in its name exists.
        let lease = item.lease.or(place.named_lease())?;
        (item.lease.is_some() || self.data.leases().check_exists(Some(lease)).is_ok())
            .then_some(item)
    }

    fn slots(self, item: &Item) -> usize {
        // Only locks have slots, and reading a value may need the disk.
        if !self.folder.starts_with(b"lock/") {
            return 1;
        }
        let value = item.value.read().unwrap_or_default();
        let (_, end) = value.split_at(value.len().saturating_sub(MARK_BYTES));
        name_and_slots(self.folder, end).1.max(1)
    }
}
