//! The running sums over the keys: their hash and size, and the size under each quota's prefix.

use crate::kv::digest::Tally;
use crate::kv::item::Item;
use crate::kv::quotas::Quotas;
use crate::kv::space_accounting::key_bytes;

/// Every item that enters or leaves the map passes through here. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Sums {
    pub(super) tally: Tally,
    pub(super) quotas: Quotas,
}

impl Sums {
    pub(super) fn add(&mut self, key: &[u8], item: &Item) {
        self.tally.add(item.tally(key));
        self.quotas.count(key, |size| size + key_bytes(key, item.value.len()));
    }

    pub(super) fn remove(&mut self, key: &[u8], item: &Item) {
        self.tally.remove(item.tally(key));
        self.quotas.count(key, |size| size - key_bytes(key, item.value.len()));
    }
}
