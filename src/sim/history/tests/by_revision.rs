//! The check by revisions, on histories without log indexes.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{
    Delete, DeleteRange, ErrorCode, Event, EventKind, Events, Failure, KeyRange, KeyValue, Op, Put,
    Range, Success, Transaction,
};

use crate::history::Operation;
use crate::history::reported_order::{Rule, check_with_changes};

/// A key that was created with lease 7.
fn entry(key: &'static str, revision: u64) -> KeyValue {
    let (key, value) = (key.into(), "v".into());
    KeyValue { key, value, create_revision: revision, mod_revision: revision, version: 1, lease: 7 }
}

fn created(revision: u64, keys: &[&'static str]) -> Events {
    let event = |key| Event { kind: EventKind::Put, entry: entry(key, revision), previous: None };
    Events { revision, events: keys.iter().copied().map(event).collect() }
}

/// `lease` is the lease whose end deleted the keys, or 0.
fn deleted(revision: u64, keys: &[&'static str], lease: u64) -> Events {
    let mut change = created(revision, keys);
    for event in &mut change.events {
        event.kind = EventKind::Delete;
        event.entry.lease = lease;
    }
    change
}

fn put(key: &'static str) -> Op {
    Op::Put(Put { key: key.into(), value: "v".into(), lease: 7, return_previous: false })
}

fn delete(key: &'static str) -> Op {
    Op::Delete(Delete { key: key.into(), return_previous: false })
}

fn call(invoked: u64, op: Op, outcome: Option<Outcome>) -> Operation {
    Operation { client: 1, invoked, ended: Some(invoked + 5), op, outcome }
}

/// A transaction that creates `a` and `b` at revision 2.
fn put_both() -> Operation {
    let op = Transaction { success: vec![put("a"), put("b")], ..Transaction::default() };
    let results = vec![Success::Put { revision: 2, index: 0, previous: None }; 2];
    let reported = Success::Transaction { revision: 2, index: 0, succeeded: true, results };
    call(0, Op::Transaction(op), Some(Outcome::Done(reported)))
}

fn range(invoked: u64, revision: u64, keys: &[&'static str]) -> Operation {
    let entries = keys.iter().map(|key| entry(key, 2)).collect();
    let reported =
        Success::Range { revision, index: 0, entries, count: keys.len() as u64, more: false };
    call(invoked, Op::Range(Range::of(KeyRange::all())), Some(Outcome::Done(reported)))
}

/// The rule that is broken if these calls and changes follow [`put_both`].
fn broken(history: &[Operation], changes: &[Events]) -> Option<Rule> {
    let history = [&[put_both()], history].concat();
    let changes = [&[created(2, &["a", "b"])], changes].concat();
    check_with_changes(&history, &changes, |key| key == b"lock").err().map(|broken| broken.rule)
}

#[test]
fn a_range_shows_one_whole_revision_that_is_not_too_old() {
    assert_eq!(broken(&[range(3, 1, &[]), range(10, 2, &["a", "b"])], &[]), None);
    assert_eq!(broken(&[range(10, 1, &[])], &[]), Some(Rule::RealTime));
    assert_eq!(broken(&[range(3, 2, &["a"])], &[]), Some(Rule::Answer));
    assert_eq!(broken(&[range(3, 3, &["a", "b"])], &[]), Some(Rule::Revision));
}

#[test]
fn a_write_causes_exactly_the_events_of_its_revision() {
    let half = check_with_changes(&[put_both()], &[created(2, &["a"])], |_| false);
    assert_eq!(half.map_err(|broken| broken.rule), Err(Rule::Execution));
    assert_eq!(broken(&[put_both()], &[]), Some(Rule::Revision));
    assert_eq!(broken(&[], &[created(4, &["lock"])]), Some(Rule::Revision));
}

#[test]
fn a_change_needs_a_call_that_may_have_been_executed_by_then() {
    let change = [created(3, &["c"])];
    assert_eq!(broken(&[call(10, put("c"), None)], &change), None);
    assert_eq!(broken(&[], &[created(3, &["lock"])]), None);
    assert_eq!(broken(&[], &change), Some(Rule::Execution));
    let refused = Outcome::NotExecuted(Failure::new(ErrorCode::NoLeader, "no leader"));
    assert_eq!(broken(&[call(10, put("c"), Some(refused))], &change), Some(Rule::Execution));
    let too_late = [range(10, 3, &["b"]), call(20, delete("a"), None)];
    assert_eq!(broken(&too_late, &[deleted(3, &["a"], 0)]), Some(Rule::Execution));
}

#[test]
fn a_write_with_an_unknown_outcome_is_executed_at_most_once() {
    let changes = [created(3, &["c"]), deleted(4, &["c"], 0), created(5, &["c"])];
    let mut history = vec![call(10, put("c"), None), call(10, delete("c"), None)];
    assert_eq!(broken(&history, &changes), Some(Rule::Execution));
    history.push(call(10, put("c"), None));
    assert_eq!(broken(&history, &changes), None);
}

#[test]
fn a_write_that_fits_two_changes_is_left_for_the_one_that_needs_it() {
    let keys = KeyRange::between("c", Bytes::new());
    let from_c = Op::DeleteRange(DeleteRange { keys, return_previous: false });
    let history = [from_c, delete("c"), put("c"), put("d")].map(|op| call(10, op, None));
    let changes =
        [created(3, &["c"]), deleted(4, &["c"], 0), created(5, &["d"]), deleted(6, &["d"], 0)];
    assert_eq!(broken(&history, &changes), None);
}

#[test]
fn the_end_of_a_lease_deletes_all_its_keys_and_no_others() {
    assert_eq!(broken(&[], &[deleted(3, &["a", "b"], 7)]), None);
    assert_eq!(broken(&[], &[deleted(3, &["a"], 7)]), Some(Rule::Execution));
    assert_eq!(broken(&[], &[deleted(3, &["a", "b"], 8)]), Some(Rule::Execution));
}
