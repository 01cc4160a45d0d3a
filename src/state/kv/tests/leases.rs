//! Tests of when leases expire, and which keys are deleted with them.

use quorate_protocol::wire::client::{Event, Lease, Op, Put};

use super::transactions::{add, doing, set};
use super::*;
use crate::kv::{Builder, Jump, ReadOp};

/// The time to live of the tests.
const TTL_MS: u64 = 1_000;

impl Replica {
    fn grant(&mut self, lease: u64) -> OpResult {
        self.write(WriteOp::GrantLease { lease, ttl_ms: TTL_MS })
    }

    /// Advances the clock and renews the given leases.
    fn renew(&mut self, advance_ms: u64, renewed: &[u64]) {
        self.apply(&Command::Clock { advance_ms, renewed: renewed.to_vec() }).unwrap();
    }

    fn lease(&self, lease: u64) -> Result<Lease, ErrorCode> {
        match self.state.read(&ReadOp::Lease(lease, true)) {
            Ok(Success::Lease(lease)) => Ok(lease),
            Ok(other) => panic!("{other:?}"),
            Err(failure) => Err(failure.code),
        }
    }

    /// A copy of this replica, transferred by snapshot.
    pub(super) fn moved(&self) -> Self {
        let mut builder = Builder::new();
        builder.add_chunk(&self.state.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
        Self { state: builder.finish().unwrap() }
    }
}

#[test]
fn keys_expire_with_their_lease_at_one_revision_and_events_name_it() {
    let mut replica = Replica::default();
    replica.state.keep_history(1 << 20);
    replica.state.open_history(1);
    replica.grant(7).unwrap();
    for (key, lease) in [("b", 7), ("a", 7), ("c", 0), ("d", 7)] {
        replica.write(lend(key, lease)).unwrap();
    }
    replica.write(append("a", "more")).unwrap();
    replica.write(put("d", "stays")).unwrap();
    let before = replica.revision();
    assert_eq!(replica.lease(7).unwrap().keys, Some(vec![bytes("a"), bytes("b")]));
    replica.advance(1);
    replica.advance(TTL_MS);
    assert_eq!(replica.revision(), before + 1);
    let gone = replica.state.history().from(before + 1).map(|change| change.event(false));
    let gone = gone.map(|Event { entry, .. }| (entry.key, entry.mod_revision, entry.lease));
    assert!(gone.eq([(bytes("a"), before + 1, 7), (bytes("b"), before + 1, 7)]));
    assert_eq!(
        ["a", "b", "c", "d"].map(|key| replica.entry(key).is_some()),
        [false, false, true, true]
    );
}

/// A replica with the keys `a` and `b` on lease 7, which ends when it is empty.
fn with_a_lease_that_ends_when_empty() -> Replica {
    let mut replica = Replica::default();
    replica.grant(7).unwrap();
    replica.write(lend("a", 7)).unwrap();
    replica.write(lend("b", 7)).unwrap();
    replica.write(WriteOp::EndLeaseWhenEmpty { lease: 7 }).unwrap();
    replica
}

#[test]
fn a_marked_lease_ends_with_its_last_key_and_not_before() {
    let mut replica = with_a_lease_that_ends_when_empty();
    replica.write(WriteOp::Delete { key: bytes("a"), return_previous: false }).unwrap();
    assert_eq!(replica.lease(7).unwrap().keys, Some(vec![bytes("b")]));
    replica.write(lend("b", 0)).unwrap();
    assert_eq!(replica.lease(7), Err(ErrorCode::NotFound));
    assert!(replica.entry("b").is_some());
    replica.grant(7).unwrap();
    replica.write(WriteOp::EndLeaseWhenEmpty { lease: 7 }).unwrap();
    assert_eq!(replica.lease(7), Err(ErrorCode::NotFound));
}

#[test]
fn a_marked_lease_outlasts_a_transaction_that_fails_or_refills_it() {
    let mut replica = with_a_lease_that_ends_when_empty();
    let emptying = || vec![set("a", "x"), set("b", "x")];
    assert!(replica.write(doing([emptying(), vec![add("a", 1)]].concat())).is_err());
    let refill = Op::Put(Put { key: bytes("c"), lease: 7, ..Put::default() });
    replica.write(doing([emptying(), vec![refill]].concat())).unwrap();
    assert_eq!(replica.lease(7).unwrap().keys, Some(vec![bytes("c")]));
}

#[test]
fn a_marked_lease_outlasts_the_delete_of_a_range() {
    let mut replica = with_a_lease_that_ends_when_empty();
    let keys = quorate_protocol::wire::client::KeyRange::all();
    replica.write(WriteOp::DeleteRange { keys, return_previous: false }).unwrap();
    replica.write(lend("other", 0)).unwrap();
    assert_eq!(replica.lease(7).unwrap().keys, Some(vec![]));
}

#[test]
fn a_failed_transaction_rolls_back_its_lease_attachments() {
    let mut replica = Replica::default();
    (7..9).for_each(|lease| drop(replica.grant(lease)));
    replica.write(lend("a", 7)).unwrap();
    replica.write(lend("b", 8)).unwrap();
    let on_lease = |key: &str, lease| {
        Op::Put(Put { key: bytes(key), value: bytes("x"), lease, ..Put::default() })
    };
    let before = replica.state.hash();
    let keys = |replica: &Replica, lease| replica.lease(lease).unwrap().keys;
    let all =
        vec![on_lease("a", 8), on_lease("new", 7), set("b", "x"), on_lease("b", 7), add("a", 1)];
    assert_eq!(code(&replica.write(doing(all))), Some(ErrorCode::BadRequest));
    assert_ne!(replica.state.hash(), before, "one more entry is applied");
    assert_eq!(keys(&replica, 7), Some(vec![bytes("a")]));
    assert_eq!(keys(&replica, 8), Some(vec![bytes("b")]));
    replica.write(WriteOp::RevokeLease { lease: 7 }).unwrap();
    assert_eq!((replica.entry("a"), replica.value("b")), (None, Some("v".to_owned())));
}

#[test]
fn a_snapshot_does_not_change_when_leases_expire() {
    let mut replica = Replica::default();
    (7..10).for_each(|lease| drop(replica.grant(lease)));
    replica.write(lend("a", 7)).unwrap();
    replica.advance(1);
    replica.renew(600, &[8]);
    replica.grant(10).unwrap();
    let mut copy = replica.moved();
    for renewed in [&[9][..], &[], &[10], &[], &[], &[]] {
        for replica in [&mut replica, &mut copy] {
            replica.renew(300, renewed);
        }
        assert_eq!(copy.state.summary(), replica.state.summary());
        assert_eq!(copy.state.timed(), replica.state.timed());
    }
}

#[test]
fn many_keys_need_several_leases() {
    let mut replica = Replica::default();
    replica.grant(7).unwrap();
    for key in 0..10_000 {
        replica.write(lend(&format!("{key}"), 7)).unwrap();
    }
    assert_eq!(code(&replica.write(lend("more", 7))), Some(ErrorCode::TooLarge));
    replica.write(lend("0", 7)).unwrap();
    replica.write(put("0", "free")).unwrap();
    replica.write(lend("more", 7)).unwrap();
}

#[test]
fn after_a_restore_a_lease_lasts_its_time_to_live_whatever_the_old_clock_showed() {
    for (old_clock_ms, used_ms) in [(0, 0), (1, TTL_MS - 1), (50 * TTL_MS, 1), (50 * TTL_MS, 0)] {
        let mut lost = Replica::default();
        lost.advance(old_clock_ms);
        lost.grant(7).unwrap();
        lost.write(lend("a", 7)).unwrap();
        lost.advance(0);
        lost.advance(used_ms);
        let restored = Replica { state: lost.state.restored(Default::default(), Jump::By(0)) };
        for mut replica in [restored.moved(), restored] {
            let is_there = [0, TTL_MS - 1, 1].map(|ms| {
                replica.advance(ms);
                replica.entry("a").is_some()
            });
            assert_eq!(is_there, [true, true, false], "{old_clock_ms} ms, then {used_ms}");
        }
    }
}
