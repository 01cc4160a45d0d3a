//! A write that depends on a flipped bit gets no result, so a rebuild undoes no acknowledged write.

use proptest::prelude::*;
use proptest::sample::Index as Pick;
use quorate_protocol::wire::client::{Compare, KeyRange, Relation, Target};

use super::hash::{any_command, any_log};
use super::*;
use crate::kv::{RangeCompare, Step, Transaction};

/// Flips a bit of a key's name, of its value or of one of its numbers.
fn flip(state: &mut StateMachine, key: &[u8], part: usize, bit: usize) {
    let map = state.map_mut();
    let item = map.get_mut(key).unwrap().2;
    match part {
        0 => map.misname(key, &[&[key[0] ^ 1 << bit], &key[1..]].concat()),
        1 => _ = state.flip_bit(key, bit),
        2 => item.create_revision ^= 1 << bit,
        3 => item.mod_revision ^= 1 << bit,
        _ => item.version ^= 1 << bit,
    }
}

/// What the client learns of a write's effect. A range that it only reads may show the flipped bit.
fn effect(result: &OpResult) -> Result<Vec<Success>, ErrorCode> {
    match result.clone().map_err(|failure| failure.code)? {
        Success::Range { .. } => Ok(vec![]),
        Success::Transaction { revision, index, succeeded, results } => {
            let own = Success::Transaction { revision, index, succeeded, results: vec![] };
            let inner = results.into_iter().flat_map(|it| effect(&Ok(it))).flatten();
            Ok(inner.chain([own]).collect())
        }
        other => Ok(vec![other]),
    }
}

proptest! {
    #[test]
    fn a_flipped_bit_changes_the_result_of_no_write(
        before in any_log(),
        after in prop::collection::vec(any_command(), 1..30),
        (key, part, bit) in (any::<Pick>(), 0..5_usize, 0..3_usize),
    ) {
        let mut intact = Replica::default();
        before.iter().for_each(|command| drop(intact.apply(command)));
        intact.write(put("c", "7")).unwrap();
        let mut damaged = intact.clone();
        let keys: Vec<Bytes> = intact.state.data().map().iter().map(|(key, _)| key.bytes()).collect();
        flip(&mut damaged.state, &keys[key.index(keys.len())], part, bit);
        for command in &after {
            let (right, given) = (intact.apply(command), damaged.apply(command));
            if damaged.state.damage().is_some() {
                prop_assert_eq!(effect(&given), Err(ErrorCode::UnknownOutcome));
                break;
            }
            prop_assert_eq!(effect(&given), effect(&right));
        }
        prop_assert_eq!(intact.state.damage(), None);
    }
}

fn when(compare: Vec<Compare>, upfront: Vec<RangeCompare>) -> WriteOp {
    let success = vec![Step::Write(put("other", "new"))];
    let upfront = Some(upfront);
    WriteOp::Transaction(Box::new(Transaction { compare, success, failure: vec![], upfront }))
}

#[test]
fn each_write_that_reads_a_large_value_checks_its_bytes() {
    let large = "x".repeat(1_000);
    let (relation, target) = (Relation::Equal, Target::Value(bytes(&large)));
    let writes = [
        swap("key", Expect::Value(bytes(&large)), Some("new")),
        WriteOp::Update { key: bytes("key"), value: None, lease: None, return_previous: true },
        when(vec![Compare { key: bytes("key"), relation, target: target.clone() }], vec![]),
        when(vec![], vec![RangeCompare { keys: KeyRange::prefix(bytes("k")), relation, target }]),
    ];
    for write in writes {
        let mut replica = Replica::after([put("a", &large), put("key", &large)]);
        replica.state.flip_bit(b"key", 5);
        assert_eq!(effect(&replica.write(write)), Err(ErrorCode::UnknownOutcome));
    }
}

