//! What a single etcd node answers, and does, in a given state. It is written from etcd's
//! behaviour, and shares no code with the translation.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use quorate_etcd::Error;
use quorate_etcd::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, KeyValue,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
    SortOrder, TxnRequest, TxnResponse,
};

use super::requests::{Request, Response};

pub(super) type Keys = BTreeMap<Bytes, KeyValue>;

/// The store at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    pub(super) revision: i64,
    pub(super) keys: Rc<Keys>,
    pub(super) leases: BTreeSet<i64>,
    /// Earlier revisions cannot be read.
    pub(super) compacted: i64,
}

/// Whether `key` is among the keys that a request names.
pub(super) fn is_in(key: &Bytes, first: &Bytes, range_end: &Bytes) -> bool {
    match range_end[..] {
        [] => key == first,
        [0] => key >= first,
        _ => key >= first && key < range_end,
    }
}

fn select(keys: &Keys, first: &Bytes, range_end: &Bytes) -> Vec<KeyValue> {
    keys.values().filter(|entry| is_in(&entry.key, first, range_end)).cloned().collect()
}

/// The execution of one request.
pub(super) struct ModelExecution<'a> {
    before: &'a State,
    /// The keys at each revision.
    past: &'a [Rc<Keys>],
    pub(super) after: State,
    /// If there are any, the request fails with one of them and has no effect.
    pub(super) errors: Vec<Error>,
}

impl<'a> ModelExecution<'a> {
    pub(super) fn of(
        request: &Request,
        before: &'a State,
        past: &'a [Rc<Keys>],
    ) -> (Self, Response) {
        let mut execution = Self { before, past, after: before.clone(), errors: Vec::new() };
        let response = execution.request(request);
        (execution, response)
    }

    fn request(&mut self, request: &Request) -> Response {
        match *request {
            Request::Kv(ref op) => {
                let mut response = self.operation(op);
                if let Some(txn) = &mut response.response_txn {
                    txn.header = self.header();
                }
                Response::Kv(Box::new(response))
            }
            Request::Compact(revision) => {
                self.fail_if(revision > self.before.revision, Error::FUTURE_REVISION);
                self.fail_if(revision <= self.before.compacted, Error::COMPACTED);
                self.after.compacted = self.before.compacted.max(revision);
                Response::Revision(self.after.revision)
            }
            Request::Grant(id) => {
                self.after.leases.insert(id);
                Response::Granted
            }
            Request::Revoke(id) => {
                let exists = self.after.leases.remove(&id);
                self.fail_if(!exists, Error::LEASE_NOT_FOUND);
                for key in self.keys_of(id) {
                    self.changed_keys().remove(&key);
                }
                Response::Revision(self.after.revision)
            }
            Request::LeaseKeys(id) => {
                Response::LeaseKeys(self.before.leases.contains(&id).then(|| self.keys_of(id)))
            }
        }
    }

    fn keys_of(&self, lease: i64) -> Vec<Bytes> {
        let entries = self.before.keys.values().filter(|entry| entry.lease == lease);
        entries.map(|entry| entry.key.clone()).collect()
    }

    fn fail_if(&mut self, fails: bool, error: Error) {
        self.errors.extend(fails.then_some(error));
    }

