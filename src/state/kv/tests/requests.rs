//! What a node finds out about a request before it executes it: size, work, level and options.

use std::assert_matches;

use quorate_protocol::wire::client::{
    Compare, Consistency, Get, KeyRange, Range, Relation, Target,
};

use super::*;
use crate::feature_levels::{V0_9, of_command};
use crate::kv::copy::{CopyOp, CopyStep, Version};
use crate::kv::{KEY_WORK, RangeCompare, ReadOp, Scan, Selection, Step, Transaction};

fn steps(success: Vec<Step>) -> WriteOp {
    WriteOp::Transaction(Box::new(Transaction { success, ..Transaction::default() }))
}

fn comparing(keys: KeyRange, times: usize) -> WriteOp {
    let compare = RangeCompare { keys, relation: Relation::Equal, target: Target::Version(0) };
    WriteOp::Transaction(Box::new(Transaction {
        upfront: Some(vec![compare; times]),
        ..Transaction::default()
    }))
}

fn scan(keys: KeyRange) -> Step {
    Step::Scan(Scan::from(&Range::of(keys)))
}

fn clear(keys: KeyRange) -> WriteOp {
    WriteOp::DeleteRange { keys, return_previous: false }
}

#[test]
fn the_payload_of_a_write_is_its_keys_and_values() {
    let version = Version { key: bytes("key"), value: bytes("value"), ..Version::default() };
    let compare = vec![Compare {
        key: bytes("key"),
        relation: Relation::Equal,
        target: Target::Value(bytes("value")),
    }];
    for op in [
        put("key", "value"),
        swap("key", Expect::value("ab"), Some("cde")),
        WriteOp::Update {
            key: bytes("key"),
            value: Some(bytes("value")),
            lease: None,
            return_previous: false,
        },
        clear(KeyRange::between("key", "until")),
        WriteOp::Copy(Box::new(CopyOp::Step(1, CopyStep::Keys(vec![version])))),
        WriteOp::Transaction(Box::new(Transaction { compare, ..Transaction::default() })),
        steps(vec![Step::Get(bytes("key")), scan("ab".into()), Step::Write(delete("cde"))]),
    ] {
        assert_eq!(op.payload_bytes(), 8, "{op:?}");
    }
}

#[test]
fn the_memory_of_a_result_is_predicted_by_the_entries_that_it_lists() {
    // The entry, its key, and one for the visit.
    const ENTRY: u64 = 160 + 2 + 1;
    let mut replica = Replica::after([WriteOp::GrantLease { lease: 7, ttl_ms: 100 }]);
    replica.write_all((0..10).map(|number| lend(&format!("k{number}"), 7)));
    let all = || Scan::from(&Range::of(KeyRange::from("k")));
    let listing = || WriteOp::DeleteRange { keys: "k".into(), return_previous: true };
    let failure = vec![Step::WholeScan(all())];
    for (op, entries) in [
        (put("a", ""), 0),
        (clear("k".into()), 0),
        (listing(), 10),
        (steps(vec![Step::Scan(all())]), 10),
        (steps(vec![Step::Scan(Scan { limit: 3, ..all() })]), 3),
        (steps(vec![Step::Scan(Scan { count_only: true, ..all() })]), 0),
        (steps(vec![scan(KeyRange::between("k2", "k4")), Step::Write(listing())]), 12),
        (WriteOp::Transaction(Box::new(Transaction { failure, ..Transaction::default() })), 10),
    ] {
        assert_eq!(replica.state.listed_bytes_of(&op, 1 << 20), entries * ENTRY, "{op:?}");
    }
    assert_eq!(replica.state.listed_bytes_of(&listing(), 500), 500, "no more than the limit");
    assert_eq!([7, 8].map(|lease| replica.state.listed_bytes_of_lease(lease)), [1_600, 0]);
}

