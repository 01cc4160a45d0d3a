//! What follows from the keys, and is kept up to date with them: their hash and size, the size under
//! each quota's prefix, and the index of the queues.

use std::sync::Arc;

use quorate_protocol::wire::client::QueueKey;

use crate::kv::digest::Tally;
use crate::kv::item::Item;
use crate::kv::queues::index::QueueIndex;
use crate::kv::quotas::Quotas;
use crate::kv::space_accounting::key_bytes;

/// Every item that enters or leaves the map passes through here. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Sums {
    pub(super) tally: Tally,
    pub(in crate::kv) quotas: Quotas,
    pub(super) queues: Arc<QueueIndex>,
}

impl Sums {
    pub(super) fn add(&mut self, key: &[u8], item: &Item) {
        self.count(key, item);
        self.index(key, false, Some(item));
    }

    pub(super) fn replace(&mut self, key: &[u8], old: &Item, new: &Item) {
        self.count(key, new);
        self.discount(key, old);
        self.index(key, true, Some(new));
    }

    pub(super) fn remove(&mut self, key: &[u8], item: &Item) {
        self.discount(key, item);
        self.index(key, true, None);
    }

    /// Like [`Self::add`], but takes no memory.
    pub(super) fn count(&mut self, key: &[u8], item: &Item) {
        self.tally.add(item.tally(key));
        self.quotas.count(key, |size| size + key_bytes(key, item.value.len()));
    }

    fn discount(&mut self, key: &[u8], item: &Item) {
        self.tally.remove(item.tally(key));
        self.quotas.count(key, |size| size - key_bytes(key, item.value.len()));
    }

    #[inline]
    fn index(&mut self, key: &[u8], existed: bool, now: Option<&Item>) {
        if let Some(key) = QueueKey::parse(key) {
            Arc::make_mut(&mut self.queues).follow(key, existed, now);
        }
    }
}
