//! The steps of copying an etcd: which are refused, which are repeats, and what the others do.

use quorate_protocol::wire::client::{Failure, Get};

use super::*;
use crate::kv::copy::{
    Begin, CopyOp, CopyStep, Removal, Stage, Version, is_copying, keys_digest, leases_digest,
};
use crate::kv::users::{RoleChange, UserOp, Users};

const BEGIN: Begin = Begin { source: 1, attempt: 5, replaces: 0, revision: 10, compacted: 11 };
const HIGHEST: u64 = 1 << 62;

fn copy(op: CopyOp) -> WriteOp {
    WriteOp::Copy(Box::new(op))
}

fn begin(begin: Begin) -> WriteOp {
    copy(CopyOp::Begin(begin))
}

fn step(step: CopyStep) -> WriteOp {
    copy(CopyOp::Step(5, step))
}

fn version(key: &str, mod_revision: u64, lease: u64) -> Version {
    Version {
        key: bytes(key),
        value: bytes("v"),
        create_revision: 2,
        mod_revision,
        version: 3,
        lease,
    }
}

fn changes(after: u64, until: u64, changes: &[Version]) -> WriteOp {
    step(CopyStep::Changes { after, until, changes: changes.to_vec() })
}

fn removal(revision: u64, keys: &[&str]) -> WriteOp {
    let digest = keys_digest(keys.iter().map(|key| key.as_bytes()));
    step(CopyStep::Removal(Removal { revision, first: bytes("a"), last: bytes("c"), digest }))
}

fn finish(revision: u64, ttl_ms: u64) -> WriteOp {
    let users = Users { changes: 4, ..Users::default() };
    step(CopyStep::Finish { revision, leases: leases_digest([(7, ttl_ms)].into_iter()), users })
}

fn with_keys() -> Replica {
    let keys = vec![version("a", 9, 7), version("b", 10, 0), version("c", 9, 7)];
    let leases = CopyStep::Leases { granted: vec![(7, 100)], ended: vec![] };
    Replica::after([begin(BEGIN), step(leases), step(CopyStep::Keys(keys))])
}

#[track_caller]
fn assert_refused(replica: &mut Replica, op: WriteOp, words: &str) {
    let failure = replica.write(op).expect_err(words);
    assert!(failure.message.contains(words), "{words}: {failure}");
}

#[test]
fn a_step_that_does_not_fit_is_refused() {
    let next = Begin { attempt: 6, replaces: 5, ..BEGIN };
    let key = |version| step(CopyStep::Keys(vec![version]));
    for (op, words) in [
        (begin(Begin { source: 2, ..next }), "another etcd"),
        (begin(Begin { replaces: 4, ..next }), "has begun meanwhile"),
        (begin(Begin { revision: 9, ..next }), "above the source's"),
        (begin(Begin { revision: HIGHEST, ..next }), "too high"),
        (begin(Begin { compacted: 12, ..next }), "too high"),
        (copy(CopyOp::Step(4, CopyStep::Keys(vec![]))), "has replaced this one"),
        (key(version("d", 11, 0)), "impossible"),
        (key(version("d", 1, 0)), "impossible"),
        (key(version("", 9, 0)), "impossible"),
        (key(Version { version: HIGHEST + 1, ..version("d", 9, 0) }), "impossible"),
        (key(Version::removal(bytes("d"), 9)), "impossible"),
        (changes(11, 12, &[]), "are missing"),
        (changes(10, HIGHEST, &[]), "impossible"),
        (changes(10, 12, &[version("d", 10, 0)]), "impossible"),
        (changes(10, 12, &[version("d", 12, 0), version("e", 11, 0)]), "impossible"),
        (removal(12, &["a", "c"]), "are missing"),
        (removal(11, &["a", "b"]), "not one range or one lease"),
        (step(CopyStep::Leases { granted: vec![(0, 1)], ended: vec![] }), "the number 0"),
        (finish(10, 100), "keys are missing"),
        (copy(CopyOp::Raise(20)), "takes no other writes"),
    ] {
        assert_refused(&mut with_keys(), op, words);
    }
    let role = WriteOp::Users(Box::new(UserOp::Role("app".into(), RoleChange::Add)));
    for op in [put("a", ""), WriteOp::GrantLease { lease: 1, ttl_ms: 9 }, role] {
        assert!(is_copying(&with_keys().write(op.clone()).unwrap_err()));
        assert_refused(&mut Replica::after([op]), begin(BEGIN), "not empty");
    }
    assert!(!is_copying(&Failure::new(ErrorCode::Unsupported, "other")));
}

