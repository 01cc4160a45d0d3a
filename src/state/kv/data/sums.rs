//! What follows from the keys, and is kept up to date with them: their hash and size, the size
//! under each quota's prefix, the indexes of the queues and the wait queues, and which of those
//! have changed.

use std::sync::Arc;

use quorate_protocol::wire::client::QueueKey;

use super::places::{NameHash, Place, Places};
use super::touches::{Touch, Touches};
use crate::kv::digest::Tally;
use crate::kv::item::Item;
use crate::kv::queues::failure_room::FailureRoom;
use crate::kv::queues::index::QueueIndex;
use crate::kv::quotas::Quotas;

/// Every item that enters or leaves the map passes through here. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Sums {
    pub(super) tally: Tally,
    pub(in crate::kv) quotas: Quotas,
    pub(super) queues: Arc<QueueIndex>,
    pub(in crate::kv) failure_room: FailureRoom,
    pub(in crate::kv) places: Places,
    pub(in crate::kv) touches: Touches,
}

impl Sums {
    pub(super) fn add(&mut self, key: &[u8], item: &Item) {
        self.count(key, item);
        self.index(key, None, Some(item));
    }

    pub(super) fn replace(&mut self, key: &[u8], old: &Item, new: &Item) {
        self.count(key, new);
        self.discount(key, old);
        self.index(key, Some(old), Some(new));
    }

    pub(super) fn remove(&mut self, key: &[u8], item: &Item) {
        self.discount(key, item);
        self.index(key, Some(item), None);
    }

    /// Like [`Self::add`], but takes no memory.
    pub(super) fn count(&mut self, key: &[u8], item: &Item) {
        self.tally.add(item.tally(key));
        self.quotas.count(key, None, Some(item.value.len()));
        self.failure_room.add(FailureRoom::of(key, item.value.len()));
    }

    fn discount(&mut self, key: &[u8], item: &Item) {
        self.tally.remove(item.tally(key));
        self.quotas.count(key, Some(item.value.len()), None);
        self.failure_room.remove(FailureRoom::of(key, item.value.len()));
    }

    #[inline]
    fn index(&mut self, key: &[u8], old: Option<&Item>, new: Option<&Item>) {
        if let Some(key) = QueueKey::parse(key) {
            self.touches.note(Touch::Queue(NameHash::of(key.queue.as_bytes())));
            Arc::make_mut(&mut self.queues).follow(key, old.is_some(), new);
        }
        if let Some(place) = old.and_then(|item| Place::of(key, item)) {
            self.places.remove(place);
            self.touches.note(Touch::Place(place));
        }
        if let Some(place) = new.and_then(|item| Place::of(key, item)) {
            self.places.add(place);
        }
    }
}
