//! The oracle's model of keys that expire: each has a lease of its own, which ends with it.

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, OpResult, Success};
use quorate_state::kv::{WriteOp, own_lease};

use super::{Oracle, refused};

impl Oracle {
    /// Grants the lease of a key that is written next, and returns its number.
    pub(super) fn grant_own(&mut self, key: &[u8], ttl_ms: u64) -> u64 {
        let mut numbers = (0..).map(|attempt| own_lease(key, self.writes + 2, attempt));
        let lease = numbers.find(|it| !self.leases.contains_key(it)).expect("there are enough");
        self.grant(lease, ttl_ms).and_then(|_| self.end_when_empty(lease)).expect("it is new");
        lease
    }

    /// Executes a put, a swap or an increment with a time to live.
    pub(super) fn write_expiring(
        &mut self,
        op: WriteOp,
        ttl_ms: u64,
        value_bytes: u64,
        index: u64,
    ) -> OpResult {
        let key = op.key().cloned().expect("these writes have a key");
        let before = self.data.get(&key).cloned();
        let keeps_lease = matches!(op, WriteOp::Increment { .. }) && self.lease_of(&key) > Some(0);
        let mut success = self.operate(op, value_bytes, index)?;
        let has_missed = matches!(success, Success::CompareAndSwap { swapped: false, .. });
        if keeps_lease || has_missed || !self.data.contains_key(&key) {
            return Ok(success);
        }
        // The lease belongs to the revision that was just made.
        self.writes -= 1;
        let lease = self.grant_own(&key, ttl_ms);
        self.writes += 1;
        self.data.entry(key).and_modify(|entry| entry.lease = lease);
        self.note_departure(before.as_ref());
        if let Success::CompareAndSwap { entry: Some(entry), .. } = &mut success {
            entry.lease = lease;
        }
        Ok(success)
    }

    pub(super) fn touch_key(&mut self, key: Bytes, ttl_ms: Option<u64>, index: u64) -> OpResult {
        let Some(entry) = self.data.get(&key).cloned() else { return refused(ErrorCode::NotFound) };
        if let Some(ttl_ms) = ttl_ms.or(self.lease_ttl_ms(entry.lease)) {
            let lease = self.grant_own(&key, ttl_ms);
            self.extended.push(key.clone());
            self.set(key, entry.value, Some(lease));
        }
        Ok(Success::Put { revision: self.writes + 1, index, previous: None })
    }

    /// The lease of a key that exists; 0 if it has none.
    pub(crate) fn lease_of(&self, key: &Bytes) -> Option<u64> {
        self.data.get(key).map(|entry| entry.lease)
    }
}