#[test]
fn a_write_is_long_work_by_the_keys_that_it_visits() {
    let mut replica = Replica::after([WriteOp::GrantLease { lease: 7, ttl_ms: 100 }]);
    replica.write_all((0..1_250).map(|number| lend(&format!("k{number}"), 7)));
    replica.advance(0);
    let is_brief = |command: Command, has_time| {
        let entry = at(replica.state.applied().0 + 1, Payload::Command(command.encode()));
        replica.state.clone().apply_brief(&[entry], || has_time, |_, _| ()) == 1
    };
    let one = || KeyRange::between("k1", "k1\0");
    for (op, keys, has_ranges) in [
        (put("a", ""), 1, false),
        (clear("k9".into()), 112, true),
        (clear("k".into()), 1_251, true),
        (WriteOp::SetQuota { prefix: bytes("k"), bytes: 1 }, 1_251, true),
        (WriteOp::RevokeLease { lease: 7 }, 1_251, false),
        (steps(vec![scan("k".into())]), 1_251, true),
        (steps(vec![scan(one()); 1_022]), 1_023, false),
        (comparing(one(), 1_023), 1_024, false),
        (comparing("k".into(), 2), 2_000, true),
    ] {
        assert_eq!(replica.state.work_of(&op, 2_000 * KEY_WORK), keys * KEY_WORK);
        assert_eq!((op.has_ranges(), op.may_take_long()), (has_ranges, has_ranges));
        assert_eq!(is_brief(sessionless(op), true), keys < 1_024);
    }
    assert_eq!(
        [put("a", ""), steps(vec![])].map(|op| is_brief(sessionless(op), false)),
        [true, false]
    );
    assert_eq!(
        [99, 100].map(|advance_ms| is_brief(Command::Clock { advance_ms, renewed: vec![] }, true)),
        [true, false]
    );
    let codes = [800, 801].map(|times| code(&replica.write(comparing("k".into(), times))));
    assert_eq!(codes, [None, Some(ErrorCode::TooLarge)], "a million keys");
}

#[test]
fn the_commands_of_version_0_9_0_enter_the_log_while_a_member_runs_it() {
    let by_token = Command::By { token: 1, command: Box::new(sessionless(lend("a", 1))) };
    for command in [
        Command::OpenSession { ttl_ms: 1, window: 1, max_sessions: 1, number: 1 },
        Command::NameStore { number: Default::default(), revision: 1 },
        Command::Clock { advance_ms: 1, renewed: vec![1] },
        Command::Time { unix_ms: 1 },
        Command::LimitReplies { bytes: 1 },
        Command::Due { unix_ms: 1 },
        by_token,
        sessionless(if_a_exists(vec![put("a", ""), clear("a".into())], vec![])),
        sessionless(comparing("a".into(), 1)),
        sessionless(steps(vec![Step::Abort(1), Step::LiftLimits])),
    ] {
        assert_eq!(of_command(&command), V0_9, "{command:?}");
    }
}

#[test]
fn each_kind_of_read_has_its_options() {
    let consistency = Consistency::Stale;
    let get =
        Get { key: bytes("a"), consistency, revision: 2, min_revision: 3, max_age_ms: Some(4) };
    let range = Range {
        consistency,
        revision: 2,
        min_revision: 3,
        max_age_ms: Some(4),
        ..Range::of("a".into())
    };
    for (op, key) in [
        (ReadOp::Get(get), Some(bytes("a"))),
        (ReadOp::Range(Box::new(range.clone()), at_most(1), None), None),
        (ReadOp::Select(Box::new(Selection::of(range))), None),
    ] {
        assert_eq!((op.key(), op.consistency()), (key.as_ref(), consistency));
        assert_eq!((op.revision(), op.min_revision(), op.max_age_ms()), (2, 3, Some(4)));
    }
}

#[test]
fn a_retry_is_answered_without_an_entry_only_with_a_kept_reply() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    let write =
        |session, id| Command::Write { session, id, acked: 0, value_bytes: 9, op: put("a", "") };
    let reply = Some(replica.apply(&write(session, 1)));
    let answers = |session, id| {
        let command = write(session, id).encode();
        let state = &replica.state;
        [state.first_reply(&command), state.recall(&command, false), state.recall(&command, true)]
    };
    assert_eq!(answers(session, 1).to_vec(), vec![reply; 3]);
    assert_matches!(answers(session, 2), [None, None, Some(Err(_))]);
    assert_matches!(answers(99, 1), [Some(Err(_)), ..]);
}

