//! Keys that have a lease of their own.

use super::*;
use crate::kv::{ReadOp, own_lease};

fn expiring(op: WriteOp, ttl_ms: u64) -> WriteOp {
    WriteOp::Expiring { op: Box::new(op), ttl_ms }
}

fn touch(key: &str, ttl_ms: Option<u64>) -> WriteOp {
    WriteOp::Touch { key: bytes(key), ttl_ms }
}

impl Replica {
    fn time_left(&self, key: &str) -> Result<Option<u64>, ErrorCode> {
        match self.state.read(&ReadOp::Ttl(bytes(key))) {
            Ok(Success::Lease(lease)) => Ok(lease.left_ms),
            Ok(other) => panic!("{other:?}"),
            Err(failure) => Err(failure.code),
        }
    }

    /// Lets time pass for the leases that exist now.
    fn let_pass(&mut self, time_ms: u64) {
        self.advance(0);
        self.advance(time_ms);
    }

    fn lease_count(&self) -> u64 {
        self.state.summary().leases
    }
}

#[test]
fn a_key_expires_after_its_time_to_live_and_not_before() {
    for op in [put("a", "1"), swap("a", Expect::Absent, Some("1")), increment("a", 1)] {
        let mut replica = Replica::after([expiring(op, 1_000)]).reloaded();
        assert_eq!(replica.entry("a").map(|it| (it.version, it.mod_revision)), Some((1, 2)));
        replica.let_pass(999);
        assert_eq!(replica.time_left("a"), Ok(Some(1)));
        replica.advance(1);
        assert_eq!((replica.time_left("a"), replica.lease_count()), (Err(ErrorCode::NotFound), 0));
    }
}

#[test]
fn a_key_has_one_lease_however_often_it_is_written_and_none_when_it_is_gone() {
    let write = || expiring(put("a", "1"), 1_000);
    let mut replica =
        Replica::after([write(), write(), if_a_exists(vec![write(), write()], vec![])]);
    replica.write(touch("a", None)).unwrap();
    assert_eq!(replica.lease_count(), 1);
    replica.write(put("a", "2")).unwrap();
    assert_eq!((replica.time_left("a"), replica.lease_count()), (Ok(None), 0));
}

#[test]
fn a_write_that_stores_nothing_grants_no_lease() {
    let mut replica = Replica::after([expiring(put("a", "text"), 5_000)]);
    replica.write(expiring(swap("a", Expect::Absent, Some("1")), 1_000)).unwrap();
    replica.write(expiring(increment("a", 1), 1_000)).unwrap_err();
    let steps = vec![expiring(put("b", ""), 1_000), touch("a", Some(1_000)), increment("a", 1)];
    replica.write(if_a_exists(steps, vec![])).unwrap_err();
    assert_eq!((replica.time_left("a"), replica.lease_count()), (Ok(Some(5_000)), 1));
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
    assert_eq!(replica.state.hash(), replica.reloaded().state.hash());
}

#[test]
fn a_counter_gets_an_expiry_if_it_has_none_and_keeps_the_one_that_it_has() {
    let mut replica = Replica::after([increment("n", 1), expiring(increment("n", 1), 1_000)]);
    replica.let_pass(400);
    assert_eq!(number(&replica.write(expiring(increment("n", 1), 9_000))), Some(3));
    assert_eq!((replica.time_left("n"), replica.lease_count()), (Ok(Some(600)), 1));
}

#[test]
fn a_touch_starts_the_time_again_for_its_key_alone() {
    let grant = WriteOp::GrantLease { lease: 7, ttl_ms: 1_000 };
    let mut replica = Replica::after([grant, lend("a", 7), lend("b", 7), put("c", "")]);
    replica.let_pass(400);
    replica.write_all([touch("a", None), touch("c", None)]);
    let left = ["a", "b", "c"].map(|key| replica.time_left(key).unwrap());
    assert_eq!(left, [Some(1_000), Some(600), None]);
    replica.write(touch("c", Some(5_000))).unwrap();
    assert_eq!((replica.time_left("c"), replica.value("a")), (Ok(Some(5_000)), Some("v".into())));
    assert_eq!(code(&replica.write(touch("none", None))), Some(ErrorCode::NotFound));
}

#[test]
fn an_own_lease_never_takes_the_number_of_another() {
    let used = own_lease(b"a", 2, 0);
    let grant = WriteOp::GrantLease { lease: used, ttl_ms: 9_000 };
    let replica = Replica::after([grant, expiring(put("a", ""), 1_000)]);
    assert_eq!(replica.entry("a").unwrap().lease, own_lease(b"a", 2, 1));
    assert_eq!((replica.time_left("a"), replica.lease_count()), (Ok(Some(1_000)), 2));
}