#[test]
fn a_step_takes_effect_once_however_often_it_is_sent() {
    let mixed = [Version::removal(bytes("a"), 11), version("b", 12, 0), version("d", 12, 0)];
    for (op, revision, keys, events) in [
        (begin(BEGIN), 10, 3, &[][..]),
        (begin(Begin { attempt: 6, replaces: 5, ..BEGIN }), 10, 0, &[]),
        (changes(10, 12, &mixed), 12, 3, &[11, 12, 12]),
        (changes(10, 13, &[Version::removal(bytes("x"), 12)]), 13, 3, &[12]),
        (removal(11, &["a", "c"]), 11, 1, &[11; 2]),
        (removal(11, &["a", "b", "c"]), 11, 0, &[11; 3]),
    ] {
        let mut replica = with_keys();
        replica.write_all([op.clone(), op]);
        let state = &replica.state;
        let found: Vec<u64> = state.history().from(0).map(|it| it.revision()).collect();
        assert_eq!((state.revision(), state.summary().keys, &found[..]), (revision, keys, events));
        assert_eq!(replica.reloaded().state.hash(), state.hash());
    }
}

#[test]
fn a_copy_serves_reads_once_it_has_all_keys_and_writes_once_it_is_finished() {
    let mut replica = with_keys();
    assert!(is_copying(
        &replica.state.get(&Get { key: bytes("a"), ..Get::default() }).unwrap_err()
    ));
    assert!(replica.state.get(&Get::default()).is_ok());
    replica.write_all([changes(10, 11, &[]), step(CopyStep::Keys(vec![version("late", 9, 0)]))]);
    (0..3).for_each(|_| replica.advance(200));
    let all = [version("a", 9, 7), version("b", 10, 0), version("c", 9, 7)];
    assert_eq!(
        replica.state.keys_hash(0),
        Ok(all.iter().map(Version::hash).fold(0, u64::wrapping_add))
    );
    assert_refused(&mut replica, finish(10, 100), "revisions differ");
    assert_refused(&mut replica, finish(11, 101), "leases differ");
    replica.write_all([finish(11, 100), finish(11, 100), put("d", "")]);
    let done = replica.state.copy().unwrap();
    assert_eq!(
        (done.stage, done.source_revision, replica.state.access().users().changes),
        (Stage::Done, 11, 4)
    );
    assert_refused(&mut replica, changes(11, 12, &[]), "it is finished");
    assert_eq!([finish(1, 1), begin(BEGIN)].map(|op| op.changes_access()), [true, false]);
}

#[test]
fn a_revision_is_raised_above_a_number_and_never_lowered() {
    let mut replica = Replica::after([]);
    let revisions = [20, 20, 21, 5].map(|above| {
        replica.write_all([copy(CopyOp::Raise(above))]);
        replica.revision()
    });
    assert_eq!(revisions, [21, 21, 22, 22]);
    assert_refused(&mut replica, copy(CopyOp::Raise(HIGHEST)), "too high");
    assert_ne!(copy(CopyOp::Raise(1)).needs(), begin(BEGIN).needs(), "an operator may raise it");
}

#[test]
fn a_copy_counts_as_compacted_only_where_its_source_was() {
    for (compacted, expected) in [(0, None), (7, Some(7))] {
        let replica = Replica::after([begin(Begin { compacted, ..BEGIN })]);
        assert_eq!(replica.state.history().compacted(), expected);
    }
}