#[test]
fn a_misnamed_key_is_found_by_its_delete_and_by_the_end_of_its_lease_wherever_it_is() {
    let name = |number| format!("key/{number:03}");
    let mut intact = Replica::after([WriteOp::GrantLease { lease: 1, ttl_ms: 1_000 }]);
    intact.write_all((0..150).map(|number| lend(&name(number), 1)));
    for key in (0..150).map(name) {
        let range = KeyRange::prefix(bytes(&key));
        let removal = WriteOp::DeleteRange { keys: range, return_previous: false };
        for write in [delete(&key), removal, WriteOp::RevokeLease { lease: 1 }] {
            let mut damaged = intact.clone();
            damaged.state.map_mut().misname(key.as_bytes(), key.replace('y', "x").as_bytes());
            assert_eq!(effect(&damaged.write(write)), Err(ErrorCode::UnknownOutcome), "{key}");
        }
    }
}

#[test]
fn a_range_delete_removes_only_its_keys_whatever_another_key_is_misnamed() {
    for (key, name) in [("a", "z"), ("g", "0")] {
        let mut replica = Replica::after(["a", "b", "c", "d", "e", "f", "g"].map(|it| put(it, "")));
        replica.state.map_mut().misname(key.as_bytes(), name.as_bytes());
        let keys = KeyRange::prefix(bytes("d"));
        replica.write(WriteOp::DeleteRange { keys, return_previous: false }).unwrap();
        assert_eq!(replica.state.data().map().iter().count(), 6, "{key}");
    }
}

/// The keys `a`, `b` and `c`, of which `a` is misnamed as `c`. The removal of `others` more keys has
/// made the order read all names again, and the index too if they were the most.
fn with_two_keys_named_c(others: usize) -> Replica {
    let mut replica = Replica::after(["a", "b", "c"].map(|key| put(key, "text")));
    replica.write_all((0..others).map(|number| put(&format!("x{number}"), "")));
    replica.state.map_mut().misname(b"a", b"c");
    replica.write(remove_prefix("x")).unwrap();
    replica
}

fn remove_prefix(prefix: &str) -> WriteOp {
    WriteOp::DeleteRange { keys: KeyRange::prefix(bytes(prefix)), return_previous: false }
}

#[test]
fn a_rollback_puts_no_key_back_beside_a_misnamed_one() {
    let mut replica = with_two_keys_named_c(1);
    let failing = vec![Step::Write(delete("b")), Step::Abort(1)];
    let failing = Transaction { compare: vec![], success: failing, failure: vec![], upfront: None };
    assert!(replica.write(WriteOp::Transaction(Box::new(failing))).is_err());
    let created = replica.write(swap("a", Expect::Absent, Some("new")));
    assert_eq!(effect(&created), Err(ErrorCode::UnknownOutcome));
}

#[test]
fn a_range_delete_does_not_free_the_slot_of_a_misnamed_key() {
    let mut replica = with_two_keys_named_c(5);
    replica.write(remove_prefix("c")).unwrap();
    _ = replica.write(put("x", "takes a free slot"));
    let created = replica.write(swap("a", Expect::Absent, Some("new")));
    assert_eq!(effect(&created), Err(ErrorCode::UnknownOutcome));
}

#[test]
fn a_damaged_state_gives_no_result_and_no_copy() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 4);
    let op = put("key", "old");
    let first = Command::Write { session, id: 1, acked: 0, value_bytes: VALUE_BYTES, op };
    replica.apply(&first).unwrap();
    replica.state.flip_bit(b"key", 1);
    let results = [
        Some(replica.write(put("key", "new"))),
        Some(replica.write(put("other", "new"))),
        replica.state.recall(&first.encode(), false),
        replica.state.first_reply(&first.encode()),
        replica.state.kept_reply(None, &first),
    ];
    for result in results {
        assert_eq!(effect(&result.unwrap()), Err(ErrorCode::UnknownOutcome));
    }
    assert!(replica.state.point_in_time().verify_totals().is_err());
}
