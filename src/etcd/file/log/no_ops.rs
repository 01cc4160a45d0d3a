//! Recognizes requests that would leave a database as it is.
//!
//! etcd 3.4 saves its applied index only when a key or a user changes (`etcd:mvcc/kvstore_txn.go`).
//! So even after a clean stop, its log may end with leases, and with transactions that have failed.

use std::cmp::Ordering;

use super::entries::Request;
use crate::file::{EtcdFile, ReadAt, Scan};
use crate::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, RequestOp, TxnRequest,
};

pub(super) struct Database<'a, R> {
    pub(super) file: &'a EtcdFile<R>,
    pub(super) scan: &'a Scan,
}

impl<R: ReadAt> Database<'_, R> {
    /// Whether executing the request would change nothing. In doubt, this is false.
    pub(super) fn reflects(
        &self,
        request: &Request,
        is_revoked_later: impl Fn(i64) -> bool,
    ) -> bool {
        let has_lease = |id: i64| self.file.leases.contains_key(&id.cast_unsigned());
        match request {
            Request { delete: Some(delete), .. } => self.deletes_nothing(delete),
            Request { txn: Some(txn), .. } => self.writes_nothing(txn),
            Request { grant: Some(grant), .. } => has_lease(grant.id) || is_revoked_later(grant.id),
            Request { revoke: Some(revoke), .. } => !has_lease(revoke.id),
            Request { enable_logins, .. } => enable_logins.is_some() && self.file.asks_for_login,
        }
    }

    fn deletes_nothing(&self, delete: &DeleteRangeRequest) -> bool {
        !self.scan.has_any(&delete.key, &delete.range_end)
    }

    fn writes_nothing(&self, txn: &TxnRequest) -> bool {
        let is_idle = |op: &RequestOp| {
            op.request_put.is_none()
                && op.request_delete_range.as_ref().is_none_or(|it| self.deletes_nothing(it))
                && op.request_txn.as_ref().is_none_or(|it| self.writes_nothing(it))
        };
        let results: Vec<_> = txn.compare.iter().map(|it| self.holds(it)).collect();
        let fails = results.contains(&Some(false));
        let succeeds = results.iter().all(|it| *it == Some(true));
        (fails || txn.success.iter().all(is_idle)) && (succeeds || txn.failure.iter().all(is_idle))
    }

    /// Returns `None` for a range of keys, and for what cannot be read.
    fn holds(&self, compare: &Compare) -> Option<bool> {
        let found = self.file.key(self.scan, &compare.key).ok();
        let found = found.filter(|_| compare.range_end.is_empty())?;
        let found = found.as_ref();
        let order = |stored: Option<u64>, wanted: Option<i64>| {
            stored.unwrap_or(0).cast_signed().cmp(&wanted.unwrap_or(0))
        };
        let order: Ordering = match CompareTarget::try_from(compare.target).ok()? {
            CompareTarget::Version => order(found.map(|it| it.version), compare.version),
            CompareTarget::Create => {
                order(found.map(|it| it.create_revision), compare.create_revision)
            }
            CompareTarget::Mod => order(found.map(|it| it.mod_revision), compare.mod_revision),
            CompareTarget::Lease => order(found.map(|it| it.lease), compare.lease),
            CompareTarget::Value => match found {
                Some(found) => found.value[..].cmp(compare.value.as_deref().unwrap_or_default()),
                None => return Some(false),
            },
        };
        Some(match CompareResult::try_from(compare.result).ok()? {
            CompareResult::Equal => order.is_eq(),
            CompareResult::Greater => order.is_gt(),
            CompareResult::Less => order.is_lt(),
            CompareResult::NotEqual => order.is_ne(),
        })
    }
}
