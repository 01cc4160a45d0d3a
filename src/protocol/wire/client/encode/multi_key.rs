//! Encodes ranges and transactions, and their replies.

use bytes::BytesMut;

use super::{binary, count, flag, place, put_key_value, put_op, uint, uint_unless_0};
use crate::wire::client::{
    Compare, Consistency, DeleteRange, KeyRange, KeyValue, Op, Range, Success, Target, Transaction,
};
use crate::wire::pack;

fn keys_count(keys: &KeyRange) -> usize {
    match keys {
        KeyRange::Prefix(_) => 1,
        KeyRange::Between { end, .. } => 1 + count([!end.is_empty()]),
    }
}

fn put_keys(out: &mut BytesMut, keys: &KeyRange) {
    match keys {
        KeyRange::Prefix(prefix) => binary(out, "prefix", prefix),
        KeyRange::Between { start, end } => {
            binary(out, "start", start);
            if !end.is_empty() {
                binary(out, "end", end);
            }
        }
    }
}

pub(super) fn put_range(out: &mut BytesMut, range: &Range) {
    let named = range.consistency != Consistency::default();
    let numbers = [range.limit != 0, range.revision != 0, range.min_revision != 0];
    let flags = [range.reverse, range.keys_only, range.count_only];
    let others = count([named, range.max_age_ms.is_some()]);
    pack::map(out, keys_count(&range.keys) + count(numbers) + count(flags) + others);
    put_keys(out, &range.keys);
    uint_unless_0(out, "limit", range.limit);
    flag(out, "reverse", range.reverse);
    flag(out, "keys_only", range.keys_only);
    flag(out, "count_only", range.count_only);
    if named {
        pack::text(out, "consistency");
        pack::text(out, range.consistency.as_str());
    }
    uint_unless_0(out, "revision", range.revision);
    uint_unless_0(out, "min_revision", range.min_revision);
    if let Some(age) = range.max_age_ms {
        uint(out, "max_age_ms", age);
    }
}

pub(super) fn put_delete_range(out: &mut BytesMut, delete: &DeleteRange) {
    pack::map(out, keys_count(&delete.keys) + count([delete.return_previous]));
    put_keys(out, &delete.keys);
    flag(out, "return_previous", delete.return_previous);
}

pub(super) fn put_transaction(out: &mut BytesMut, transaction: &Transaction) {
    let Transaction { compare, success, failure } = transaction;
    pack::map(out, count([!compare.is_empty(), !success.is_empty(), !failure.is_empty()]));
    if !compare.is_empty() {
        pack::text(out, "compare");
        pack::array(out, compare.len());
        compare.iter().for_each(|compare| put_compare(out, compare));
    }
    for (name, ops) in [("success", success), ("failure", failure)] {
        if !ops.is_empty() {
            put_ops(out, name, ops);
        }
    }
}

fn put_ops(out: &mut BytesMut, name: &str, ops: &[Op]) {
    pack::text(out, name);
    pack::array(out, ops.len());
    ops.iter().for_each(|op| put_op(out, op));
}

fn put_compare(out: &mut BytesMut, Compare { key, relation, target }: &Compare) {
    pack::map(out, 4);
    binary(out, "key", key);
    pack::text(out, "target");
    pack::text(out, target.name());
    pack::text(out, "op");
    pack::text(out, relation.as_str());
    match target {
        Target::Value(value) => binary(out, target.name(), value),
        Target::Version(number)
        | Target::CreateRevision(number)
        | Target::ModRevision(number)
        | Target::Lease(number) => uint(out, target.name(), *number),
        Target::Number(number) => {
            pack::text(out, target.name());
            pack::int(out, *number);
        }
    }
}

/// Writes the result of a range, a range delete or a transaction. Writes nothing for other results.
pub(super) fn put_success(out: &mut BytesMut, success: &Success) {
    match success {
        Success::Range { revision, index, entries, count, more } => {
            place(out, 3, *revision, *index);
            put_entries(out, "entries", entries);
            uint(out, "count", *count);
            pack::text(out, "more");
            pack::boolean(out, *more);
        }
        Success::DeleteRange { revision, index, deleted, previous } => {
            place(out, 1 + count([previous.is_some()]), *revision, *index);
            uint(out, "deleted", *deleted);
            if let Some(previous) = previous {
                put_entries(out, "previous", previous);
            }
        }
        Success::Transaction { revision, index, succeeded, results } => {
            place(out, 2, *revision, *index);
            pack::text(out, "succeeded");
            pack::boolean(out, *succeeded);
            pack::text(out, "results");
            pack::array(out, results.len());
            results.iter().for_each(|result| super::put_success(out, result));
        }
        Success::Hello(_)
        | Success::Empty
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Queue { .. }
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Tokens(_)
        | Success::Resolved(_)
        | Success::Compact { .. }
        | Success::Put { .. }
        | Success::Append { .. }
        | Success::Get { .. }
        | Success::Delete { .. }
        | Success::CompareAndSwap { .. }
        | Success::Increment { .. }
        | Success::Status(_)
        | Success::Members(_)
        | Success::Wait(_)
        | Success::Watch { .. } => {}
    }
}

fn put_entries(out: &mut BytesMut, name: &str, entries: &[KeyValue]) {
    pack::text(out, name);
    pack::array(out, entries.len());
    entries.iter().for_each(|entry| put_key_value(out, entry));
}
