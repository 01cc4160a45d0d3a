//! What operators read about a store: its locks, folders, sessions and leases.

use quorate_protocol::types::{LeaseId, SessionId};
use quorate_protocol::wire::client::Grant;
use quorate_protocol::wire::client::rights::Rights;

use super::*;
use crate::kv::{Folder, WaitQueueKind, in_words};

fn reading(prefixes: &[&str]) -> Rights {
    Rights::Grant(Grant { prefixes: prefixes.iter().map(|it| bytes(it)).collect(), ..Grant::all() })
}

fn grant(lease: u64, ttl_ms: u64) -> WriteOp {
    WriteOp::GrantLease { lease, ttl_ms }
}

#[test]
fn a_key_is_a_place_in_a_line_by_its_name_and_its_lease() {
    for (key, lease, expected) in [
        ("lock/a/b/0123456789abcdef", 1, Some((WaitQueueKind::Lock, "a/b"))),
        ("election/e/0123456789abcdef", 1, Some((WaitQueueKind::Election, "e"))),
        ("lock/a/ff", 255, Some((WaitQueueKind::Etcd, "lock/a"))),
        ("lock/a/ff", 254, None),
        ("lock/a/0123456789abcdef", 0, None),
    ] {
        let expected = expected.map(|(kind, name)| (kind, name.as_bytes()));
        assert_eq!(WaitQueueKind::of(key.as_bytes(), LeaseId::new(lease)), expected, "{key}");
    }
}

#[test]
fn a_lock_is_held_since_its_last_holder_left_and_the_oldest_is_listed_first() {
    let mut replica = Replica::after((1..=5).map(|lease| grant(lease, 1_000)));
    let places = [
        lend("a/5", 5),
        lend("a/4", 4),
        lend("b/1", 1),
        lend("a/3", 3),
        lend("a/2", 2),
        lend("a/1", 1),
    ];
    replica.write_all(places.into_iter().chain([delete("a/5"), delete("a/3")]));
    let listed = |prefix: &str, most, readable| {
        let (lines, omitted) =
            replica.state.wait_queues(prefix.as_bytes(), most, &reading(readable));
        assert!(
            lines.iter().all(|it| it.holder.entry.value == "v" && it.waiters.len() == it.waiting)
        );
        (
            lines
                .into_iter()
                .map(|it| (it.holder.entry.key, it.holder.since, it.waiting))
                .collect(),
            omitted,
        )
    };
    let [a, b] = [(bytes("a/4"), 8, 2), (bytes("b/1"), 4, 0)];
    assert_eq!(listed("", 9, &[]), (vec![b.clone(), a.clone()], 0));
    assert_eq!(listed("", 1, &[]), (vec![b.clone()], 1));
    assert_eq!(listed("a", 9, &[]), (vec![a], 0));
    assert_eq!(listed("", 9, &["b"]), (vec![b], 0));
}

#[test]
fn folders_are_cut_at_their_depth_and_ordered_by_their_size_with_history() {
    let mut replica =
        Replica::after(["t/a/x/1", "t/a/y/2", "t/b/1", "t/c", "u"].map(|key| put(key, "123")));
    replica.write_all((0..50).flat_map(|_| [put("t/gone/1", ""), delete("t/gone/1")]));
    let usage = |depth, most, readable| replica.state.usage(b"t/", depth, most, &reading(readable));
    let row = |it: &Folder| format!("{} {} {}", it.prefix.escape_ascii(), it.keys, it.bytes);
    let rows = |depth, readable| usage(depth, 9, readable).rows.iter().map(row).collect::<Vec<_>>();
    assert_eq!(rows(1, &[]), ["t/gone/ 0 0", "t/a/ 2 20", "t/b/ 1 8", "t/ 1 6"]);
    assert_eq!(rows(2, &["t/a"]), ["t/a/x/ 1 10", "t/a/y/ 1 10"]);
    let first = usage(1, 1, &[]);
    assert_eq!((row(&first.total), first.rows.len(), first.omitted), ("t/ 4 34".into(), 1, 3));
}

#[test]
fn sessions_and_leases_are_listed_with_their_times_and_sizes() {
    let mut replica = Replica::after([grant(7, 900), grant(8, 500), lend("k2", 7), lend("k1", 7)]);
    let [first, second] = [1_000, 2_000].map(|ttl_ms| replica.open(ttl_ms, 8));
    replica.write_as(first, 1, 0, put("a", "123")).unwrap();
    [0, 100].into_iter().for_each(|ms| replica.advance(ms));
    let state = &replica.state;
    let holders: Vec<_> =
        state.holders(9).iter().map(|it| [it.session, it.ttl_ms, it.left_ms]).collect();
    assert_eq!(holders, [[first, 1_000, 900], [second, 2_000, 1_900]]);
    let held: Vec<_> =
        state.held(1).into_iter().map(|it| (it.lease, it.left_ms, it.keys)).collect();
    assert_eq!(held, [(7, Some(800), Some(vec![bytes("k1"), bytes("k2")]))]);
    let holdings: Vec<_> =
        state.holdings().iter().map(|it| (it.part, it.count, it.largest)).collect();
    assert_eq!(holdings, [("sessions", 2, Some(first)), ("leases", 2, None)]);
    assert_eq!(state.leases_by_expiry(), [8, 7]);
    assert_eq!(state.lease_times().collect::<Vec<_>>(), [(7, 900), (8, 500)]);
    assert_eq!(state.leases_of("").collect::<Vec<_>>(), [(7, 2), (8, 0)]);
    assert_eq!([7, 8].map(|it| state.first_key_of(it)), [Some(&b"k1"[..]), None]);
    assert_eq!([first, 99].map(|it| state.session_exists(it)), [true, false]);
    assert_eq!(
        (state.value_length(b"a"), state.next_id(SessionId::new(first).unwrap()), state.clock_ms()),
        (Some(3), Ok(2), 100)
    );
    replica.advance(900);
    assert_eq!(replica.state.expired_keys(), 2);
}

#[test]
fn a_size_takes_the_next_unit_at_ten_of_it() {
    let words = [10_239, 10_240, (10 << 20) - 1, 10 << 20].map(in_words);
    assert_eq!(words, ["10239 bytes", "10 KiB", "10239 KiB", "10 MiB"]);
}
