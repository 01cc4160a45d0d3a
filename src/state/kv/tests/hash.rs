use proptest::prelude::*;
use quorate_protocol::wire::client::{Compare, KeyRange, Relation, Target};

use super::*;
use crate::kv::{Scan, Step, Transaction};

/// Generates commands over few keys, sessions and ids, so that they collide. A session is either
/// opened by one of the log's first entries, or does not exist.
pub(super) fn any_command() -> impl Strategy<Value = Command> {
    let write =
        (0..5_u64, 0..12_u64, 0..12_u64, any_write()).prop_map(|(session, id, acked, op)| {
            Command::Write { session, id, acked, value_bytes: VALUE_BYTES, op }
        });
    prop_oneof![
        20 => write,
        2 => (0..500_u64, 0..6_u64).prop_map(|(ttl_ms, window)| Command::OpenSession {
            ttl_ms, window, max_sessions: 4, number: 0
        }),
        1 => (1..5_u64).prop_map(|session| Command::KeepAlive { session }),
        1 => (1..5_u64).prop_map(|session| Command::CloseSession { session }),
        2 => (0..200_u64, prop::collection::vec(1..4_u64, 0..3))
            .prop_map(|(advance_ms, renewed)| Command::Clock { advance_ms, renewed }),
        1 => (0..5_u64, 0..12_u64).prop_map(|(session, id)| Command::Resolve { session, id }),
        1 => prop::sample::select(vec![0, 2_000, 20_000])
            .prop_map(|bytes| Command::KeepHistory { bytes, stores_prefixes: true }),
    ]
}

/// Like `any_command`, but sometimes with a token.
pub(super) fn any_asked_command() -> impl Strategy<Value = Command> {
    (any_command(), prop::option::of(any::<u64>())).prop_map(|(command, token)| match token {
        None => command,
        Some(token) => Command::By { token, command: Box::new(command) },
    })
}

/// A write to one key or to many.
fn any_write() -> impl Strategy<Value = WriteOp> {
    prop_oneof![
        8 => any_single_write(),
        1 => any_delete_range(),
        3 => any_transaction(),
        1 => (1..4_u64, 0..500_u64)
            .prop_map(|(lease, ttl_ms)| WriteOp::GrantLease { lease, ttl_ms }),
        1 => any_end(),
    ]
}

/// Generates a lease revocation or a compaction.
fn any_end() -> impl Strategy<Value = WriteOp> {
    prop_oneof![
        (1..4_u64).prop_map(|lease| WriteOp::RevokeLease { lease }),
        (1..40_u64).prop_map(|revision| WriteOp::Compact { revision }),
    ]
}

fn any_range() -> impl Strategy<Value = KeyRange> {
    // No unbounded ranges: keys that individual tests add must survive.
    prop_oneof![
        "[a-d]{1,2}".prop_map(|prefix| KeyRange::prefix(bytes(&prefix))),
        ("[a-d]{0,2}", "[a-e]{1,2}")
            .prop_map(|(start, end)| KeyRange::between(bytes(&start), bytes(&end))),
    ]
}

fn any_delete_range() -> impl Strategy<Value = WriteOp> {
    (any_range(), any::<bool>())
        .prop_map(|(keys, return_previous)| WriteOp::DeleteRange { keys, return_previous })
}

fn any_compare() -> impl Strategy<Value = Compare> {
    let number = || 0..12_u64;
    let target = prop_oneof![
        "[0-9]{0,2}".prop_map(|value| Target::Value(bytes(&value))),
        number().prop_map(Target::Version),
        number().prop_map(Target::CreateRevision),
        number().prop_map(Target::ModRevision),
        (0..2_u64).prop_map(Target::Lease),
        (-2..12_i64).prop_map(Target::Number),
    ];
    let relation = prop::sample::select(Relation::ALL.to_vec());
    let key = "[a-d]".prop_map(|key| bytes(&key));
    (key, relation, target).prop_map(|(key, relation, target)| Compare { key, relation, target })
}

