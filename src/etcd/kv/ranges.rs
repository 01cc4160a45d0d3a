//! Reads of keys and ranges. etcd filters first, then sorts, then applies the limit. The count
//! ignores both filters and limit.

use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message;
use quorate_protocol::wire::client::{self, Consistency, ErrorCode, Get, KeyRange, Range, Success};
use quorate_state::kv::{Order, ReadOp, Scan, Selection, Step};

use crate::errors::{Code, Error};
use crate::keys::key_range;
use crate::messages::{
    KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget,
};
use crate::store::{Store, mismatch};

/// What a range's values are read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Values {
    /// They go into the response, so the store [may leave them out](Store::list).
    Sent,
    Compared,
}

/// Reads a range. The STM of etcd's Go client makes serializable reads at a revision that it got
/// from another node. This node may not have applied that revision yet, so it catches up before it
/// reports a future revision.
pub(super) async fn read(
    store: &impl Store,
    request: &RangeRequest,
    values: Values,
) -> Result<RangeResponse, Error> {
    match read_once(store, request, values).await {
        Err(error) if request.serializable && error == Error::FUTURE_REVISION => {
            read_once(store, &RangeRequest { serializable: false, ..request.clone() }, values).await
        }
        result => result,
    }
}

async fn read_once(
    store: &impl Store,
    request: &RangeRequest,
    values: Values,
) -> Result<RangeResponse, Error> {
    let op = read_op(request);
    let is_listed = values == Values::Sent && !request.keys_only && keeps_order(request);
    let result = if is_listed { store.list(op).await } else { store.read(op).await };
    match result? {
        Ok(result) if request.sort_target() != SortTarget::Key && keeps_order(request) => response(
            &RangeRequest { sort_target: SortTarget::Key as i32, ..request.clone() },
            result,
        ),
        Ok(result) => response(request, result),
        Err(failure) if failure.code == ErrorCode::BadRequest => Err(Error::FUTURE_REVISION),
        Err(failure) => Err(failure.into()),
    }
}

/// Whether the response has exactly the entries that the store selects, in that order.
fn keeps_order(request: &RangeRequest) -> bool {
    request.sort_target() == SortTarget::Key || scan(request, KeyRange::all()).limit == 0
}

fn read_op(request: &RangeRequest) -> ReadOp {
    let revision = positive(request.revision);
    let consistency =
        if request.serializable { Consistency::Stale } else { Consistency::Linearizable };
    let Some(keys) = key_range(&request.key, &request.range_end) else {
        let key = request.key.clone();
        return ReadOp::Get(Get { key, consistency, revision, min_revision: 0, max_age_ms: None });
    };
    let Scan { keys, limit, reverse, keys_only, count_only } = scan(request, keys);
    let range =
        Range { limit, reverse, keys_only, count_only, consistency, revision, ..Range::of(keys) };
    let mut selection = Selection::of(range);
    if limit == 0 {
        // The store filters and sorts a whole range without copying it, and on another thread.
        selection.order = order(request);
        selection.range.keys_only = request.keys_only;
        selection.mod_revisions = bounds(request.min_mod_revision, request.max_mod_revision);
        selection.create_revisions =
            bounds(request.min_create_revision, request.max_create_revision);
        selection.range.limit = positive(request.limit);
        selection.range.reverse = request.sort_order() == SortOrder::Descend;
    }
    ReadOp::Select(Box::new(selection))
}

/// The step that reads the current revision within a transaction. [`Step::Scan`] is not enough,
/// because it may cut the entries and the count.
pub(super) fn step(request: &RangeRequest) -> Step {
    match key_range(&request.key, &request.range_end) {
        None => Step::Get(request.key.clone()),
        Some(keys) => Step::WholeScan(scan(request, keys)),
    }
}

