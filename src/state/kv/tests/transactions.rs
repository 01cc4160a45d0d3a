//! Tests of ranges and transactions. The simulation `grammar` also tests them with random input.

use std::assert_matches;

use quorate_protocol::wire::client::{
    self, Compare, DeleteRange, Get, Increment, KeyRange, Op, Put, Range, Relation, Target,
};

use super::*;
use crate::kv::{Builder, Change, Record, Transaction};

pub(super) fn set(key: &str, value: &str) -> Op {
    Op::Put(Put { key: bytes(key), value: bytes(value), ..Put::default() })
}

pub(super) fn add(key: &str, by: i64) -> Op {
    Op::Increment(Increment { key: bytes(key), by })
}

fn get(key: &str) -> Op {
    Op::Get(Get { key: bytes(key), ..Get::default() })
}

fn is(key: &str, relation: Relation, target: Target) -> Compare {
    Compare { key: bytes(key), relation, target }
}

fn transaction(compare: Vec<Compare>, success: Vec<Op>, failure: Vec<Op>) -> WriteOp {
    let asked = client::Transaction { compare, success, failure };
    WriteOp::Transaction(Box::new(Transaction::from_op(&asked)))
}

pub(super) fn doing(success: Vec<Op>) -> WriteOp {
    transaction(vec![], success, vec![])
}

fn results(result: OpResult) -> (bool, Vec<Success>) {
    match result {
        Ok(Success::Transaction { succeeded, results, .. }) => (succeeded, results),
        other => panic!("{other:?}"),
    }
}

fn holds(replica: &mut Replica, compare: Compare) -> bool {
    results(replica.write(transaction(vec![compare], vec![], vec![]))).0
}

#[test]
fn a_failing_operation_takes_back_all_before_it_and_is_named() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    replica.write(put("name", "x")).unwrap();
    replica.write(put("gone", "y")).unwrap();
    let before = replica.list(b"", None, at_most(9)).entries;
    let hash = replica.state.totals().tally();
    let keys = KeyRange::prefix("gone");
    let delete = Op::DeleteRange(DeleteRange { keys, return_previous: false });
    let all = doing(vec![set("new", "1"), delete, set("gone", "2"), add("name", 1)]);
    let failed = replica.write(all.clone());
    assert_eq!(code(&failed), Some(ErrorCode::BadRequest));
    let message = failed.unwrap_err().message;
    assert!(message.starts_with("success[3]: "), "{message}");
    assert!(message.ends_with("the transaction wrote nothing"), "{message}");
    assert_eq!(replica.list(b"", None, at_most(9)).entries, before);
    assert_eq!((replica.state.totals().tally(), replica.revision()), (hash, 3));
    // A retry of this request gets the same failure.
    assert_eq!(code(&replica.write_as(session, 1, 0, all.clone())), Some(ErrorCode::BadRequest));
    replica.write(put("name", "7")).unwrap();
    assert_eq!(code(&replica.write_as(session, 1, 0, all)), Some(ErrorCode::BadRequest));
    assert_eq!(replica.value("name").as_deref(), Some("7"));
}

/// Otherwise a checkpoint would record the key's removal twice.
#[test]
fn a_removal_that_was_taken_back_is_not_noted() {
    let mut replica = Replica::default();
    replica.write(put("a", "x")).unwrap();
    let _ = replica.state.take_changes();
    let delete = Op::Delete(client::Delete { key: bytes("a"), return_previous: false });
    replica.write(doing(vec![delete, set("b", ""), add("b", 1)])).unwrap_err();
    replica.write(super::delete("a")).unwrap();
    let changes = replica.state.take_changes().records(&replica.state);
    let gone = changes.into_iter().filter(|change| matches!(change, Change::Gone(_)));
    assert_eq!(gone.count(), 1);
}

#[test]
fn a_key_that_is_not_there_has_the_numbers_0_and_no_value() {
    let mut replica = Replica::default();
    for target in [Target::Version, Target::CreateRevision, Target::ModRevision, Target::Lease] {
        assert!(holds(&mut replica, is("a", Relation::Equal, target(0))));
        assert!(holds(&mut replica, is("a", Relation::Less, target(1))));
    }
    for relation in Relation::ALL {
        assert!(!holds(&mut replica, is("a", relation, Target::Value(bytes("")))));
    }
    replica.write(put("a", "5")).unwrap();
    assert!(holds(&mut replica, is("a", Relation::Greater, Target::Value(bytes("40")))));
    assert!(holds(&mut replica, is("a", Relation::NotEqual, Target::Value(bytes("4")))));
}

#[test]
fn a_number_compares_as_a_number_and_never_holds_for_a_missing_key() {
    let mut replica = Replica::default();
    for relation in Relation::ALL {
        assert!(!holds(&mut replica, is("a", relation, Target::Number(0))));
    }
    for (value, number) in [("9", 9), ("-41", -41), ("0050", 50), ("100", 100)] {
        replica.write(put("a", value)).unwrap();
        for relation in Relation::ALL {
            for given in [i64::MIN, -5, 50] {
                let is_met = holds(&mut replica, is("a", relation, Target::Number(given)));
                assert_eq!(is_met, relation.holds(&number, &given), "{value} {relation:?} {given}");
            }
        }
    }
}