/// Generates transactions, including nested ones. Half have no comparisons, so that many writes
/// run.
fn any_transaction() -> impl Strategy<Value = WriteOp> {
    let scan = (any_range(), 0..3_u64, any::<[bool; 3]>()).prop_map(|(keys, limit, flags)| {
        let [reverse, keys_only, count_only] = flags;
        Step::Scan(Scan { keys, limit, reverse, keys_only, count_only })
    });
    let step = prop_oneof![
        6 => any_single_write().prop_map(Step::Write),
        1 => any_delete_range().prop_map(Step::Write),
        1 => "[a-d]".prop_map(|key| Step::Get(bytes(&key))),
        1 => scan,
    ];
    let step =
        step.prop_recursive(2, 8, 3, |step| transaction_of(&step.boxed()).prop_map(Step::Write));
    transaction_of(&step.boxed())
}

fn transaction_of(step: &BoxedStrategy<Step>) -> impl Strategy<Value = WriteOp> + use<> {
    let steps = || prop::collection::vec(step.clone(), 0..4);
    let compare = prop_oneof![Just(vec![]), prop::collection::vec(any_compare(), 1..3)];
    (compare, steps(), steps()).prop_map(|(compare, success, failure)| {
        WriteOp::Transaction(Box::new(Transaction { compare, success, failure, upfront: None }))
    })
}

fn any_single_write() -> impl Strategy<Value = WriteOp> {
    let key = || "[a-d]".prop_map(|key| bytes(&key));
    let value = || prop_oneof!["[0-9]{0,3}", "-?[0-9]{1,20}", "x{0,40}"].prop_map(|v| bytes(&v));
    let expect = prop_oneof![
        Just(Expect::Absent),
        value().prop_map(Expect::Value),
        (0..20_u64).prop_map(Expect::ModRevision)
    ];
    prop_oneof![
        (key(), value(), any::<bool>(), prop_oneof![Just(0), 0..4_u64]).prop_map(
            |(key, value, return_previous, lease)| WriteOp::Put {
                key,
                value,
                return_previous,
                lease
            }
        ),
        (key(), value()).prop_map(|(key, value)| WriteOp::Append { key, value }),
        (key(), any::<bool>())
            .prop_map(|(key, return_previous)| WriteOp::Delete { key, return_previous }),
        (key(), expect, prop::option::of(value()))
            .prop_map(|(key, expect, value)| WriteOp::CompareAndSwap { key, expect, value }),
        (key(), prop_oneof![-9..9_i64, any::<i64>()])
            .prop_map(|(key, by)| WriteOp::Increment { key, by }),
    ]
}

/// A log that opens sessions first and then does anything.
pub(super) fn any_log() -> impl Strategy<Value = Vec<Command>> {
    let open = (100..2_000_u64, 1..6_u64).prop_map(|(ttl_ms, window)| Command::OpenSession {
        ttl_ms,
        window,
        max_sessions: 4,
        number: 0,
    });
    let opens = prop::collection::vec(open, 0..4);
    (opens, prop::collection::vec(any_command(), 0..120))
        .prop_map(|(opens, rest)| opens.into_iter().chain(rest).collect())
}

fn replay(log: &[Command]) -> Replica {
    let mut replica = Replica::default();
    for command in log {
        let _ = replica.apply(command);
    }
    replica
}

proptest! {
    #[test]
    #[ignore = "slow: `cargo xtask ci slow` runs it"]
    fn the_incremental_hash_and_size_equal_a_recount(log in any_log()) {
        let mut replica = Replica::default();
        for command in &log {
            let _ = replica.apply(command);
            prop_assert_eq!(replica.state.hash(), replica.state.recompute_hash());
            prop_assert_eq!(replica.state.totals().tally(), replica.state.totals().recount());
        }
    }

    #[test]
    fn replicas_of_one_log_agree(log in any_log()) {
        let left = replay(&log);
        let right = replay(&log);
        prop_assert_eq!(left.state.summary(), right.state.summary());
    }

    #[test]
    fn replicas_whose_logs_differ_in_one_write_disagree(
        log in prop::collection::vec(any_command(), 1..60),
        at in any::<prop::sample::Index>(),
    ) {
        let mut other = log.clone();
        let at = at.index(log.len() + 1);
        let mut left = log;
        let mut right = std::mem::take(&mut other);
        left.insert(at, Command::Write {
            session: 0, id: 0, acked: 0, value_bytes: 9, op: put("z", "left"),
        });
        right.insert(at, Command::Write {
            session: 0, id: 0, acked: 0, value_bytes: 9, op: put("z", "right"),
        });
        prop_assert_ne!(replay(&left).state.hash(), replay(&right).state.hash());
    }
}