/// The smallest scan in key order from which [`response`] can answer the request.
fn scan(request: &RangeRequest, keys: KeyRange) -> Scan {
    let by_key = request.sort_target() == SortTarget::Key;
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    let limit = match positive(request.limit) {
        _ if filters != [0; 4] => 0,
        limit if by_key => limit,
        // With a sort target but no sort order, etcd sorts only the first `limit + 1` keys.
        limit if limit > 0 && request.sort_order() == SortOrder::None => limit + 1,
        _ => 0,
    };
    Scan {
        keys,
        limit,
        reverse: by_key && request.sort_order() == SortOrder::Descend,
        keys_only: request.keys_only && request.sort_target() != SortTarget::Value,
        count_only: request.count_only,
    }
}

/// Builds the response. Filters, sorts and limits the entries where the store has not done so.
pub(super) fn response(request: &RangeRequest, result: Success) -> Result<RangeResponse, Error> {
    let (revision, count, mut entries, more) = match result {
        Success::Get { revision, entry, .. } => {
            (revision, u64::from(entry.is_some()), Vec::from_iter(entry), false)
        }
        Success::Range { revision, count, entries, more, .. } => (revision, count, entries, more),
        _ => return Err(mismatch()),
    };
    let modified = bounds(request.min_mod_revision, request.max_mod_revision);
    let created = bounds(request.min_create_revision, request.max_create_revision);
    entries.retain(|entry| {
        !request.count_only
            && modified.contains(&entry.mod_revision)
            && created.contains(&entry.create_revision)
    });
    sort(&mut entries, request);
    let limit =
        usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let more = more || entries.len() > limit;
    entries.truncate(limit);
    if request.keys_only {
        entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
    }
    Ok(RangeResponse {
        header: Some(ResponseHeader::at(revision)),
        kvs: entries.into_iter().map(KeyValue::from).collect(),
        more,
        count: count.cast_signed(),
    })
}

/// The sort is stable, so equal entries stay in ascending key order.
fn sort(entries: &mut [client::KeyValue], request: &RangeRequest) {
    let ascending: fn(&client::KeyValue, &client::KeyValue) -> _ = match request.sort_target() {
        SortTarget::Key => return,
        SortTarget::Version => |a, b| a.version.cmp(&b.version),
        SortTarget::Create => |a, b| a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => |a, b| a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => |a, b| a.value.cmp(&b.value),
    };
    match request.sort_order() {
        SortOrder::None | SortOrder::Ascend => entries.sort_by(ascending),
        SortOrder::Descend => entries.sort_by(|a, b| ascending(b, a)),
    }
}

fn order(request: &RangeRequest) -> Order {
    match request.sort_target() {
        SortTarget::Key => Order::Key,
        SortTarget::Version => Order::Version,
        SortTarget::Create => Order::CreateRevision,
        SortTarget::Mod => Order::ModRevision,
        SortTarget::Value => Order::Value,
    }
}

/// The revisions that a filter lets through. 0 means no bound.
fn bounds(min: i64, max: i64) -> RangeInclusive<u64> {
    positive(min)..=if max == 0 { u64::MAX } else { positive(max) }
}

fn positive(number: i64) -> u64 {
    number.max(0).cast_unsigned()
}

/// Bounds the ranges that a transaction holds in memory, since each may be the whole store.
#[derive(Default)]
pub(super) struct ReadBudget {
    used_bytes: usize,
    /// The part of those that the store has left out, and that takes no memory.
    left_out_bytes: usize,
}

impl ReadBudget {
    pub(super) async fn charge(
        &mut self,
        store: &impl Store,
        response: &RangeResponse,
    ) -> Result<(), Error> {
        let bytes = response.encoded_len() + response.kvs.capacity() * size_of::<KeyValue>();
        let left_out = store.left_out_bytes(&response.kvs);
        self.left_out_bytes += left_out;
        self.add(store, bytes + left_out).await
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    pub(super) async fn add(&mut self, store: &impl Store, bytes: usize) -> Result<(), Error> {
        self.used_bytes += bytes;
        let most = store.most_read_bytes();
        if self.used_bytes <= most {
            return store.admit_response(self.used_bytes - self.left_out_bytes).await;
        }
        let message = format!("the transaction reads more than {most} bytes: ask for less");
        Err(Error::new(Code::InvalidArgument, message))
    }
}
