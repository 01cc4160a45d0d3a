//! The quotas of prefixes.

use std::collections::BTreeMap;

use quorate_draw::cases;

use super::*;
use crate::kv::Jump;

fn quota(prefix: &str, limit: u64) -> WriteOp {
    WriteOp::SetQuota { prefix: bytes(prefix), bytes: limit }
}

/// A put that makes its key count `size` bytes towards a quota.
fn sized(key: &str, size: usize) -> WriteOp {
    put(key, &"x".repeat(size - 448 - key.len()))
}

impl Replica {
    /// Whether a write is executed. Asserts that a write refused for lack of space changes nothing.
    fn takes(&mut self, op: WriteOp) -> bool {
        let before = (self.revision(), self.state.keys_hash(0), self.sizes());
        let write = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 20, op };
        let Err(failure) = self.apply(&write) else { return true };
        assert!(failure.is_out_of_space(), "{failure}");
        assert_eq!((self.revision(), self.state.keys_hash(0), self.sizes()), before);
        false
    }

    fn sizes(&self) -> Vec<u64> {
        self.state.quotas().map(|(_, quota)| quota.size_bytes).collect()
    }
}

#[test]
fn a_prefix_takes_keys_exactly_up_to_its_quota_and_others_are_not_limited() {
    let mut replica = Replica::default();
    assert!(replica.takes(sized("t/1", 1_000)) && replica.takes(quota("t/", 2_000)));
    assert_eq!(replica.state.summary().prefixes_near_quota, 0);
    assert!(!replica.takes(sized("t/2", 1_001)) && replica.takes(sized("t/2", 1_000)));
    assert_eq!(replica.state.summary().prefixes_near_quota, 1);
    assert!(["s/1", "t", "t0"].map(|key| replica.takes(sized(key, 9_000))) == [true; 3]);
    let more = [put("t/3", ""), append("t/1", "x"), increment("t/n", 1)];
    assert_eq!(more.map(|op| replica.takes(op)), [false; 3]);
    assert!(!replica.takes(if_a_exists(vec![], vec![put("s/2", ""), put("t/3", "")])));
    assert!(
        replica.takes(if_a_exists(vec![put("t/4", "")], vec![delete("t/1"), sized("t/3", 1_000)]))
    );
    assert!(replica.takes(delete("t/2")) && replica.takes(put("t/4", "")));
    assert!(replica.takes(quota("t/", 0)) && replica.takes(sized("t/5", 9_000)));
}

#[test]
fn small_overwrites_have_a_reserve_even_if_the_quota_is_set_below_the_size() {
    let mut replica = Replica::default();
    assert!(replica.takes(sized("t/1", 500_000)) && replica.takes(quota("t/", 160_000)));
    let sizes = [500_000, 504_097, 504_096, 508_000, 510_001, 510_000, 300_000];
    let taken = sizes.map(|size| replica.takes(sized("t/1", size)));
    assert_eq!(taken, [true, false, true, true, false, true, true]);
    let taken = [304_000, 308_000, 312_000].map(|size| replica.takes(sized("t/1", size)));
    assert_eq!(taken, [true, true, false], "the reserve follows a prefix that has shrunk");
}

#[test]
fn a_key_counts_towards_every_quota_whose_prefix_it_has_and_fits_up_to_the_last_byte() {
    cases(100, |draw| {
        let mut replica = Replica::default();
        let (mut limits, mut sizes) = (BTreeMap::new(), BTreeMap::<String, u64>::new());
        for _ in 0..30 {
            let name = draw.near_text(&["a", "a/", "a/b/", "a/b/a", "a0"]);
            let used = |prefix: &String, sizes: &BTreeMap<String, u64>| -> u64 {
                sizes.iter().filter(|it| it.0.starts_with(prefix)).map(|it| it.1).sum()
            };
            if name.is_empty() {
                continue;
            } else if draw.one_in(3) {
                let limit = draw.pick(&[0, 1_000, 2_500, 4_000]);
                assert!(replica.takes(quota(&name, limit)));
                limits.insert(name, limit);
                limits.retain(|_, limit| *limit > 0);
            } else if sizes.remove(&name).is_some() {
                assert!(replica.takes(delete(&name)));
            } else {
                let own = limits.iter().filter(|it| name.starts_with(it.0));
                let room =
                    own.map(|(prefix, limit)| limit.saturating_sub(used(prefix, &sizes))).min();
                let size = if draw.flag() { draw.around(room.unwrap_or(0)).max(500) } else { 500 };
                let fits = room.is_none_or(|room| size <= room);
                let put = sized(&name, size.try_into().unwrap());
                let op = if draw.flag() { put } else { if_a_exists(vec![put.clone()], vec![put]) };
                assert_eq!(replica.takes(op), fits, "{name} of {size}: {limits:?} {sizes:?}");
                sizes.extend(fits.then_some((name, size)));
            }
            let expected = Vec::from_iter(limits.keys().map(|prefix| used(prefix, &sizes)));
            assert_eq!(replica.sizes(), expected, "{limits:?} {sizes:?}");
        }
    });
}

#[test]
fn quotas_are_hashed_stored_and_restored_and_follow_keys_that_expire() {
    let mut replica = Replica::default();
    replica.write(WriteOp::GrantLease { lease: 7, ttl_ms: 10 }).unwrap();
    let mut without = replica.clone();
    assert!(replica.takes(quota("t/", 500)) && without.takes(quota("t/", 0)));
    assert_ne!(replica.state.hash(), without.state.hash());
    assert!(replica.takes(lend("t/1", 7)));
    let state = replica.reloaded().state.restored(Default::default(), Jump::By(1));
    let mut restored = Replica { state }.reloaded();
    assert_eq!(restored.state.summary().prefixes_near_quota, 1);
    assert!(!restored.takes(put("t/2", "")));
    (0..2).for_each(|_| restored.advance(20));
    assert!(restored.takes(put("t/2", "")));
}

#[test]
fn a_quota_needs_a_prefix() {
    let refused = Replica::default().write(quota("", 1));
    assert_eq!(code(&refused), Some(ErrorCode::BadRequest));
}

#[test]
fn a_quota_warns_from_four_fifths_and_its_refusal_names_the_prefix() {
    let mut replica = Replica::after([quota("t/", 1_000)]);
    let near = [799, 800, 799].map(|size| {
        assert!(replica.takes(sized("t/1", size)));
        replica.state.summary().prefixes_near_quota
    });
    assert_eq!(near, [0, 1, 0]);
    let refusal = replica.write(put("t/2", "")).unwrap_err();
    assert_eq!(crate::kv::Quota::exceeded_in(&refusal), Some("\"t/\""));
    let is_taken = |length| replica.write(quota(&"x".repeat(length), 1)).is_ok();
    assert_eq!([1_024, 1_025].map(is_taken), [true, false]);
}
