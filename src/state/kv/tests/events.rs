//! Tests of the watch events for changes to several keys.

use quorate_protocol::wire::client::{DeleteRange, Event, EventKind, KeyRange, Op};

use super::transactions::{add, doing, set};
use super::*;

/// The events since `from`, as (revision, key, new value, previous value).
fn events(replica: &Replica, from: u64) -> Vec<(u64, String, Option<String>, Option<String>)> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let told = replica.state.history().from(from).map(|change| {
        let Event { kind, entry, previous } = change.event(true);
        let now = (kind == EventKind::Put).then(|| text(&entry.value));
        let before = previous.flatten().map(|entry| text(&entry.value));
        (change.revision(), text(change.key()), now, before)
    });
    told.collect()
}

fn watched() -> Replica {
    let mut replica = Replica::default();
    replica.state.keep_history(1 << 20);
    replica.state.open_history(1);
    for key in ["a", "b", "c"] {
        replica.write(put(key, "old")).unwrap();
    }
    replica
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn delete_all(prefix: &str) -> DeleteRange {
    DeleteRange { keys: KeyRange::prefix(bytes(prefix)), return_previous: false }
}

/// Writes a key until the history has evicted all older changes.
fn forget(replica: &mut Replica) {
    let last = replica.revision();
    while replica.state.history().oldest() <= last {
        replica.write(put("busy", "x")).unwrap();
        replica.state.trim_history();
    }
}

#[test]
fn a_key_that_was_not_written_lacks_no_event_whatever_was_forgotten() {
    let mut replica = watched();
    replica.state.keep_history(20_000);
    let begun = replica.revision();
    replica.write(put("b", "new")).unwrap();
    let removed = replica.write(WriteOp::Delete { key: bytes("c"), return_previous: false });
    forget(&mut replica);
    assert!(removed.is_ok());
    let quiet_from = |replica: &Replica, key: &str| {
        replica.state.quiet_from(key.as_bytes(), Some(format!("{key}\0").as_bytes()))
    };
    // Revisions from before recording began may belong to another store.
    let expected = [begun + 1, begun + 2, begun + 3, begun + 1];
    assert_eq!(["a", "b", "c", "d"].map(|key| quiet_from(&replica, key)), expected);
    assert_eq!(replica.state.quiet_from(b"a", Some(b"ba")), begun + 2);
    assert_eq!(replica.state.quiet_from(b"c", None), begun + 3);
    // A retained event of a key must not hide that an older event of that key was dropped.
    for op in [put("a", "new"), put("a", "newer"), delete("b"), put("c", "again")] {
        replica.write(op).unwrap();
    }
    assert_eq!(["a", "b", "c", "d"].map(|key| quiet_from(&replica, key)), expected);
}

#[test]
fn a_transaction_is_one_event_for_each_key_that_it_changed() {
    let mut replica = watched();
    let all = [
        set("b", "on the way"),
        set("new", "1"),
        Op::DeleteRange(delete_all("a")),
        add("new", 4),
        set("b", "new"),
        set("came and went", "1"),
        Op::DeleteRange(delete_all("came")),
    ];
    replica.write(doing(all.to_vec())).unwrap();
    let wanted = [
        (5, "b".to_owned(), some("new"), some("old")),
        (5, "new".to_owned(), some("5"), None),
        (5, "a".to_owned(), None, some("old")),
    ];
    assert_eq!(events(&replica, 5), wanted);
}

#[test]
fn a_failed_transaction_produces_no_event() {
    let mut replica = watched();
    replica.write(doing(vec![set("a", "x"), add("a", 1)])).unwrap_err();
    assert_eq!(events(&replica, 5), []);
    replica.write(put("a", "y")).unwrap();
    assert_eq!(events(&replica, 5), [(5, "a".to_owned(), some("y"), some("old"))]);
}

#[test]
fn keys_that_are_removed_at_once_are_removed_at_one_revision() {
    let mut replica = watched();
    let DeleteRange { keys, return_previous } = delete_all("");
    replica.write(WriteOp::DeleteRange { keys, return_previous }).unwrap();
    let gone = ["a", "b", "c"].map(|key| (5, key.to_owned(), None, some("old")));
    assert_eq!(events(&replica, 5), gone);
    assert_eq!(replica.revision(), 5);
}
