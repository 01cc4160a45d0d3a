//! The lock workload: clients take places in a lock's queue (its "line") and read the queue. Some
//! calls imitate faulty clients and try every way of writing a place without a lease.

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Append, CompareAndSwap, Expect, Increment, KeyRange, Op, Put, Range, Transaction,
};

use crate::chance::Chance;

/// The key prefix of all places in the queue.
pub(crate) const PREFIX: &str = "lock/job/";

/// A call by the owner of that lease.
pub(crate) fn call(chance: &mut Chance, lease: u64, value: Bytes) -> Op {
    let key = Bytes::from(format!("{PREFIX}{lease:016x}"));
    match chance.below(15) {
        0 => Op::Put(Put { key, value, ..Put::default() }),
        1 => Op::Append(Append { key, value }),
        2 => Op::Increment(Increment { key, by: 1 }),
        3 => Op::CompareAndSwap(CompareAndSwap { key, expect: Expect::Absent, value: Some(value) }),
        4 => nested(nested(Op::Put(Put { key, value, ..Put::default() }))),
        5..10 => Op::Put(Put { key, value, lease, ..Put::default() }),
        _ => Op::Range(Range::of(KeyRange::prefix(PREFIX))),
    }
}

fn nested(op: Op) -> Op {
    Op::Transaction(Transaction { success: vec![op], ..Transaction::default() })
}
