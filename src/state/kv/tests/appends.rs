//! What small writes to large values cost. `src/sim/appends` mixes them with restarts and a full disk.

use quorate_protocol::wire::client::{Compare, Get, KeyRange, Relation, Target};

use super::*;
use crate::kv::{RangeCompare, ReadOp, Replay, Retention, Spill, Step, Transaction};

const LONG: usize = 100_000;

fn with_long_value(stores_prefixes: bool) -> Replica {
    let mut replica = Replica::default();
    replica.apply(&Command::KeepHistory { bytes: 4 << 20, stores_prefixes }).unwrap();
    replica.write(put("long", &"v".repeat(LONG))).unwrap();
    replica
}

fn next(replica: &Replica, ops: impl IntoIterator<Item = WriteOp>) -> Vec<Entry> {
    let write = |op| Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 22, op };
    let entry = |(index, op)| at(index, Payload::Command(write(op).encode()));
    (replica.state.applied().next().0..).zip(ops).map(entry).collect()
}

/// Applies the writes as one batch, and returns their work.
fn work_of(replica: &mut Replica, ops: impl IntoIterator<Item = WriteOp>) -> usize {
    let mut work = 0;
    let entries = next(replica, ops);
    let spill = &mut Spill::without_files();
    replica.state.apply_all(&entries, spill, 0, |_, it| work += it.work).unwrap();
    work.try_into().unwrap()
}

fn steps(success: impl IntoIterator<Item = WriteOp>) -> Transaction {
    Transaction {
        success: success.into_iter().map(Step::Write).collect(),
        ..Transaction::default()
    }
}

fn whole(transaction: Transaction) -> WriteOp {
    WriteOp::Transaction(Box::new(transaction))
}

fn memory(replica: &Replica) -> usize {
    replica.state.buffer_bytes().try_into().unwrap()
}

fn value_at(state: &StateMachine, key: &str, revision: u64) -> Result<Bytes, ErrorCode> {
    match state.read(&ReadOp::Get(Get { key: bytes(key), revision, ..Get::default() })) {
        Ok(Success::Get { entry: Some(entry), .. }) => Ok(entry.value),
        other => Err(code(&other).unwrap()),
    }
}

#[test]
fn ten_times_the_appends_take_at_most_twelve_times_the_work() {
    let line = "l".repeat(100);
    let [few, many] = [1_000, 10_000].map(|count| {
        let mut replica = with_long_value(true);
        let work = work_of(&mut replica, vec![append("journal", &line); count]);
        assert!(memory(&replica) < LONG + count * 100 / 4 * 5);
        work
    });
    assert!(many <= 12 * few && many < 12 * 1_000_000, "{few}, then {many}");
}

#[test]
fn appends_leave_the_history_of_other_keys_also_in_a_snapshot() {
    let mut replica = with_long_value(true);
    replica.write_all([put("other", "old"), put("other", "new")]);
    let old = replica.revision() - 1;
    work_of(&mut replica, vec![append("long", "tail"); 2_000]);
    assert!(replica.state.chunk(&Bytes::new(), usize::MAX).bytes.len() < 3 * LONG);
    for state in [&replica.state, &replica.reloaded().state] {
        assert_eq!(value_at(state, "other", old).unwrap(), "old");
        assert_eq!(value_at(state, "long", old + 8).unwrap(), "v".repeat(LONG) + &"tail".repeat(7));
    }
}

/// What is evicted decides results, so a stored log must keep its weights.
#[test]
fn earlier_entries_keep_their_weights_but_need_no_more_memory() {
    let mut replica = with_long_value(false);
    work_of(&mut replica, vec![append("long", "x"); 2_000]);
    assert_eq!(replica.revision() + 1 - replica.state.history().oldest(), 41);
    assert!(memory(&replica) < LONG / 4 * 5);
}

#[test]
fn a_write_that_keeps_the_value_touches_none_of_it() {
    let mut replica = with_long_value(true);
    let keep =
        WriteOp::Update { key: bytes("long"), value: None, lease: None, return_previous: false };
    let reader = replica.entry("long").unwrap();
    assert_eq!(work_of(&mut replica, [append("long", ""), keep]), 0);
    let now = replica.entry("long").unwrap();
    assert_eq!((now.value.as_ptr(), now.version), (reader.value.as_ptr(), 3));
}

#[test]
fn a_transaction_of_many_appends_copies_the_value_once() {
    let mut replica = with_long_value(true);
    let work = work_of(&mut replica, [whole(steps(vec![append("long", "x"); 128]))]);
    assert!(work <= 3 * LONG && memory(&replica) < LONG / 4 * 5, "{work}");
}

#[test]
fn a_tail_that_is_rolled_back_or_overwritten_leaves_memory() {
    let grow = || append("long", &"t".repeat(10 * LONG));
    let mut rolled_back = steps([grow(), grow()]);
    rolled_back.success.push(Step::Abort(1));
    let clear = WriteOp::DeleteRange { keys: KeyRange::all(), return_previous: false };
    let ends = [put("long", ""), delete("long"), clear];
    for transaction in ends.map(|end| steps([grow(), end])).into_iter().chain([rolled_back]) {
        let mut replica = with_long_value(true);
        let revision = replica.revision();
        work_of(&mut replica, [whole(transaction)]);
        assert_eq!(memory(&replica), LONG);
        assert_eq!(value_at(&replica.reloaded().state, "long", revision).unwrap().len(), LONG);
    }
}

#[test]
fn clones_of_a_state_can_append_different_tails() {
    let mut one = with_long_value(true);
    work_of(&mut one, [append("long", "-")]);
    let mut other = Replica { state: one.state.clone() };
    for _ in 0..3 {
        work_of(&mut one, [append("long", "a")]);
        work_of(&mut other, [append("long", "b")]);
    }
    for (replica, end) in [(one, "v-aaa"), (other, "v-bbb")] {
        assert!(replica.value("long").unwrap().ends_with(end));
        assert_eq!(replica.state.verify(), Ok(()));
    }
}

