//! What operators read about a store: its locks, folders, sessions and leases.

use quorate_protocol::types::{LeaseId, SessionId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{Grant, KeyRange, Range, with_slots};

use super::*;
use crate::kv::{Folder, ReadOp, Selection, WaitQueue, WaitQueueKind, in_words};

fn reading(prefixes: &[&str]) -> Rights {
    Rights::Grant(Grant { prefixes: prefixes.iter().map(|it| bytes(it)).collect(), ..Grant::all() })
}

fn grant(lease: u64, ttl_ms: u64) -> WriteOp {
    WriteOp::GrantLease { lease, ttl_ms }
}

#[test]
fn a_key_is_a_place_in_a_wait_queue_by_its_name_and_its_lease() {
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
    let listed = |prefix: &str, readable| -> Vec<_> {
        let all = replica.state.wait_queues(prefix.as_bytes(), &reading(readable));
        let row = |queue: WaitQueue<'_>| {
            let [holder] = &queue.holders().collect::<Vec<_>>()[..] else { panic!("{queue:?}") };
            assert_eq!(holder.entry.value, "v");
            (holder.entry.key.clone(), holder.since, queue.waiters().len())
        };
        all.longest_held_first().map(row).collect()
    };
    let [a, b] = [(bytes("a/4"), 8, 2), (bytes("b/1"), 4, 0)];
    assert_eq!(listed("", &[]), [b.clone(), a.clone()]);
    assert_eq!(listed("a", &[]), [a]);
    assert_eq!(listed("", &["b"]), [b]);
}

#[test]
fn all_holders_of_a_semaphore_hold_since_their_slots_became_free_and_show_no_mark() {
    let mut replica = Replica::after((1..=5).map(|lease| grant(lease, 1_000)));
    let key = |lease: u64| format!("lock/s/{lease:016x}");
    let join = |lease, slots| {
        let value = with_slots(key(lease).as_bytes(), b"me", slots).into();
        WriteOp::Put { key: bytes(&key(lease)), value, return_previous: false, lease }
    };
    let listed = |replica: &Replica| {
        let all = replica.state.wait_queues(b"", &reading(&[]));
        let queue = all.longest_held_first().next().unwrap();
        assert!(queue.holders().chain(queue.waiters()).all(|it| it.entry.value == "me"));
        let holders: Vec<_> = queue.holders().map(|it| (it.entry.lease, it.since)).collect();
        (queue.slots, holders, queue.waiters().len())
    };
    replica.write_all([join(1, 2), join(2, 2), join(3, 2), join(4, 3), join(5, 2)]);
    assert_eq!(listed(&replica), (2, vec![(1, 2), (2, 3)], 3));
    replica.write_all([delete(&key(1))]);
    assert_eq!(listed(&replica), (2, vec![(2, 3), (3, 7)], 2));
    replica.write_all([delete(&key(2))]);
    assert_eq!(listed(&replica), (2, vec![(3, 7)], 2), "the next has other slots");
}

#[test]
fn every_list_shares_long_keys_with_the_store_also_at_an_old_revision() {
    let [kept, gone] = ["a", "b"].map(|letter| letter.repeat(60_000));
    let mut replica = Replica::after([put(&kept, "v"), put(&gone, "v")]);
    let addresses = |replica: &Replica, revision| {
        let range = Range { revision, ..Range::of(KeyRange::all()) };
        let whole = ReadOp::Select(Box::new(Selection::of(range.clone())));
        [replica.state.range(&range, at_most(9)), replica.state.read(&whole)].map(|result| {
            let Ok(Success::Range { entries, .. }) = result else { panic!("{result:?}") };
            entries.into_iter().map(|it| (it.key.as_ptr(), it.key)).collect::<Vec<_>>()
        })
    };
    let [stored, whole] = addresses(&replica, 0);
    assert!(stored.len() == 2 && whole == stored);
    replica.write_all([delete(&gone)]);
    let [page, whole] = addresses(&replica, 3);
    assert!(page.len() == 2 && page == whole && page[0] == stored[0]);
}

#[test]
fn folders_are_cut_at_their_depth_and_ordered_by_their_size_with_history() {
    let mut replica =
        Replica::after(["t/a/x/1", "t/a/y/2", "t/b/1", "t/c", "u"].map(|key| put(key, "123")));
    replica.write_all((0..50).flat_map(|_| [put("t/gone/1", ""), delete("t/gone/1")]));
    let usage = |depth, most, readable| replica.state.usage(b"t/", depth, most, &reading(readable));
    let row = |it: &Folder<'_>| format!("{} {} {}", it.prefix.escape_ascii(), it.keys, it.bytes);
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