#[test]
fn stored_attempts_at_a_put_with_different_leases_are_one_request() {
    let leases = [1, 1 | 0xfff << 40, 2].map(|bits: u64| 1 << 52 | bits);
    let mut replica = Replica::after(leases.map(|lease| WriteOp::GrantLease { lease, ttl_ms: 9 }));
    let session = replica.open(1_000, 8);
    let [first, retry, other] = leases.map(|it| replica.write_as(session, 1, 0, lend("a", it)));
    assert!(leases[0] != leases[1] && first.is_ok() && first == retry);
    assert!(crate::kv::is_reused_id(&other.unwrap_err()));
}

#[test]
fn an_answer_is_limited_to_the_byte() {
    // An answer has room for two values and 64 KiB, and an entry takes 64 bytes besides its own.
    for (length, expected) in [(65_597, None), (65_598, Some(ErrorCode::TooLarge))] {
        let replica = Replica::after([put("key", &"x".repeat(length))]);
        let removal = WriteOp::DeleteRange { keys: "k".into(), return_previous: true };
        for op in [removal, steps(vec![Step::Get(bytes("key"))]), steps(vec![scan("k".into())])] {
            assert_eq!(code(&replica.clone().write(op)), expected);
        }
    }
    let replica = Replica::after([put("key1", "abc"), put("key2", "abc")]);
    let listed = |bytes| replica.list(b"", None, Page { entries: 9, bytes }).entries.len();
    assert_eq!([0, 141, 142].map(listed), [1, 1, 2]);
}

#[test]
fn only_etcds_transactions_remove_more_than_10_000_keys() {
    let keys = (0..10_000).map(|number| Step::Write(put(&format!("k{number}"), "")));
    let replica = Replica::after([steps(keys.collect()), put("other", "")]);
    for (prefix, upfront, is_taken) in
        [("k", None, true), ("", None, false), ("", Some(vec![]), true)]
    {
        let success = vec![Step::Write(clear(prefix.into()))];
        let op = WriteOp::Transaction(Box::new(Transaction {
            success,
            upfront,
            ..Transaction::default()
        }));
        assert_eq!(replica.clone().write(op).is_ok(), is_taken);
    }
}

#[test]
fn a_removal_shares_the_revision_of_its_transaction_in_any_place() {
    let [removal, write] = [clear("a".into()), put("b", "")].map(Step::Write);
    for all in [vec![removal.clone()], vec![removal.clone(), write.clone()], vec![write, removal]] {
        let state = Replica::after([put("a", ""), steps(all.clone())]).state;
        assert_eq!((state.revision(), state.history().from(3).count()), (3, all.len()));
    }
}

#[test]
fn the_oldest_revision_can_be_read_and_required_and_none_before_it() {
    let mut replica = Replica::after([
        put("a", ""),
        put("a", ""),
        put("a", ""),
        WriteOp::Compact { revision: 3 },
    ]);
    for (revision, exists) in [(2, false), (3, true), (4, true), (5, false)] {
        assert_eq!(replica.state.keys_hash(revision).is_ok(), exists);
        assert_eq!(replica.write(steps(vec![Step::Require(revision)])).is_ok(), exists);
    }
}

#[test]
fn a_large_count_is_remembered_for_both_ends_of_its_range_and_for_later_revisions() {
    let range = |start, end| Range::of(KeyRange::between(start, end));
    for (count, is_kept) in [(9, false), (10, true), (11, true)] {
        let mut counts = crate::kv::Counts::default();
        let result = Success::Range { revision: 5, index: 0, entries: vec![], count, more: false };
        counts.remember(&range("b", "e"), &result, 10);
        let is_known = |(start, end, now)| counts.nearest(&range(start, end), now).is_some();
        assert_eq!([("b", "e", 5), ("c", "e", 6), ("b", "d", 6)].map(is_known), [is_kept; 3]);
        assert_eq!(
            [("b", "e", 4), ("c", "d", 5), ("a", "e", 5), ("b", "f", 5)].map(is_known),
            [false; 4]
        );
    }
}