    /// The keys, for changing them. All changes of a request share one revision.
    fn changed_keys(&mut self) -> &mut Keys {
        self.after.revision = self.before.revision + 1;
        Rc::make_mut(&mut self.after.keys)
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader::at(self.after.revision.cast_unsigned()))
    }

    fn operation(&mut self, op: &RequestOp) -> ResponseOp {
        ResponseOp {
            response_range: op.request_range.as_ref().map(|it| self.range(it)),
            response_put: op.request_put.as_ref().map(|it| self.put(it)),
            response_delete_range: op.request_delete_range.as_ref().map(|it| self.delete(it)),
            response_txn: op.request_txn.as_ref().map(|it| self.txn(it)),
        }
    }

    fn range(&mut self, request: &RangeRequest) -> RangeResponse {
        let revision = request.revision;
        self.fail_if(revision > self.before.revision, Error::FUTURE_REVISION);
        self.fail_if((1..self.before.compacted).contains(&revision), Error::COMPACTED);
        let past = usize::try_from(revision).ok().filter(|_| revision > 0);
        let keys = past.and_then(|past| self.past.get(past)).unwrap_or(&self.after.keys);
        let mut kvs = select(keys, &request.key, &request.range_end);
        let count = kvs.len() as i64;
        if request.sort_order() == SortOrder::Descend {
            kvs.reverse();
        }
        if request.count_only {
            kvs.clear();
        }
        let more = request.limit > 0 && kvs.len() as i64 > request.limit;
        if more {
            kvs.truncate(usize::try_from(request.limit).unwrap_or(0));
        }
        if request.keys_only {
            kvs.iter_mut().for_each(|entry| entry.value = Bytes::new());
        }
        RangeResponse { header: self.header(), kvs, more, count }
    }

    fn put(&mut self, request: &PutRequest) -> PutResponse {
        let previous = self.after.keys.get(&request.key).cloned();
        let keeps = request.ignore_value || request.ignore_lease;
        self.fail_if(keeps && previous.is_none(), Error::KEY_NOT_FOUND);
        let has_lease = request.lease == 0 || self.before.leases.contains(&request.lease);
        self.fail_if(!has_lease, Error::LEASE_NOT_FOUND);
        let revision = self.before.revision + 1;
        let new = KeyValue { create_revision: revision, ..KeyValue::default() };
        let old = previous.clone().unwrap_or(new);
        let entry = KeyValue {
            key: request.key.clone(),
            create_revision: old.create_revision,
            mod_revision: revision,
            version: old.version + 1,
            value: if request.ignore_value { old.value } else { request.value.clone() },
            lease: if request.ignore_lease { old.lease } else { request.lease },
        };
        self.changed_keys().insert(request.key.clone(), entry);
        PutResponse { header: self.header(), prev_kv: previous.filter(|_| request.prev_kv) }
    }

    fn delete(&mut self, request: &DeleteRangeRequest) -> DeleteRangeResponse {
        let found = select(&self.after.keys, &request.key, &request.range_end);
        for entry in &found {
            self.changed_keys().remove(&entry.key);
        }
        let deleted = found.len() as i64;
        let prev_kvs = if request.prev_kv { found } else { Vec::new() };
        DeleteRangeResponse { header: self.header(), deleted, prev_kvs }
    }

    fn txn(&mut self, request: &TxnRequest) -> TxnResponse {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let ops = if succeeded { &request.success } else { &request.failure };
        let responses = ops.iter().map(|op| self.operation(op)).collect();
        TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses }
    }

    /// Comparisons at every depth see the state before the request.
    fn holds(&self, compare: &Compare) -> bool {
        let mut entries = select(&self.before.keys, &compare.key, &compare.range_end);
        if entries.is_empty() {
            if compare.target() == CompareTarget::Value {
                return false;
            }
            entries.push(KeyValue::default());
        }
        entries.iter().all(|entry| {
            let order = match compare.target() {
                CompareTarget::Version => entry.version.cmp(&compare.version()),
                CompareTarget::Create => entry.create_revision.cmp(&compare.create_revision()),
                CompareTarget::Mod => entry.mod_revision.cmp(&compare.mod_revision()),
                CompareTarget::Value => Some(&entry.value).cmp(&compare.value.as_ref()),
                CompareTarget::Lease => entry.lease.cmp(&compare.lease()),
            };
            match compare.result() {
                CompareResult::Equal => order.is_eq(),
                CompareResult::Greater => order.is_gt(),
                CompareResult::Less => order.is_lt(),
                CompareResult::NotEqual => order.is_ne(),
            }
        })
    }
}
