//! The running sums over the keys: their hash and size, and the size under each quota's prefix.

use quorate_protocol::wire::client::Failure;

use super::Data;
use crate::kv::digest::Tally;
use crate::kv::item::Item;
use crate::kv::quotas::Quotas;
use crate::kv::space_accounting::key_bytes;

/// Every item that enters or leaves the map passes through here. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Sums {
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

impl Data {
    /// Sets the quota of a prefix, or removes it if `bytes` is 0. It visits the keys of a new prefix.
    pub(super) fn set_quota(&mut self, prefix: &[u8], bytes: u64) -> Result<(), Failure> {
        if bytes == 0 {
            self.sums.quotas.remove(prefix);
            return Ok(());
        }
        let keys = self.map.from(std::ops::Bound::Included(prefix), |item| item.hash);
        let keys = keys.take_while(|(key, _)| key.starts_with(prefix));
        let size = || keys.map(|(key, item)| key_bytes(key, item.value.len())).sum();
        self.sums.quotas.set(prefix, bytes, size)
    }
}
