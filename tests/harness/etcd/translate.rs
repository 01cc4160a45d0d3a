//! Translates native operations to requests of etcd's API, and etcd's responses to native results,
//! whose log index is 0. The node's own translation runs the other way, and none of it is used
//! here.

use bytes::Bytes;
use quorate_etcd::messages::{
    self, CompareResult, CompareTarget, DeleteRangeRequest, EventType, PutRequest, RangeRequest,
    RequestOp, ResponseHeader, ResponseOp, SortOrder, TxnRequest,
};
use quorate_protocol::wire::client::{
    Compare, CompareAndSwap, Consistency, Event, EventKind, Expect, Get, KeyRange, KeyValue, Op,
    Put, Relation, Success, Target, Transaction,
};

/// The request for an operation on keys, if etcd's API has one.
#[must_use]
pub fn request(op: &Op) -> Option<RequestOp> {
    let mut request = RequestOp::default();
    match op {
        Op::Get(get) => {
            request.request_range = Some(read(get.key.clone(), get.revision, get.consistency));
        }
        Op::Range(range) => {
            let order = if range.reverse { SortOrder::Descend } else { SortOrder::None };
            request.request_range = Some(RangeRequest {
                range_end: end(&range.keys),
                limit: range.limit.cast_signed(),
                sort_order: order as i32,
                keys_only: range.keys_only,
                count_only: range.count_only,
                ..read(range.keys.start().clone(), range.revision, range.consistency)
            });
        }
        Op::Put(put) => {
            request.request_put = Some(PutRequest {
                key: put.key.clone(),
                value: put.value.clone(),
                lease: put.lease.cast_signed(),
                prev_kv: put.return_previous,
                ..PutRequest::default()
            });
        }
        Op::Delete(delete) => {
            request.request_delete_range = Some(DeleteRangeRequest {
                key: delete.key.clone(),
                range_end: Bytes::new(),
                prev_kv: delete.return_previous,
            });
        }
        Op::DeleteRange(delete) => {
            request.request_delete_range = Some(DeleteRangeRequest {
                key: delete.keys.start().clone(),
                range_end: end(&delete.keys),
                prev_kv: delete.return_previous,
            });
        }
        Op::Transaction(Transaction { compare, success, failure }) => {
            let all = |ops: &[Op]| ops.iter().map(self::request).collect::<Option<_>>();
            let compare = compare.iter().map(comparison).collect();
            request.request_txn =
                Some(TxnRequest { compare, success: all(success)?, failure: all(failure)? });
        }
        Op::CompareAndSwap(swap) => return self::request(&swapping(swap)?),
        _ => return None,
    }
    Some(request)
}

fn read(key: Bytes, revision: u64, consistency: Consistency) -> RangeRequest {
    let serializable = consistency == Consistency::Stale;
    RangeRequest { key, revision: revision.cast_signed(), serializable, ..RangeRequest::default() }
}

fn end(keys: &KeyRange) -> Bytes {
    keys.end().unwrap_or_else(|| "\0".into())
}

/// The transaction that sets a key if it is as expected, and reads it in either case.
fn swapping(swap: &CompareAndSwap) -> Option<Op> {
    let key = swap.key.clone();
    let target = match &swap.expect {
        Expect::Absent => Target::CreateRevision(0),
        Expect::Value(value) => Target::Value(value.clone()),
        Expect::ModRevision(revision) => Target::ModRevision(*revision),
    };
    let get = Op::Get(Get { key: key.clone(), ..Get::default() });
    let put = Op::Put(Put { key: key.clone(), value: swap.value.clone()?, ..Put::default() });
    Some(Op::Transaction(Transaction {
        compare: vec![Compare { key, relation: Relation::Equal, target }],
        success: vec![put, get.clone()],
        failure: vec![get],
    }))
}