/// Whether two replicas differ after a common log and one different last command.
fn differ(common: &[Command], left: Command, right: Command) -> bool {
    let hash_after = |last: Command| {
        let mut replica = replay(common);
        let _ = replica.apply(&last);
        replica.state.hash()
    };
    hash_after(left) != hash_after(right)
}

fn sessionless(op: WriteOp) -> Command {
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: VALUE_BYTES, op }
}

#[test]
fn the_hash_tells_keys_values_and_their_border_apart() {
    assert!(differ(&[], sessionless(put("a", "1")), sessionless(put("a", "2"))));
    assert!(differ(&[], sessionless(put("a", "1")), sessionless(put("b", "1"))));
    assert!(differ(&[], sessionless(put("ab", "c")), sessionless(put("a", "bc"))));
    assert!(differ(&[], sessionless(put("a", "")), sessionless(put("", "a"))));
}

#[test]
fn the_hash_sees_numbers_that_no_value_shows() {
    let written = [sessionless(put("a", "1"))];
    assert!(differ(&written, sessionless(put("a", "1")), sessionless(delete("b"))));
    assert!(differ(
        &[],
        Command::Clock { advance_ms: 1, renewed: vec![] },
        Command::Clock { advance_ms: 2, renewed: vec![] }
    ));
}

#[test]
fn the_hash_sees_sessions_marks_and_cached_replies() {
    let open = |ttl_ms, window| Command::OpenSession { ttl_ms, window, max_sessions: 9, number: 0 };
    assert!(differ(&[], open(100, 4), open(101, 4)));
    assert!(differ(&[], open(100, 4), open(100, 5)));
    let write = |id, acked, op| Command::Write { session: 1, id, acked, value_bytes: 64, op };
    let opened = [open(100, 4)];
    assert!(differ(&opened, write(1, 0, put("a", "1")), sessionless(put("a", "1"))));
    assert!(differ(&opened, write(1, 0, put("a", "1")), write(2, 0, put("a", "1"))));
    assert!(differ(&opened, write(9, 0, put("a", "1")), write(9, 8, put("a", "1"))));
    let ask = |return_previous| WriteOp::Delete { key: bytes("a"), return_previous };
    assert!(differ(&opened, write(1, 0, ask(false)), write(1, 0, ask(true))));
    let moved = [open(100, 4), Command::Clock { advance_ms: 1, renewed: vec![] }];
    assert!(differ(&moved, Command::KeepAlive { session: 1 }, Command::KeepAlive { session: 2 }));
}

#[test]
fn the_hash_does_not_depend_on_the_wording_of_failures() {
    use quorate_protocol::types::SessionId;
    use quorate_protocol::wire::client::Failure;
    let reply = |result: &OpResult| crate::kv::digest::reply(SessionId::new(1).unwrap(), 1, result);
    let failed = |text: &str| Err(Failure::new(ErrorCode::BadRequest, text));
    assert_eq!(reply(&failed("a")), reply(&failed("b")));
    let other = Err(Failure::new(ErrorCode::TooLarge, "a"));
    assert_ne!(reply(&failed("a")), reply(&other));
}

#[test]
fn the_hash_of_a_state_does_not_change_between_versions() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 4);
    replica.write_as(session, 1, 0, put("a", "1")).unwrap();
    replica.write_as(session, 2, 0, swap("a", Expect::Absent, Some("2"))).unwrap();
    replica.advance(10);
    assert_eq!(format!("{:016x}", replica.state.hash()), "53daaaf21f5e0d1e");
}
