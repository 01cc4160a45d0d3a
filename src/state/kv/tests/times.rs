//! Tests of the times in the history.

use super::history::keeping;
use super::*;
use crate::kv::copy::CopyOp;
use crate::kv::{Builder, RevisionAt};

fn write_at(replica: &mut Replica, unix_ms: u64) -> u64 {
    replica.apply(&Command::Time { unix_ms }).unwrap();
    replica.write(put("k", "v")).unwrap();
    replica.revision()
}

fn at(replica: &Replica, unix_ms: u64) -> Option<(u64, u64)> {
    let found = replica.state.history().revision_at(unix_ms, replica.revision());
    found.map(|RevisionAt { revision, latest }| (revision, latest))
}

#[test]
fn a_time_gives_the_last_revision_before_it_and_both_ends_if_a_clock_went_back() {
    let mut replica = keeping(1 << 20);
    for unix_ms in [1_000, 2_000, 5_000, 3_000, 6_000] {
        write_at(&mut replica, unix_ms);
    }
    let found = [500, 2_000, 2_001, 4_000, 9_000].map(|unix_ms| at(&replica, unix_ms).unwrap());
    assert_eq!(found, [(1, 1), (2, 2), (3, 3), (3, 5), (6, 6)]);
}

#[test]
fn a_time_before_the_first_in_the_log_or_before_the_history_has_no_revision() {
    let mut replica = keeping(1 << 20);
    replica.write(put("k", "without a time")).unwrap();
    write_at(&mut replica, 1_000);
    write_at(&mut replica, 2_000);
    assert_eq!([at(&replica, 900), at(&replica, 1_500)], [None, Some((3, 3))]);
    replica.write(WriteOp::Compact { revision: 4 }).unwrap();
    assert_eq!([at(&replica, 1_500), at(&replica, 2_500)], [None, Some((4, 4))]);
}

#[test]
fn rough_times_outlast_the_history_and_a_snapshot_keeps_all_times() {
    let mut replica = keeping(20_000);
    let end_ms = 20_000_000;
    let all: Vec<_> = (1..=20_000)
        .map(|second| (write_at(&mut replica, second * 1_000), second * 1_000))
        .collect();
    let mut builder = Builder::default();
    builder.add_chunk(&replica.state.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    let loaded = builder.finish().unwrap();
    let history = loaded.history();
    assert_eq!(history.fingerprint(), replica.state.history().fingerprint());
    for (revision, unix_ms) in all {
        let exact = history.stamp(revision).map(|stamp| stamp.unix_ms);
        assert_eq!(exact, (revision >= history.oldest()).then_some(unix_ms));
        let early_ms = unix_ms - history.rough_time_ms(revision).unwrap();
        assert!(early_ms <= (end_ms - unix_ms) / 3, "{early_ms} ms early at {unix_ms}");
    }
}

#[test]
fn a_time_before_a_copy_of_another_store_has_no_revision() {
    let mut replica = keeping(1 << 20);
    for unix_ms in [1_000, 5_000] {
        replica.apply(&Command::Time { unix_ms }).unwrap();
    }
    replica.write(WriteOp::Copy(Box::new(CopyOp::Raise(70)))).unwrap();
    let last = write_at(&mut replica, 9_000);
    assert_eq!([at(&replica, 3_000), at(&replica, 9_500)], [None, Some((last, last))]);
}
