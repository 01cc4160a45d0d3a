//! What counts towards the quota, what a write would add, and the limit on replies.

use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{AccessOp, Grant, KeyRange, Resolved, Token};

use super::*;
use crate::kv::{Account, Growth};

fn with_previous(key: &str, length: usize) -> WriteOp {
    WriteOp::Put { key: bytes(key), value: vec![7; length].into(), return_previous: true, lease: 0 }
}

#[test]
fn the_folders_and_the_holdings_add_up_to_the_size_and_name_their_owners_after_a_restart() {
    let mut replica = Replica::default();
    let token = Token { name: "ci".to_owned(), grant: Grant::all(), ends_at: 0 };
    replica.write(WriteOp::Access(Box::new(AccessOp::Create { token, hash: [1; 32] }))).unwrap();
    let token = replica.state.applied().0;
    for lease in 1..=3 {
        let op = WriteOp::GrantLease { lease, ttl_ms: 1_000 };
        let grant = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op };
        let by = Command::By { token, command: Box::new(grant.clone()) };
        replica.apply(if lease < 3 { &by } else { &grant }).unwrap();
    }
    replica.write(lend("a/1", 2)).unwrap();
    let session = replica.open(1_000, 8);
    replica.write_as(session, 1, 0, with_previous("a/1", 100)).unwrap();
    let state = replica.reloaded().state;
    let Account { keys, leases, sessions, replies, access } = state.summary().account;
    assert_eq!([keys, leases, sessions, replies], [3 + 100 + 448, 3 * 192, 256, 192 + 3 + 1]);
    assert!(access > 0);
    let folders = state.usage(b"", 1, 10, &Rights::Grant(Grant::all()));
    let held: u64 = state.holdings().iter().map(|it| it.size_bytes).sum();
    assert_eq!(folders.total.size_bytes + held, replica.state.summary().size_bytes);
    assert_eq!(state.leases_of("ci").collect::<Vec<_>>(), [(1, 0), (2, 0)]);
    assert_eq!(state.leases_of("").collect::<Vec<_>>(), [(3, 0)]);
}

#[test]
fn only_a_write_that_adds_nothing_or_a_little_to_existing_keys_is_small() {
    let mut replica = Replica::default();
    [put("a", "1234"), put("n", "99")].into_iter().for_each(|op| drop(replica.write(op)));
    let clear = WriteOp::DeleteRange { keys: KeyRange::Prefix(bytes("a")), return_previous: false };
    let cases = [
        (put("a", "4321"), 0, true),
        (put("a", ""), 0, true),
        (put("a", "12345"), 1, true),
        (with_previous("a", 4_100), 4_096, true),
        (with_previous("a", 4_101), 4_097, false),
        (put("b", ""), 449, false),
        (append("a", "5"), 1, false),
        (increment("n", -1), 0, true),
        (increment("n", 1), 1, true),
        (swap("a", Expect::Absent, Some("123456")), 2, true),
        (swap("b", Expect::Absent, Some("")), 449, false),
        (WriteOp::GrantLease { lease: 1, ttl_ms: 1 }, 192, false),
        (if_a_exists(vec![put("a", "1")], vec![put("b", "")]), 449, true),
        (if_a_exists(vec![put("b", "")], vec![put("a", "1")]), 449, false),
        (if_a_exists(vec![delete("a"), put("b", "1234")], vec![]), 453, true),
        (if_a_exists(vec![clear, put("b", "1234")], vec![]), 453, true),
        (
            if_a_exists(vec![delete("a"), delete("a"), put("b", ""), put("c", "")], vec![]),
            898,
            false,
        ),
    ];
    for (op, most_bytes, is_small) in cases {
        let changes_access = op.changes_access();
        let write = Command::Write { session: 0, id: 0, acked: 0, value_bytes: VALUE_BYTES, op };
        assert_eq!(
            replica.state.growth(&write.encode()),
            Growth { most_bytes, is_small, changes_access },
            "{write:?}"
        );
    }
}

#[test]
fn beyond_the_limit_the_largest_session_forgets_replies_and_executes_nothing_twice() {
    let mut replica = Replica::default();
    replica.apply(&Command::LimitReplies { bytes: 10_000 }).unwrap();
    let [modest, greedy] = [(); 2].map(|()| replica.open(1_000, 1_024));
    let kept = replica.write_as(modest, 1, 0, increment("n", 1));
    let mut replica = replica.reloaded();
    for id in 1..=100 {
        replica.write_as(greedy, id, 0, with_previous("a", 1_000)).unwrap();
        assert!(replica.state.summary().account.replies <= 10_000);
    }
    let revision = replica.revision();
    assert_eq!(replica.write_as(modest, 1, 0, increment("n", 1)), kept);
    assert_eq!(code(&replica.write_as(greedy, 100, 0, with_previous("a", 1_000))), None);
    let retry = replica.write_as(greedy, 2, 0, with_previous("a", 1_000));
    assert_eq!(code(&retry), Some(ErrorCode::StaleRequest));
    let resolved = replica.apply(&Command::Resolve { session: greedy, id: 2 });
    assert_eq!(resolved, Ok(Success::Resolved(Box::new(Resolved::Forgotten))));
    assert_eq!(replica.revision(), revision);
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
}

#[test]
fn the_uncounted_memory_of_replies_survives_a_restart_and_goes_with_them() {
    let mut replica = Replica::default();
    let many_steps = || if_a_exists(vec![], vec![put("b", ""); 1_000]);
    let uncounted = |replica: &Replica| replica.state.summary().uncounted_reply_bytes;
    let session = replica.open(1_000, 8);
    let results = [1, 2, 3].map(|id| replica.write_as(session, id, 0, many_steps()));
    let each = 3 + 1_000 - 192;
    let mut replica = replica.reloaded();
    assert_eq!((uncounted(&replica), replica.state.summary().account.replies), (3 * each, 3 * 192));
    assert_eq!(replica.write_as(session, 2, 1, many_steps()), results[1]);
    assert_eq!(uncounted(&replica), 2 * each);
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
    replica.apply(&Command::LimitReplies { bytes: 300 }).unwrap();
    assert_eq!(uncounted(&replica), each);
    replica.advance(1_000);
    assert_eq!(uncounted(&replica), 0);
}

#[test]
fn a_kept_reply_holds_no_part_of_its_entry() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    let removal = WriteOp::Delete { key: bytes("a"), return_previous: true };
    let ops = [swap("a", Expect::Absent, Some("1")), swap("a", Expect::Absent, Some("2")), removal];
    for (id, op) in (1..).zip(ops) {
        let command = Command::Write { session, id, acked: 0, value_bytes: 9, op }.encode();
        replica.state.apply(&at(replica.state.applied().0 + 1, Payload::Command(command.clone())));
        assert!(command.is_unique(), "write {id}");
    }
}

#[test]
fn a_copy_keeps_alive_only_what_the_live_state_has_changed() {
    let key = |number: u64| format!("{number:k<1000}/{number}");
    let mut replica = Replica::default();
    (0..160).for_each(|number| drop(replica.write(put(&key(number), "v")).unwrap()));
    let copy = replica.state.point_in_time();
    assert_eq!(copy.bytes_beyond(&replica.state), 0);
    (0..100).for_each(|_| drop(replica.write(put(&key(0), "w")).unwrap()));
    // One page of keys was copied, and still shares their names.
    assert!((1..4_000).contains(&copy.bytes_beyond(&replica.state)));
    (0..80).for_each(|number| drop(replica.write(delete(&key(number))).unwrap()));
    assert!((80_000..100_000).contains(&copy.bytes_beyond(&replica.state)));
}
