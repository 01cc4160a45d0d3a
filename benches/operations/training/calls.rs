//! Draws the calls of the training.

use bytes::Bytes;
use quorate_client::Txn;
use quorate_protocol::wire::client::{Consistency, Delete, Get, KeyRange, Op, Put, Range};
use quorate_sim::chance::Chance;

/// A twentieth of the keys begin with this, and have watchers.
pub(super) const WATCHED: &str = "/apps/07/";

/// A call that both the native protocol and etcd's API have.
pub(super) fn draw(chance: &mut Chance, lease: u64) -> Op {
    let folder = format!("/apps/{:02}/", chance.below(20));
    let key = Bytes::from(format!("{folder}item-{}", chance.below(300)));
    match chance.below(100) {
        0..40 => {
            let lease = if chance.percent(10) { lease } else { 0 };
            let return_previous = chance.percent(10);
            Op::Put(Put { key, value: value(chance), lease, return_previous })
        }
        40..75 => Op::Get(Get { key, ..Get::default() }),
        75..80 => Op::Get(Get { key, consistency: Consistency::Stale, ..Get::default() }),
        80..92 => {
            let txn = Txn::new();
            let txn = match chance.percent(80) {
                true => txn.if_exists(key.clone()),
                false => txn.if_mod_revision(key.clone(), 0),
            };
            Op::Transaction(txn.put(key.clone(), value(chance)).otherwise().get(key).into())
        }
        92..96 => Op::Delete(Delete { key, ..Delete::default() }),
        _ => Op::Range(Range { limit: 40, ..Range::of(KeyRange::prefix(folder)) }),
    }
}

fn value(chance: &mut Chance) -> Bytes {
    let usual = chance.pick(&[10, 60, 150, 400, 1_000, 3_000]);
    let length = usize::try_from(chance.between(usual / 2, usual * 2)).expect("a short value");
    let word = format!("{:016x}", chance.draw());
    Bytes::from(word.repeat(length / word.len() + 1)).slice(..length)
}
