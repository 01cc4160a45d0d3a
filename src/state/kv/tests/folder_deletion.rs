//! Tests of the deletion of a folder, and of the forecast whether it can be undone.

use quorate_protocol::random::Random;
use quorate_protocol::wire::client::{KeyRange, Range};

use super::history::keeping;
use super::*;
use crate::kv::{Limit, NoUndo, ReadOp, Retention};

const TIGHT: Retention = Retention {
    recent_ms: 600_000,
    recent_bytes: 0,
    removal_bytes: 1 << 30,
    memory_bytes: 100_000,
    quota_bytes: 1 << 30,
};

fn fill(replica: &mut Replica, folder: &str, count: u64, value_bytes: usize) {
    for number in 0..count {
        replica.write(put(&format!("{folder}{number:05}"), &"v".repeat(value_bytes))).unwrap();
    }
}

fn plan(replica: &Replica, folder: &str, counted_at: Option<u64>) -> WriteOp {
    replica.state.folder_deletion(&[bytes(folder)], counted_at).write(1 << 20).unwrap()
}

fn forecast(replica: &Replica, folder: &str) -> Option<NoUndo> {
    replica.state.folder_deletion(&[bytes(folder)], None).no_undo()
}

/// Deletes the folder, and returns whether the revision before that can be read.
fn can_undo(replica: &mut Replica, folder: &str) -> bool {
    let revision = replica.revision();
    replica.write(plan(replica, folder, None)).unwrap();
    replica.advance(1_000);
    let range = Range { revision, ..Range::of(KeyRange::all()) };
    replica.state.read(&ReadOp::Range(Box::new(range), at_most(1), None)).is_ok()
}

fn keys(replica: &Replica) -> Vec<Bytes> {
    replica.list(b"", None, at_most(99)).entries.into_iter().map(|entry| entry.key).collect()
}

#[test]
fn a_folder_beyond_the_limits_of_a_delete_and_of_the_history_goes_at_one_revision_and_stays_readable()
 {
    let mut replica = keeping(100_000);
    replica.apply(&Command::Retain(TIGHT)).unwrap();
    fill(&mut replica, "a/", 10_001, 10);
    fill(&mut replica, "a0", 1, 10);
    let before = replica.revision();
    assert_eq!(forecast(&replica, "a/"), None);
    assert!(can_undo(&mut replica, "a/"));
    assert_eq!((replica.revision(), keys(&replica)), (before + 1, vec![bytes("a000000")]));
}

#[test]
fn keys_that_were_written_after_the_count_stay() {
    let mut replica = keeping(100_000);
    fill(&mut replica, "a/", 9, 1);
    let counted_at = Some(replica.revision());
    let outdated = plan(&replica, "a/", counted_at);
    let written = ["a/00000", "a/00002", "a/00003", "a/00005+"];
    written.iter().for_each(|key| _ = replica.write(put(key, "new")).unwrap());
    let before = replica.revision();
    assert!(matches!(replica.write(outdated), Ok(Success::Transaction { succeeded: false, .. })));
    let prefixes = [bytes("a/")];
    let deletion = replica.state.folder_deletion(&prefixes, counted_at);
    assert_eq!((deletion.keys().count(), deletion.spared()), (6, 4));
    assert_eq!(deletion.write(500), None);
    let write = plan(&replica, "a/", counted_at);
    replica.write(put("a/appended", "new")).unwrap();
    replica.write(write).unwrap();
    assert_eq!(keys(&replica), [&written[..], &["a/appended"]].concat());
    assert_eq!(replica.revision(), before + 2);
}

#[test]
fn the_forecast_names_why_a_delete_cannot_be_undone() {
    let with = |bound, retention: Option<Retention>| {
        let mut replica = keeping(bound);
        retention.into_iter().for_each(|it| _ = replica.apply(&Command::Retain(it)).unwrap());
        fill(&mut replica, "a/", 1_000, 200);
        assert_eq!(forecast(&replica, "empty/"), None);
        let found = forecast(&replica, "a/");
        assert_eq!(can_undo(&mut replica, "a/"), found.is_none(), "{found:?}");
        found
    };
    let (size, memory) = (Some(NoUndo::Exceeds(Limit::Size)), Some(NoUndo::Exceeds(Limit::Memory)));
    assert_eq!(with(0, None), Some(NoUndo::NoHistory));
    assert_eq!([with(1 << 20, None), with(100_000, None)], [None, size]);
    let full_disk = Retention { removal_bytes: 0, ..TIGHT };
    assert_eq!(with(100_000, Some(full_disk)), Some(NoUndo::LacksDisk));
    assert_eq!(with(1 << 20, Some(Retention { quota_bytes: 0, ..TIGHT })), memory);
    assert_eq!(with(1 << 20, Some(Retention { recent_ms: 0, ..TIGHT })), memory);

    let mut begun_later = keeping(0);
    fill(&mut begun_later, "a/", 1, 1);
    begun_later.apply(&Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true }).unwrap();
    assert_eq!(forecast(&begun_later, "a/"), Some(NoUndo::BeginsLater));
    assert!(!can_undo(&mut begun_later, "a/"));
}

#[test]
fn a_delete_can_be_undone_whenever_the_forecast_says_so() {
    let mut outcomes = [0; 2];
    for seed in 0..60 {
        let random = &mut Random::new(seed);
        let mut replica = keeping(5_000 + random.below(60_000));
        let [recent_bytes, removal_bytes, memory_bytes, quota_bytes] =
            [(); 4].map(|()| 2_000 + random.below(150_000));
        let limits = Retention { recent_bytes, removal_bytes, memory_bytes, quota_bytes, ..TIGHT };
        if seed % 5 > 0 {
            replica.apply(&Command::Retain(limits)).unwrap();
        }
        let folders = ["a/", "b/", "c/"];
        for folder in folders {
            fill(&mut replica, folder, 1 + random.below(150), 50 << random.below(5));
        }
        for folder in folders {
            let is_promised = forecast(&replica, folder).is_none();
            assert!(can_undo(&mut replica, folder) || !is_promised, "seed {seed}, {folder}");
            outcomes[usize::from(is_promised)] += 1;
        }
    }
    assert!(outcomes.iter().all(|count| *count > 20), "{outcomes:?}");
}