fn comparison(compare: &Compare) -> messages::Compare {
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::NotEqual => CompareResult::NotEqual,
        Relation::Less => CompareResult::Less,
        Relation::Greater => CompareResult::Greater,
    };
    let mut message =
        messages::Compare { key: compare.key.clone(), result: result as i32, ..Default::default() };
    let (target, field, number) = match &compare.target {
        Target::Value(value) => {
            let target = CompareTarget::Value as i32;
            return messages::Compare { target, value: Some(value.clone()), ..message };
        }
        Target::Version(it) => (CompareTarget::Version, &mut message.version, it),
        Target::CreateRevision(it) => (CompareTarget::Create, &mut message.create_revision, it),
        Target::ModRevision(it) => (CompareTarget::Mod, &mut message.mod_revision, it),
        Target::Lease(it) => (CompareTarget::Lease, &mut message.lease, it),
        Target::Number(_) => unreachable!("etcd's API does not compare values as numbers"),
    };
    *field = Some(number.cast_signed());
    messages::Compare { target: target as i32, ..message }
}

/// The result of an operation; `None` if the response does not have the form that it must have.
pub(super) fn success(op: &Op, response: &ResponseOp) -> Option<Success> {
    let index = 0;
    Some(match op {
        Op::Get(_) => {
            let found = response.response_range.as_ref()?;
            Success::Get { revision: revision(found.header), index, entry: only(&found.kvs)? }
        }
        Op::Range(_) => {
            let found = response.response_range.as_ref()?;
            let entries = found.kvs.iter().map(entry).collect();
            let count = found.count.cast_unsigned();
            Success::Range {
                revision: revision(found.header),
                index,
                entries,
                count,
                more: found.more,
            }
        }
        Op::Put(put) => {
            let done = response.response_put.as_ref()?;
            let previous = put.return_previous.then(|| done.prev_kv.as_ref().map(entry));
            Success::Put { revision: revision(done.header), index, previous }
        }
        Op::Delete(delete) => {
            let done = response.response_delete_range.as_ref()?;
            let previous = delete.return_previous.then_some(only(&done.prev_kvs)?);
            let deleted = done.deleted.cast_unsigned();
            Success::Delete { revision: revision(done.header), index, deleted, previous }
        }
        Op::DeleteRange(delete) => {
            let done = response.response_delete_range.as_ref()?;
            let previous =
                delete.return_previous.then(|| done.prev_kvs.iter().map(entry).collect());
            let deleted = done.deleted.cast_unsigned();
            Success::DeleteRange { revision: revision(done.header), index, deleted, previous }
        }
        Op::Transaction(transaction) => {
            let done = response.response_txn.as_ref()?;
            let succeeded = done.succeeded;
            let ops = if succeeded { &transaction.success } else { &transaction.failure };
            let results = done.responses.iter().enumerate();
            let results = results.map(|(place, response)| success(ops.get(place)?, response));
            let results = results.collect::<Option<_>>()?;
            Success::Transaction { revision: revision(done.header), index, succeeded, results }
        }
        Op::CompareAndSwap(_) => {
            let done = response.response_txn.as_ref()?;
            let entry = only(&done.responses.last()?.response_range.as_ref()?.kvs)?;
            let swapped = done.succeeded;
            Success::CompareAndSwap { revision: revision(done.header), index, swapped, entry }
        }
        _ => return None,
    })
}

/// The revision in a response's header.
pub(crate) fn revision(header: Option<ResponseHeader>) -> u64 {
    header.map_or(0, |header| header.revision.cast_unsigned())
}

/// An event of a watch that asked for previous entries.
pub(crate) fn event(event: &messages::Event) -> Event {
    let is_put = event.r#type == EventType::Put as i32;
    Event {
        kind: if is_put { EventKind::Put } else { EventKind::Delete },
        entry: entry(&event.kv.clone().unwrap_or_default()),
        previous: Some(event.prev_kv.as_ref().map(entry)),
    }
}

/// The entry of a response about one key, which must not have more.
fn only(entries: &[messages::KeyValue]) -> Option<Option<KeyValue>> {
    (entries.len() <= 1).then(|| entries.first().map(entry))
}

fn entry(entry: &messages::KeyValue) -> KeyValue {
    KeyValue {
        key: entry.key.clone(),
        value: entry.value.clone(),
        create_revision: entry.create_revision.cast_unsigned(),
        mod_revision: entry.mod_revision.cast_unsigned(),
        version: entry.version.cast_unsigned(),
        lease: entry.lease.cast_unsigned(),
    }
}
