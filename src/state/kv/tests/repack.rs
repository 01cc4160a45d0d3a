//! A pass moves data, and changes nothing that anybody can read.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{Replica, bytes, delete, put};
use crate::kv::{Change, Command, MemoryFiles, Repack, Retention, Spill, WriteOp};

const KEYS: usize = 1_500;

fn key(number: usize) -> String {
    format!("{number:0width$}", width = 10 + number % 7 * 10)
}

fn write(number: usize) -> WriteOp {
    let value = bytes(&number.to_string().repeat([1, 20, 300][number % 3]));
    WriteOp::Put {
        key: bytes(&key(number)),
        value,
        lease: number as u64 % 2,
        return_previous: false,
    }
}

fn with_history() -> Replica {
    let mut replica = Replica::default();
    replica.apply(&Command::KeepHistory { bytes: 400_000, stores_prefixes: true }).unwrap();
    replica.write(WriteOp::GrantLease { lease: 1, ttl_ms: 1_000 }).unwrap();
    replica
}

/// A fifth of its keys have survived.
fn thinned() -> Replica {
    let mut replica = with_history();
    replica.write_all((0..KEYS).map(write));
    replica.write_all((0..KEYS).filter(|it| it % 5 > 0).map(|it| delete(&key(it))));
    replica
}

fn records(replica: &Replica) -> BTreeMap<Bytes, Bytes> {
    replica.state.records(&Bytes::new()).map(|it| (it.name, it.value)).collect()
}

fn pass(replica: &mut Replica, mut between: impl FnMut(&mut Replica)) -> Repack {
    let mut pass = Repack::default();
    for _ in 0..5_000 {
        pass.step(&mut replica.state);
        between(replica);
        if pass.is_done() {
            return pass;
        }
    }
    panic!("the pass does not end");
}

#[test]
fn a_pass_ends_under_writes_and_changes_no_result() {
    let [mut packed, mut plain] = [thinned(), thinned()];
    let mut number = 0;
    pass(&mut packed, |packed| {
        number += 7;
        for op in [write(number % KEYS), delete(&key(number * 5 % KEYS))] {
            assert_eq!(packed.write(op.clone()), plain.write(op));
        }
        packed.state.trim_history();
        plain.state.trim_history();
    });
    assert!(records(&packed) == records(&plain));
    let [one, other] = [&packed, &plain].map(|it| it.state.history());
    assert!(one.removals(b"", None, false).eq(other.removals(b"", None, false)));
    assert_eq!(one.indexed(), other.indexed());
    for replica in [&mut packed, &mut plain] {
        (0..3).for_each(|_| replica.advance(1_000));
    }
    assert_eq!(packed.state.summary().leases, 0);
    assert_eq!(packed.state.recompute_hash(), plain.state.hash());
}

#[test]
fn keys_move_to_the_first_slots_and_still_reach_the_checkpoint() {
    let mut replica = thinned();
    pass(&mut replica, |_| {});
    assert!(replica.state.data().map().slots_between(b"", None).all(|slot| slot < 320));
    let mut replica = thinned();
    drop(replica.state.take_changes());
    let mut stored = records(&replica);
    replica.write_all((0..KEYS).step_by(10).map(write));
    pass(&mut replica, |_| {});
    for change in replica.state.take_changes().records(&replica.state) {
        match change {
            Change::Now(record) => stored.insert(record.name, record.value),
            Change::Gone(name) => stored.remove(&name),
        };
    }
    assert!(stored == records(&replica));
}

/// So few blocks fill no region, whatever the allocator does.
#[test]
fn lone_blocks_move_but_nothing_is_doubled_for_a_copy_of_the_state() {
    let long = "k".repeat(100);
    let mut replica = Replica::after([put(&long, &"v".repeat(100)), put("z", &"v".repeat(1_000))]);
    let addresses = |replica: &Replica| {
        let (key, small) = replica.state.data().map().get_with_key(long.as_bytes()).unwrap();
        let large = replica.entry("z").unwrap().value;
        [key.as_ptr(), small.value.with(<[u8]>::as_ptr), large.as_ptr()]
    };
    let mut last = addresses(&replica);
    let mut moved = |replica: &Replica| {
        let old = std::mem::replace(&mut last, addresses(replica));
        [0, 1, 2].map(|at| old[at] != last[at])
    };
    let copy = replica.clone();
    let before = records(&copy);
    assert!(pass(&mut replica, |_| {}).has_met_copy());
    assert_eq!(moved(&replica), [false, false, true]);
    assert_eq!(addresses(&copy), addresses(&replica));
    drop(copy);
    let checkpoint = replica.state.take_changes().records(&replica.state).into_iter();
    assert!(pass(&mut replica, |_| {}).has_met_copy());
    assert_eq!(moved(&replica), [false, false, true]);
    drop(checkpoint);
    assert!(!pass(&mut replica, |_| {}).has_met_copy());
    assert_eq!(moved(&replica), [true; 3]);
    assert_eq!(records(&replica), before);
}

#[test]
fn replaced_values_go_to_a_file_first_and_keep_their_places() {
    let files = Arc::new(MemoryFiles::default());
    let mut spill = Spill::new(files.clone(), 16_000);
    let mut replica = with_history();
    let retention = Retention { memory_bytes: u64::MAX, ..Retention::default() };
    replica.apply(&Command::Retain(retention)).unwrap();
    replica.write_all((0..17).map(|_| put("a", &"v".repeat(1_000))));
    assert_eq!(spill.add(replica.state.take_replaced(), u64::MAX).unwrap(), 0);
    let before = records(&replica);
    let mut first = Repack::default();
    while first.sheds(&spill) {
        assert_eq!(spill.shed(u64::MAX).unwrap(), 1_000);
    }
    pass(&mut replica, |_| {});
    assert_eq!(files.bytes(), (16_000, 16_000));
    assert_eq!(records(&replica), before);
}