#[test]
fn an_append_does_not_hide_a_flipped_bit() {
    let mut replica = with_long_value(true);
    assert!(replica.state.flip_bit(b"long", 77));
    work_of(&mut replica, [append("long", "")]);
    assert!(replica.state.verify().is_err());
    work_of(&mut replica, [append("long", "x")]);
    assert!(replica.state.damage().is_some());
}

#[test]
fn the_replies_between_appends_share_one_buffer() {
    let mut replica = with_long_value(true);
    let get = || Step::Get(bytes("long"));
    let with = |last: Vec<Step>| {
        let mut transaction = steps([append("long", "x")]);
        transaction.success.extend(last);
        whole(transaction)
    };
    let round = [
        append("long", "x"),
        with(vec![get(), Step::Abort(1)]),
        with(vec![get()]),
        swap("long", Expect::Absent, None),
    ];
    let entries = next(&replica, round.into_iter().cycle().take(200));
    let results: Vec<_> = entries.iter().filter_map(|entry| replica.state.apply(entry)).collect();
    let address = replica.entry("long").unwrap().value.as_ptr();
    for (rounds, results) in (1..).zip(results.chunks(4)) {
        let Ok(Success::Transaction { results: steps, .. }) = &results[2] else { panic!() };
        let Success::Get { entry: Some(read), .. } = &steps[1] else { panic!() };
        let Ok(Success::CompareAndSwap { entry: Some(found), .. }) = &results[3] else { panic!() };
        for value in [&read.value, &found.value] {
            assert_eq!((value.as_ptr(), value.len()), (address, LONG + 2 * rounds));
        }
    }
}

#[test]
fn a_reader_of_a_short_old_version_does_not_keep_the_long_buffer_alive() {
    let mut replica = with_long_value(true);
    let old = replica.revision();
    work_of(&mut replica, [append("long", &"t".repeat(10 * LONG))]);
    let read = value_at(&replica.state, "long", old).unwrap();
    assert_ne!(read.as_ptr(), replica.entry("long").unwrap().value.as_ptr());
}

#[test]
fn an_entry_hashes_a_compared_value_once_and_only_if_its_bytes_decide() {
    for (relation, hashed) in [(Relation::NotEqual, 0), (Relation::Greater, LONG)] {
        let target = Target::Value(bytes("a"));
        let compare = vec![Compare { key: bytes("long"), relation, target: target.clone() }; 128];
        let upfront = Some(vec![RangeCompare { keys: KeyRange::all(), relation, target }; 2]);
        let op = whole(Transaction { compare, upfront, ..Transaction::default() });
        let mut replica = with_long_value(true);
        assert!(op.may_take_long() && replica.state.work_of(&op, u64::MAX) > hashed as u64);
        let work = work_of(&mut replica, [op]);
        assert!((hashed..hashed + 3_000).contains(&work), "{work}");
    }
}

#[test]
fn a_comparison_sees_the_appends_of_its_own_transaction() {
    let head = "v".repeat(LONG);
    let whole_value = head.clone() + "mn";
    for given in ["", "w", &head, &(head.clone() + "m"), &whole_value, &(head.clone() + "mo")] {
        for relation in [Relation::Less, Relation::Equal, Relation::Greater] {
            let compare =
                vec![Compare { key: bytes("long"), relation, target: Target::Value(bytes(given)) }];
            let inner = whole(Transaction { compare, ..Transaction::default() });
            let mut replica = with_long_value(true);
            let entries =
                next(&replica, [whole(steps([append("long", "m"), append("long", "n"), inner]))]);
            let Some(Ok(Success::Transaction { results, .. })) = replica.state.apply(&entries[0])
            else {
                panic!()
            };
            let Success::Transaction { succeeded, .. } = results[2] else { panic!() };
            assert_eq!(
                succeeded,
                relation.holds(&whole_value[..], given),
                "{relation:?}, {}",
                given.len()
            );
        }
    }
}

#[test]
fn readers_wait_for_only_a_few_single_writes_that_touch_much() {
    let mut replica = with_long_value(true);
    let entries = next(&replica, vec![increment("long", 1); 100]);
    assert_eq!(replica.state.apply_brief(&entries, || true, |_, _| ()), 11);
}

#[test]
fn without_room_on_the_disk_old_values_are_given_up_but_no_copy_of_the_state_loses_one() {
    let mut replica = with_long_value(true);
    let limits = Retention {
        recent_ms: u64::MAX,
        recent_bytes: 1 << 30,
        memory_bytes: 1 << 20,
        quota_bytes: 8 << 20,
        ..Retention::default()
    };
    replica.apply(&Command::Retain(limits)).unwrap();
    let copy = replica.state.clone();
    let mut plain = replica.state.clone();
    let mut replay = Replay::default();
    for entry in next(&replica, vec![put("long", &"w".repeat(LONG)); 300]) {
        replay.apply(&mut replica.state, &entry);
        plain.apply(&entry);
        assert!(memory(&replica) < (9 << 20) + LONG);
    }
    let essence = |it: &StateMachine| (it.hash(), it.history().fingerprint());
    assert_eq!(essence(&replica.reloaded().state), essence(&plain));
    assert_eq!(value_at(&replica.state, "long", copy.revision()), Err(ErrorCode::Compacted));
    assert!(value_at(&replica.state, "long", replica.revision() - 1).is_ok());
    assert_eq!(value_at(&copy, "long", 0).unwrap(), "v".repeat(LONG));
}
