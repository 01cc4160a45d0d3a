//! The oracle's model of leases. A lease's time to live starts at the first advance of the
//! cluster's clock after its last renewal. When it ends, its keys are deleted in one revision.

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, KeyValue, Lease as Reported, OpResult, Success};

use super::{Oracle, refused};

#[derive(Clone, Debug, Default)]
pub(super) struct Lease {
    pub(super) ttl_ms: u64,
    /// Unknown until the clock has advanced.
    pub(super) deadline_ms: Option<u64>,
    ends_when_empty: bool,
    /// The index of the entry that has granted it.
    granted_at: u64,
    /// The token that it is reserved for while it is empty; 0 for none.
    pub(super) owner: u64,
}

impl Oracle {
    pub(super) fn grant(&mut self, lease: u64, ttl_ms: u64) -> OpResult {
        if lease == 0 || self.leases.contains_key(&lease) {
            return refused(ErrorCode::BadRequest);
        }
        let owner = if self.stores_prefixes { self.caller } else { 0 };
        let granted_at = self.executions.len() as u64 + 1;
        self.leases.insert(lease, Lease { ttl_ms, owner, granted_at, ..Lease::default() });
        Ok(Success::Lease(Reported { lease, ttl_ms, ..Reported::default() }))
    }

    pub(super) fn revoke(&mut self, lease: u64, index: u64) -> OpResult {
        let Some(deleted) = self.end_lease(lease) else { return refused(ErrorCode::NotFound) };
        let revision = self.writes + 1;
        Ok(Success::Delete { revision, index, deleted, previous: None })
    }

    pub(super) fn end_when_empty(&mut self, lease: u64) -> OpResult {
        let Some(found) = self.leases.get_mut(&lease) else { return refused(ErrorCode::NotFound) };
        found.ends_when_empty = true;
        self.emptied.push(lease);
        Ok(Success::Lease(Reported { lease, ttl_ms: found.ttl_ms, ..Reported::default() }))
    }

    /// Notes that this entry was overwritten or deleted.
    pub(super) fn note_departure(&mut self, entry: Option<&KeyValue>) {
        let lease = entry.map(|entry| entry.lease).filter(|lease| self.is_spent(*lease));
        self.emptied.extend(lease);
    }

    /// Ends the leases that a write has left empty, unless the write failed.
    pub(super) fn end_emptied(&mut self, has_succeeded: bool) {
        for lease in std::mem::take(&mut self.emptied) {
            if has_succeeded && self.is_spent(lease) {
                self.leases.remove(&lease);
            }
        }
    }

    fn is_spent(&self, lease: u64) -> bool {
        self.leases.get(&lease).is_some_and(|it| it.ends_when_empty)
            && self.data.values().all(|entry| entry.lease != lease)
    }

    /// Renews these leases.
    pub(super) fn renew(&mut self, renewed: &[u64]) {
        for number in renewed {
            if let Some(lease) = self.leases.get_mut(number) {
                lease.deadline_ms = None;
            }
        }
    }

    /// Ends the expired leases after a clock advance, earliest deadline first.
    pub(super) fn end_leases(&mut self) {
        let now = self.clock_ms;
        for lease in self.leases.values_mut() {
            lease.deadline_ms.get_or_insert(now + lease.ttl_ms);
        }
        let over = self.leases.iter().filter_map(|(number, lease)| {
            let deadline_ms = lease.deadline_ms.filter(|deadline_ms| *deadline_ms <= now)?;
            Some((deadline_ms, *number))
        });
        let mut over: Vec<(u64, u64)> = over.collect();
        over.sort_unstable();
        for (_, number) in over {
            self.end_lease(number);
            self.expired.push((self.executions.len() as u64 + 1, number));
        }
    }

    /// A lease's time to live, if it exists.
    #[must_use]
    pub fn lease_ttl_ms(&self, lease: u64) -> Option<u64> {
        self.leases.get(&lease).map(|lease| lease.ttl_ms)
    }

    /// The leases that the entry at `index` granted, and that still exist.
    pub fn granted_at(&self, index: u64) -> impl Iterator<Item = u64> + '_ {
        self.leases.iter().filter(move |(_, it)| it.granted_at == index).map(|(lease, _)| *lease)
    }

    /// The leases that the entry at `index` expired.
    pub fn expired_at(&self, index: u64) -> impl Iterator<Item = u64> + '_ {
        let newest = self.expired.iter().rev().skip_while(move |(at, _)| *at > index);
        newest.take_while(move |(at, _)| *at == index).map(|(_, lease)| *lease)
    }

    /// The entries whose keys begin with the prefix.
    pub fn entries_under(&self, prefix: &'static str) -> impl Iterator<Item = &KeyValue> {
        let entries = self.data.range(Bytes::from(prefix)..).map(|(_, entry)| entry);
        entries.take_while(|entry| entry.key.starts_with(prefix.as_bytes()))
    }

    /// Ends a lease and returns how many keys were deleted; `None` if the lease does not exist.
    fn end_lease(&mut self, number: u64) -> Option<u64> {
        self.leases.remove(&number)?;
        let hangs = self.data.values().filter(|entry| entry.lease == number);
        let keys: Vec<Bytes> = hangs.map(|entry| entry.key.clone()).collect();
        self.writes += u64::from(!keys.is_empty());
        for key in &keys {
            let before = self.data.remove(key);
            self.note(key.clone(), before, None, number);
        }
        Some(keys.len() as u64)
    }
}
