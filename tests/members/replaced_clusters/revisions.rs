//! A restored cluster gives out no revision or fencing token of the cluster that it replaces.

use std::assert_matches;

use quorate_client::{Client, Consistency, Error, Get, Op, Success, Watch, Watched};
use quorate_harness::disk::Shim;
use quorate_harness::json::{Gateway, b64};
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, Finished, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{ErrorCode, WatchOp};
use serde_json::json;

use crate::members::replaced_clusters::{quorate, restore, save};

const INEXACT: u64 = 1 << 53;

/// Takes a lock and releases it. Returns its fencing token.
async fn fence(cluster: &Cluster) -> u64 {
    cluster.client().await.lock("job").run(async |held| held.fence()).await.unwrap()
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn fencing_tokens_rise_through_repeated_and_chained_restores() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let first = save(&cluster, "first");
    let mut fences = vec![fence(&cluster).await];
    for is_chained in [false, false, true, true, false] {
        let backup = if is_chained { save(&cluster, "newest") } else { first.clone() };
        restore(&mut cluster, &backup, &[]);
        cluster.start_node(1);
        fences.push(fence(&cluster).await);
    }
    assert!(fences.is_sorted_by(|earlier, later| earlier < later), "{fences:?}");
    assert!(fences.iter().all(|fence| *fence < INEXACT), "{fences:?}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn nodes_that_are_restored_at_different_moments_have_one_state() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("kept", "value").await.unwrap();
    let backup = save(&cluster, "all");
    restore(&mut cluster, &backup, &["--revision-jump", "5000000000"]);
    (1..=3).for_each(|id| cluster.start_node(id));
    let lost = fence(&cluster).await;

    restore(&mut cluster, &backup, &["--id", "1"]);
    cluster.start_node(1);
    cluster.quorate(&["restore", &backup, "--id", "2"]).success();
    cluster.start_node(2);
    let client = cluster.client().await;
    assert!(client.get("kept").await.unwrap().revision > lost);
    let written = client.put("new", "value").await.unwrap().revision;
    cluster.quorate(&["restore", &backup, "--id", "3"]).success();
    cluster.start_node(3);
    cluster.settled().await;
    cluster.restart_all();
    assert_eq!(cluster.client().await.get("kept").await.unwrap().revision, written);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wrong_clock_still_raises_the_revision_and_is_reported() {
    let mut cluster = Setup::new(quorate(), 1).disk_faults(Shim::compile().unwrap()).start();
    let backup = save(&cluster, "first");
    restore(&mut cluster, &backup, &[]);
    cluster.start_node(1);
    let year_ms = 365 * 86_400_000;
    for shift_ms in [-3_600_000, -30 * year_ms, 200 * year_ms] {
        let backup = save(&cluster, "newest");
        let lost = fence(&cluster).await;
        restore(&mut cluster, &backup, &[]);
        cluster.disk(1).clock_ms(shift_ms);
        cluster.start_node(1);
        let fence = fence(&cluster).await;
        assert!((lost + 1_000_000_000_000..INEXACT).contains(&fence), "{lost}, then {fence}");
    }
    assert_eq!(cluster.last_lines(1, 10_000).matches("clock is wrong").count(), 3);
}

#[tokio::test]
async fn an_explicit_jump_is_exact_and_cannot_pass_2_to_the_53() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let revision = cluster.client().await.put("kept", "value").await.unwrap().revision;
    let backup = save(&cluster, "all");
    cluster.kill(1);
    cluster.wipe(1);
    for jump in [INEXACT - revision, u64::MAX] {
        let words = ["restore", &backup, "--revision-jump", &jump.to_string()];
        let Finished { code, err, .. } = cluster.quorate(&words);
        assert_eq!((code, err.contains("must be at most")), (Some(2), true), "{err}");
    }
    let said = cluster.quorate(&["restore", &backup, "--revision-jump", "7"]).success();
    assert!(said.contains(&format!("revision {}\n", revision + 7)), "{said}");
    cluster.start_node(1);
    assert_eq!(cluster.client().await.put("new", "value").await.unwrap().revision, revision + 8);
}

/// The client resumes at a node that has no leader yet, and so still has the backup's revision.
#[tokio::test]
async fn no_position_of_the_lost_cluster_fits_the_restored_one() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let client = cluster.client().await;
    let saved = client.put("kept", "old").await.unwrap().revision;
    let backup = save(&cluster, "all");
    let lost = client.put("kept", "lost").await.unwrap().revision;
    restore(&mut cluster, &backup, &[]);
    cluster.start_node(1);
    let alone = Client::builder().endpoint(cluster.endpoint(1)).pinned(true);
    let alone = wait_for("a node", TIMEOUT, async || alone.clone().connect().await.ok()).await;
    let stale = Get { key: "kept".into(), consistency: Consistency::Stale, ..Get::default() };
    let read = alone.call(Op::Get(stale), None).await.unwrap();
    assert_matches!(read, Success::Get { revision, .. } if revision == saved);
    let mut socket = Socket::connect(cluster.endpoint(1)).await.unwrap();
    socket.hello(Some(0)).await.unwrap();
    let resumed = Watch { from_revision: lost + 1, ..Watch::of(Watched::Key("kept".into())) };
    let begin = Op::Watch(WatchOp::Begin(resumed.clone().into()));
    assert_eq!(socket.ask(1, begin.clone()).await.unwrap_err().code, ErrorCode::NoLeader);

    cluster.start_node(2);
    let client = cluster.client().await;
    assert_eq!(socket.ask(2, begin).await.unwrap_err().code, ErrorCode::Compacted);
    assert_matches!(client.watch(resumed).await, Err(Error::Compacted { .. }));
    let node = Gateway::at(cluster.endpoint(1));
    for revision in [saved, lost] {
        let (_, refusal) =
            node.post("/kv/range", &json!({"key": b64("kept"), "revision": revision}));
        assert!(refusal.to_string().contains("has been compacted"), "{refusal}");
    }
}

#[tokio::test]
async fn a_scan_does_not_use_its_revision_in_another_store() {
    let mut cluster = Cluster::start(quorate(), 1, "[limits]\nrange_page_entries = 1\n");
    let store = cluster.client().await.store();
    store.put("a", "lost").await.unwrap();
    let revision = store.put("b", "lost").await.unwrap();
    let mut newest = store.scan("");
    let mut chosen = store.scan_at("", revision);
    for scan in [&mut newest, &mut chosen] {
        assert_eq!(scan.next().await.unwrap().unwrap().value, "lost");
    }
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    let other = cluster.client().await;
    for value in ["first", "at the same revision", "current"] {
        other.put("b", value).await.unwrap();
    }
    assert_matches!(newest.next().await, Some(Err(Error::Compacted { .. })));
    assert_matches!(chosen.next().await, Some(Err(Error::Compacted { .. })));
}

#[tokio::test]
async fn restore_warns_of_a_backup_that_is_ahead_of_the_clock() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let first = save(&cluster, "first");
    restore(&mut cluster, &first, &["--revision-jump", "8000000000000000"]);
    cluster.start_node(1);
    let lost = fence(&cluster).await;
    let ahead = save(&cluster, "ahead");
    cluster.kill(1);
    for (backup, warns) in [(first, false), (ahead, true)] {
        cluster.wipe(1);
        let Finished { code, err, .. } = cluster.quorate(&["restore", &backup]);
        assert_eq!((code, err.contains("clock is wrong")), (Some(0), warns), "{err}");
    }
    cluster.start_node(1);
    assert!((lost + 1..INEXACT).contains(&fence(&cluster).await));
}