#[test]
fn a_condition_on_a_value_that_is_no_number_fails_the_transaction_if_it_is_reached() {
    let mut replica = Replica::default();
    let is_rich = || is("a", Relation::Greater, Target::Number(50));
    for value in ["", "ten", "1.5", "+1", "9223372036854775808", &"0".repeat(65)] {
        replica.write(put("a", value)).unwrap();
        let failure = vec![set("b", "")];
        let inner = client::Transaction { compare: vec![is_rich()], success: vec![], failure };
        let failed = replica.write(doing(vec![set("b", ""), Op::Transaction(inner)])).unwrap_err();
        assert_eq!((failed.code, replica.value("b")), (client::ErrorCode::BadRequest, None));
    }
    let guarded = vec![is("a", Relation::Equal, Target::Version(0)), is_rich()];
    assert!(!results(replica.write(transaction(guarded, vec![], vec![]))).0);
}

#[test]
fn an_answer_that_is_too_long_to_be_kept_is_refused_and_nothing_is_deleted() {
    let mut replica = Replica::default();
    let long =
        |key| WriteOp::Put { key, value: vec![0; 40_000].into(), return_previous: false, lease: 0 };
    replica.write(long(bytes("a"))).unwrap();
    replica.write(long(bytes("b"))).unwrap();
    let delete = |return_previous| WriteOp::DeleteRange { keys: KeyRange::all(), return_previous };
    assert_eq!(code(&replica.write(delete(true))), Some(ErrorCode::TooLarge));
    let both = doing(vec![set("c", "1"), get("a"), get("b")]);
    assert_eq!(code(&replica.write(both)), Some(ErrorCode::TooLarge));
    assert_eq!((replica.value("c"), replica.revision()), (None, 3));
    // A range read stops when the reply is full, and sets `more`.
    let range = Op::Range(Range::of(KeyRange::all()));
    let (_, results) = results(replica.write(doing(vec![range])));
    assert_matches!(&results[0], Success::Range { entries, count: 2, more: true, .. }
        if entries.len() == 1);
    assert!(replica.write(delete(false)).is_ok());
}

#[test]
fn a_range_is_read_in_pages_both_ways() {
    let mut replica = Replica::default();
    for number in 0..10 {
        replica.write(put(&format!("k{number}"), "v")).unwrap();
    }
    replica.write(put("l", "v")).unwrap();
    for reverse in [false, true] {
        let mut range = Range { limit: 3, reverse, ..Range::of(KeyRange::prefix("k")) };
        let mut keys = Vec::new();
        let mut counts = Vec::new();
        loop {
            let page = replica.state.range(&range, at_most(4));
            let Ok(Success::Range { entries, count, more, .. }) = page else { panic!("{page:?}") };
            keys.extend(entries.iter().map(|entry| entry.key.clone()));
            counts.push(count);
            if !more {
                break;
            }
            range = range.beyond(&entries.last().unwrap().key);
        }
        if reverse {
            keys.reverse();
        }
        let expected: Vec<Bytes> = (0..10).map(|number| bytes(&format!("k{number}"))).collect();
        assert_eq!((keys, counts), (expected, vec![10, 7, 4, 1]));
    }
    let count = Range { count_only: true, ..Range::of(KeyRange::all()) };
    let counted = replica.state.range(&count, at_most(4));
    assert_matches!(counted, Ok(Success::Range { count: 11, more: false, entries, .. })
        if entries.is_empty());
}

/// The deepest accepted request must produce a command and a cached reply that can be decoded.
#[test]
fn the_deepest_transaction_is_executed_and_its_reply_survives_a_snapshot() {
    use quorate_protocol::wire::client::{Decoded, Limits, Requests, encode_request};
    let decoded = |depth: u32| {
        let nest = |inner, _| {
            Op::Transaction(client::Transaction { success: vec![inner], ..Default::default() })
        };
        let op = (0..depth).fold(set("a", "1"), nest);
        let mut out = bytes::BytesMut::new();
        encode_request(&mut out, 1, &op, 0);
        match Requests::new(&out.freeze(), &Limits::default()).next() {
            Some(Ok(Decoded::Request(request))) => Some(request.op),
            _ => None,
        }
    };
    let deepest = (1..).map_while(decoded).last().unwrap();
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    replica.write_as(session, 1, 0, WriteOp::from_op(&deepest).unwrap()).unwrap();
    assert_eq!(replica.value("a").as_deref(), Some("1"));
    let mut builder = Builder::new();
    for Record { name, value } in replica.state.records(&Bytes::new()) {
        builder.add(&name, &value).unwrap();
    }
    assert_eq!(builder.finish().unwrap().hash(), replica.state.hash());
}

#[test]
fn the_number_of_keys_deleted_at_once_is_limited() {
    let mut replica = Replica::default();
    for number in 0..10_001 {
        replica.write(put(&format!("key/{number:05}"), "")).unwrap();
    }
    let removal = |prefix| DeleteRange { keys: KeyRange::prefix(prefix), return_previous: false };
    let whole = |prefix| {
        let DeleteRange { keys, return_previous } = removal(prefix);
        WriteOp::DeleteRange { keys, return_previous }
    };
    let before = replica.state.hash();
    let revision = replica.revision();
    assert_eq!(code(&replica.write(whole("key/"))), Some(ErrorCode::TooLarge));
    let parts = ["key/00", "key/01", "key/02", "key/03", "key/04", "key/05", "key/06", "key/07"];
    let mut parts: Vec<Op> = parts.map(|prefix| Op::DeleteRange(removal(prefix))).to_vec();
    parts.extend(["key/08", "key/09", "key/1"].map(|prefix| Op::DeleteRange(removal(prefix))));
    assert_eq!(code(&replica.write(doing(parts))), Some(ErrorCode::TooLarge));
    assert_eq!((replica.revision(), replica.state.summary().keys), (revision, 10_001));
    assert_ne!(before, replica.state.hash(), "the applied index is part of it");
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
    let Ok(Success::DeleteRange { deleted: 10_000, .. }) = replica.write(whole("key/0")) else {
        panic!("ten thousand are few enough")
    };
}
