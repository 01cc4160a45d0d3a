//! The oracle's model of the quotas of prefixes. It executes a write, counts all keys again, and takes
//! the write back if a quota has no room for it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, KeyValue, OpResult};
use quorate_state::kv::WriteOp;

use super::{Oracle, refused};

/// What a key counts beyond its name and its value.
pub(super) const KEY_BYTES: usize = 448;

type Keys = BTreeMap<Bytes, KeyValue>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Quota {
    pub(super) bytes: u64,
    /// The size at which the quota's reserve begins.
    from: u64,
}

pub(super) fn size(keys: &Keys, prefix: &[u8]) -> u64 {
    let under = keys.values().filter(|entry| entry.key.starts_with(prefix));
    under.map(|entry| (entry.key.len() + entry.value.len() + KEY_BYTES) as u64).sum()
}

impl Oracle {
    pub(super) fn set_quota(&mut self, prefix: Bytes, bytes: u64) {
        let from = bytes.max(size(&self.data, &prefix));
        self.quotas.insert(prefix, Quota { bytes, from });
        self.quotas.retain(|_, quota| quota.bytes > 0);
    }

    pub(super) fn operate_within_quotas(
        &mut self,
        op: WriteOp,
        value_bytes: u64,
        index: u64,
    ) -> OpResult {
        if self.quotas.is_empty() {
            return self.operate(op, value_bytes, index);
        }
        let before = self.data.clone();
        let leases = self.leases.clone();
        let writes = self.writes;
        self.has_appended = false;
        self.has_drained = false;
        let success = self.operate(op, value_bytes, index)?;
        let after = |(prefix, quota): (&Bytes, &Quota)| {
            Some((prefix.clone(), self.after_write(prefix, *quota, &before)?))
        };
        if let Some(quotas) = self.quotas.iter().map(after).collect() {
            self.quotas = quotas;
            return Ok(success);
        }
        (self.data, self.leases, self.writes) = (before, leases, writes);
        refused(ErrorCode::Overloaded)
    }

    /// The quota's state after the current write; `None` if the quota has no room for the write.
    fn after_write(&self, prefix: &[u8], quota: Quota, before: &Keys) -> Option<Quota> {
        let (was, is) = (size(before, prefix), size(&self.data, prefix));
        let creates =
            self.data.keys().any(|key| key.starts_with(prefix) && !before.contains_key(key));
        // What a worker stores with its acknowledgement counts as an overwrite.
        let is_small_overwrite =
            (!creates || self.has_drained) && !self.has_appended && is <= was + 4_096;
        if is <= quota.bytes.max(was) {
            return Some(quota);
        }
        let from = quota.from.min(was).max(quota.bytes);
        let end = from + (quota.bytes / 16).min(4 << 20);
        (is_small_overwrite && is <= end).then_some(Quota { from, ..quota })
    }
}
