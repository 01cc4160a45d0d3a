//! The writes that only etcd's API has. The simulator also compares them with its own model.

use quorate_protocol::types::Position;
use quorate_protocol::wire::client::{
    AccessOp, Grant, KeyRange, Range, Relation, Role, Target, Token,
};

use super::*;
use crate::kv::{RangeCompare, Scan, Step, Transaction};

fn update(key: &str, value: Option<&str>, lease: Option<u64>) -> WriteOp {
    WriteOp::Update { key: bytes(key), value: value.map(bytes), lease, return_previous: false }
}

fn boxed(transaction: Transaction) -> WriteOp {
    WriteOp::Transaction(Box::new(transaction))
}

fn all_of(success: Vec<Step>) -> WriteOp {
    boxed(Transaction { success, ..Transaction::default() })
}

fn nested(op: WriteOp) -> WriteOp {
    all_of(vec![Step::Write(op)])
}

fn whole(prefix: &str, limit: u64) -> Step {
    Step::WholeScan(Scan { limit, ..Scan::from(&Range::of(prefix.into())) })
}

fn compare_all(keys: KeyRange, relation: Relation, target: Target) -> WriteOp {
    let upfront = Some(vec![RangeCompare { keys, relation, target }]);
    boxed(Transaction { upfront, ..Transaction::default() })
}

/// A replica whose key `a` belongs to lease 7.
fn with_lease() -> Replica {
    let mut replica = Replica::default();
    replica.write(WriteOp::GrantLease { lease: 7, ttl_ms: 1_000 }).unwrap();
    replica.write(lend("a", 7)).unwrap();
    replica
}

#[test]
fn a_whole_range_is_complete_and_counted_or_fails_its_transaction() {
    let mut replica = Replica::default();
    for number in 0..10_100 {
        replica.write(put(&format!("k{number}"), "v")).unwrap();
    }
    for (limit, expected) in [(0, 10_100), (1, 1), (1_500, 1_500)] {
        let op = all_of(vec![whole("k", limit)]);
        let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 20, op };
        let Ok(Success::Transaction { results, .. }) = replica.apply(&command) else { panic!() };
        let [Success::Range { entries, count, more, .. }] = &results[..] else { panic!() };
        assert_eq!((entries.len(), *count, *more), (expected, 10_100, limit != 0));
    }
    for limit in [0, 5_000] {
        let result = replica.write(all_of(vec![Step::Write(put("a", "1")), whole("k", limit)]));
        assert_eq!(code(&result), Some(ErrorCode::TooLarge));
        assert_eq!(replica.value("a"), None);
    }
}

fn by(token: u64, op: WriteOp) -> Command {
    let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: VALUE_BYTES, op };
    Command::By { token, command: Box::new(command) }
}

#[test]
fn rights_are_checked_again_when_the_entry_is_applied() {
    let mut replica = with_lease();
    replica.write(put("b", "v")).unwrap();
    let grant = Grant { role: Role::Writer, prefixes: vec![bytes("b")] };
    let token = Token { name: "app".to_owned(), grant, ends_at: 0 };
    replica.write(WriteOp::Access(Box::new(AccessOp::Create { token, hash: [1; 32] }))).unwrap();
    let token = replica.state.applied().0;
    let on = |key: &str| {
        [
            update(key, None, None),
            all_of(vec![whole(key, 0)]),
            compare_all(key.into(), Relation::Equal, Target::Version(0)),
        ]
    };
    for op in on("b") {
        replica.apply(&by(token, nested(op))).unwrap();
    }
    for op in on("a").into_iter().chain([update("b", None, Some(7))]) {
        assert_eq!(code(&replica.apply(&by(token, nested(op)))), Some(ErrorCode::PermissionDenied));
    }
}

fn lifted(op: WriteOp) -> WriteOp {
    all_of(vec![Step::LiftLimits, Step::Write(op)])
}

#[test]
fn only_a_transaction_that_lifts_the_limits_exceeds_them() {
    let mut replica = with_lease();
    for key in 1..10_000 {
        replica.write(lend(&format!("a{key}"), 7)).unwrap();
    }
    let delete = || WriteOp::DeleteRange { keys: "a".into(), return_previous: false };
    for op in [lend("ab", 7), nested(lend("ab", 7))] {
        assert_eq!(code(&replica.write(op)), Some(ErrorCode::TooLarge));
    }
    assert_eq!(code(&replica.write(lifted(lend("ab", 8)))), Some(ErrorCode::NotFound));
    replica.write(lifted(lend("ab", 7))).unwrap();
    replica.write(lend("ab", 7)).unwrap();
    assert_eq!(code(&replica.write(nested(delete()))), Some(ErrorCode::TooLarge));
    replica.write(lifted(delete())).unwrap();
    assert_eq!(replica.state.summary().keys, 0);
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
}

#[test]
fn a_brief_apply_stops_before_an_entry_that_visits_many_keys() {
    let mut replica = with_lease();
    replica.advance(1);
    for key in 0..2_000 {
        replica.write(lend(&format!("k{key}"), 7)).unwrap();
    }
    let write = |op| Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 20, op };
    let delete =
        |prefix: &str| WriteOp::DeleteRange { keys: prefix.into(), return_previous: false };
    let clock = |advance_ms| Command::Clock { advance_ms, renewed: Vec::new() };
    let is_brief = |command: Command, has_time: bool| {
        let Position { term, index } = replica.state.position();
        let entry =
            Entry { term, index: index.next(), payload: Payload::Command(command.encode()) };
        replica.state.clone().apply_brief(&[entry], || has_time, |_, _| {}) == 1
    };
    for long in [delete("k"), nested(delete("k")), all_of(vec![whole("k", 1)])] {
        assert!(!is_brief(write(long), true));
    }
    assert!(!is_brief(write(WriteOp::RevokeLease { lease: 7 }), true));
    assert!(!is_brief(clock(1_000), true) && is_brief(clock(10), true));
    assert!(is_brief(write(delete("k19")), true) && !is_brief(write(delete("k19")), false));
    assert!(is_brief(write(lend("b", 7)), false));
}
