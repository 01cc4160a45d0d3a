//! Tests of the lists of changes.

use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{AccessOp, EventKind, Grant, KeyRange, Role, Token};

use super::history::keeping;
use super::*;
use crate::kv::{ChangeCursor, ChangePage, ChangeQuery, PastChange, Replay};

fn timed(bytes: u64) -> Replica {
    let mut replica = keeping(bytes);
    replica.apply(&Command::Time { unix_ms: 1_000 }).unwrap();
    replica
}

/// Creates a token, and returns its number.
fn token(replica: &mut Replica, name: &str) -> u64 {
    let token = Token { name: name.to_owned(), grant: Grant::of(Role::Writer), ends_at: 0 };
    let hash = [name.as_bytes()[0]; 32];
    replica.write(WriteOp::Access(Box::new(AccessOp::Create { token, hash }))).unwrap();
    replica.state.applied().0
}

fn write_by(replica: &mut Replica, token: u64, op: WriteOp) {
    replica.apply(&Command::By { token, command: Box::new(sessionless(op)) }).unwrap();
}

fn delete_all() -> WriteOp {
    WriteOp::DeleteRange { keys: KeyRange::all(), return_previous: false }
}

fn all_rights() -> Rights {
    Rights::Grant(Grant::all())
}

fn pages(replica: &Replica, query: &ChangeQuery, rights: &Rights, most: usize) -> Vec<ChangePage> {
    let lister = replica.state.changes(query, rights);
    let page = |from| lister.page(from, most).unwrap();
    let first = page(ChangeCursor::at(query.since));
    let next = |last: &ChangePage| Some(page(ChangeCursor::parse(&last.next?.to_string())?));
    std::iter::successors(Some(first), next).collect()
}

fn joined(pages: Vec<ChangePage>) -> Vec<PastChange> {
    pages.into_iter().flat_map(|page| page.changes).map(|(_, change)| change).collect()
}

#[test]
fn pages_of_any_length_list_each_change_once_also_within_one_revision() {
    let mut replica = timed(1 << 22);
    replica.write_all((0..700).map(|number| put(&format!("k/{number:03}"), "old")));
    replica.write_all([put("k/001", "new"), put("other", "v"), delete_all()]);
    let query = ChangeQuery { with_values: true, ..ChangeQuery::of(KeyRange::prefix("k/")) };
    let whole = joined(pages(&replica, &query, &all_rights(), usize::MAX));
    assert_eq!(whole.len(), 1_401);
    let versions = whole.iter().filter(|it| it.key == "k/001");
    let versions: Vec<_> = versions.map(|it| (it.value.clone(), it.is_new)).collect();
    assert_eq!(versions, [(Some(bytes("old")), true), (Some(bytes("new")), false), (None, false)]);
    for most in [1, 255, 256, 300] {
        assert_eq!(joined(pages(&replica, &query, &all_rights(), most)), whole, "{most}");
    }
    let period = ChangeQuery { since: 3, until: 4, ..query };
    assert_eq!(joined(pages(&replica, &period, &all_rights(), 9)), whole[1..3]);
}

#[test]
fn a_page_is_bounded_in_bytes_and_says_where_the_history_begins() {
    let mut replica = timed(1 << 24);
    let value = "v".repeat(600_000);
    replica.write_all((0..5).map(|_| put("k", &value)));
    replica.write(WriteOp::Compact { revision: 3 }).unwrap();
    let query = ChangeQuery { with_values: true, ..ChangeQuery::of(KeyRange::all()) };
    let pages = pages(&replica, &query, &all_rights(), 100);
    let sizes: Vec<_> = pages.iter().map(|page| (page.oldest, page.changes.len())).collect();
    assert_eq!(sizes, [(3, 2), (3, 2)]);
}

#[test]
fn a_revoked_author_is_found_but_only_through_keys_that_the_caller_may_read() {
    let mut replica = timed(1 << 20);
    let deploy = token(&mut replica, "deploy");
    token(&mut replica, "idle");
    write_by(&mut replica, deploy, put("a/1", "v"));
    replica.write(put("b/1", "v")).unwrap();
    replica.write(WriteOp::Access(Box::new(AccessOp::Revoke("deploy".into())))).unwrap();
    let everything = ChangeQuery::of(KeyRange::all());
    let query = ChangeQuery { by: Some("deploy".into()), ..everything.clone() };
    let reader = Rights::Grant(Grant { role: Role::Reader, prefixes: vec![bytes("b/")] });
    let keys = |query, rights| -> Vec<Bytes> {
        joined(pages(&replica, query, rights, 9)).into_iter().map(|it| it.key).collect()
    };
    let admin = all_rights();
    assert_eq!(keys(&query, &admin), ["a/1"]);
    assert_eq!(keys(&everything, &reader), ["b/1"]);
    let known = |rights| {
        ["deploy", "idle", "deplyo"]
            .map(|it| replica.state.changes(&query, rights).knows_author(it))
    };
    assert_eq!([known(&admin), known(&reader)], [[true, true, false], [false; 3]]);
}

#[test]
fn only_the_first_of_an_authors_successive_writes_has_the_previous_value() {
    let mut replica = timed(1 << 20);
    let deploy = token(&mut replica, "deploy");
    for (own, value) in [(false, "1"), (true, "2"), (true, "3"), (false, "4"), (true, "5")] {
        match own {
            true => write_by(&mut replica, deploy, put("k", value)),
            false => drop(replica.write(put("k", value))),
        }
    }
    let previous = |since| -> Vec<Bytes> {
        let previous_of = Some("deploy".to_owned());
        let query = ChangeQuery { since, previous_of, ..ChangeQuery::of(KeyRange::all()) };
        let all = joined(pages(&replica, &query, &all_rights(), 1));
        all.into_iter().filter_map(|it| Some(it.previous?.value)).collect()
    };
    assert_eq!([previous(1), previous(4)], [["1", "4"], ["2", "4"]]);
}

#[test]
fn a_replay_sees_the_changes_that_the_history_evicts_at_once() {
    let mut replica = timed(1_000);
    replica.write_all((0..100).map(|number| put(&format!("k/{number}"), "v")));
    let command = Payload::Command(sessionless(delete_all()).encode());
    let entry = at(replica.state.applied().0 + 1, command);
    let (query, rights) = (ChangeQuery::of(KeyRange::all()), all_rights());
    let mut kinds = Vec::new();
    Replay::default().apply_and(&mut replica.state, &entry, &mut |state| {
        let lister = state.changes(&query, &rights);
        kinds.extend(lister.in_memory(state.revision()).map(|it| it.unwrap().kind));
    });
    assert_eq!(kinds, [EventKind::Delete; 100]);
    assert!(replica.state.history().oldest() > replica.revision());
}
