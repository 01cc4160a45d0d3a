//! Counts the calls that wait with one contender's key.
//!
//! The count is the key's version modulo [`CYCLE`]. It cannot be stored elsewhere: the key's value
//! belongs to the candidate, and etcd's client libraries would mistake a second key for another
//! contender. A new key has version 1, which counts its creator. A call joins with one write, and
//! leaves with `CYCLE - 1` writes. These writes are one transaction, so watches see one event. Each
//! transaction runs only if the key is unchanged.

use bytes::Bytes;
use quorate_etcd::messages::KeyValue;
use quorate_protocol::wire::client::{Compare, Relation, Target};
use quorate_state::kv::{Step, Transaction, WriteOp};

const CYCLE: usize = 16;

fn count(entry: &KeyValue) -> usize {
    usize::try_from(entry.version).unwrap_or(0) % CYCLE
}

/// Whether more calls have joined than can be counted. No call removes the key then.
pub(super) fn is_full(entry: &KeyValue) -> bool {
    count(entry) == 0
}

/// Adds a call.
pub(super) fn join(entry: &KeyValue) -> WriteOp {
    if_unchanged(entry, vec![rewrite(entry, None)])
}

/// Removes one call from the count. The last call deletes the key.
pub(super) fn leave(entry: &KeyValue) -> WriteOp {
    let writes = match count(entry) {
        1 => vec![WriteOp::Delete { key: entry.key.clone(), return_previous: false }],
        _ => vec![rewrite(entry, None); CYCLE - 1],
    };
    if_unchanged(entry, writes)
}

/// Sets the value. If `counts` is set, extra writes keep the count unchanged.
pub(super) fn set_value(entry: &KeyValue, value: Bytes, counts: bool) -> WriteOp {
    let mut writes = vec![rewrite(entry, None); if counts { CYCLE - 1 } else { 0 }];
    writes.push(rewrite(entry, Some(value)));
    if_unchanged(entry, writes)
}

fn rewrite(entry: &KeyValue, value: Option<Bytes>) -> WriteOp {
    WriteOp::Update { key: entry.key.clone(), value, lease: None, return_previous: false }
}

fn if_unchanged(entry: &KeyValue, writes: Vec<WriteOp>) -> WriteOp {
    let target = Target::ModRevision(entry.mod_revision.cast_unsigned());
    let compare = vec![Compare { key: entry.key.clone(), relation: Relation::Equal, target }];
    let success = writes.into_iter().map(Step::Write).collect();
    WriteOp::Transaction(Box::new(Transaction { compare, success, ..Transaction::default() }))
}
