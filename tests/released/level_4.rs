//! Data that was stored at level 4 or later: a quota, an event log, the plan of a rollback, and a
//! continuous backup. `etcd_flags.rs` opens the directories of members that etcd's flags started.

use std::path::Path;

use quorate_harness::json::Gateway;
use quorate_harness::{Cluster, Running, Setup, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use super::{digest, move_members, on_copies, path, unpack_all};
use crate::quorate;

pub(super) const ARCHIVES: [&str; 5] = ["0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0"];

/// A copy of these parts of an archive, and its `expected.json`.
pub(super) fn unpacked(version: &str, parts: &[&str]) -> (TempDir, Value) {
    let dir = TempDir::new().unwrap();
    unpack_all(version, &[parts, &["expected.json"]].concat(), dir.path());
    let expected = std::fs::read(dir.path().join("expected.json")).unwrap();
    (dir, serde_json::from_slice(&expected).unwrap())
}

async fn started(version: &str) -> Cluster {
    let mut cluster = on_copies(version, "fixture", "cluster");
    (1..=3).for_each(|id| cluster.start_node(id));
    move_members(&cluster, &[]).await;
    cluster
}

fn restored(source: &Path, options: &[&str]) -> Cluster {
    let mut cluster = Setup::new(quorate(), 1).prepare();
    cluster.quorate(&["backup", "verify", path(source)]).success();
    cluster.quorate(&[&["restore", path(source)], options].concat()).success();
    cluster.start_node(1);
    cluster
}

async fn assert_keys_and_quota(cluster: &Cluster, keys: &Value) {
    for address in cluster.endpoints() {
        Gateway::at(&address).wait_until_healthy();
        assert_eq!(digest(&address, 0).await, *keys);
    }
    let quotas = cluster.quorate(&["--json", "quota", "list"]).success();
    let quotas: Value = serde_json::from_str(&quotas).unwrap();
    assert_eq!(quotas["quotas"][0]["prefix"], "a/");
    assert_eq!(quotas["quotas"][0]["quota_bytes"], 1 << 20);
}

async fn assert_everything(cluster: &Cluster, expected: &Value) {
    assert_keys_and_quota(cluster, &expected["keys"]).await;
    let earlier: i64 = expected["earlier revision"].as_str().unwrap().parse().unwrap();
    assert_eq!(digest(cluster.endpoint(1), earlier).await, expected["earlier keys"]);
    let end = earlier + 41;
    wait_until("the rollback in the event log", || {
        let events = cluster.quorate(&["events"]).out;
        events.contains(&format!(
            "rollback of \"b/\" to revision {earlier} has ended at revision {end}"
        ))
    });
}

#[tokio::test]
#[ignore = "needs xz"]
async fn what_was_stored_opens_whole_and_its_rollback_can_be_undone() {
    for version in ARCHIVES {
        let (dir, expected) = unpacked(version, &["rollback.plan"]);
        let mut cluster = started(version).await;
        assert_everything(&cluster, &expected).await;
        cluster.quorate(&["snapshot"]).success();
        cluster.restart_all();
        assert_everything(&cluster, &expected).await;
        assert!(cluster.quorate(&["get", "b/01"]).success().starts_with("2 1"));
        cluster
            .quorate(&["rollback", "--yes", "--undo", path(&dir.path().join("rollback.plan"))])
            .success();
        assert!(cluster.quorate(&["get", "b/01"]).success().starts_with("3 1"));
        cluster.settled().await;
    }
}

#[tokio::test]
#[ignore = "needs xz"]
async fn the_backup_the_archive_and_a_recovered_directory_restore() {
    for version in ARCHIVES {
        let (dir, expected) = unpacked(version, &["cluster.backup", "archive"]);
        let stopped = on_copies(version, "fixture", "cluster");
        let from = stopped.data_dir(1);
        let out = dir.path().join("recovered.backup");
        stopped
            .quorate(&["recover", "--force", "--from", path(&from), "--out", path(&out)])
            .success();
        for source in ["cluster.backup", "archive", "recovered.backup"] {
            assert_keys_and_quota(&restored(&dir.path().join(source), &[]), &expected["keys"])
                .await;
        }
        let earlier = ["--to", expected["earlier revision"].as_str().unwrap()];
        let cluster = restored(&dir.path().join("archive"), &earlier);
        assert_keys_and_quota(&cluster, &expected["earlier keys"]).await;
    }
}

#[tokio::test]
#[ignore = "needs xz"]
async fn a_continuous_backup_goes_on_in_the_released_archive() {
    for version in ARCHIVES {
        let (dir, _) = unpacked(version, &["archive"]);
        let archive = dir.path().join("archive");
        let cluster = started(version).await;
        cluster.quorate(&["put", "written/now", "more"]).success();
        let follower = Running::start(&mut cluster.command(&["backup", "follow", path(&archive)]));
        wait_until("the write in the archive", || {
            cluster.quorate(&["export", "--from", path(&archive)]).out.contains("written/now")
        });
        drop(follower);
        assert_keys_and_quota(&restored(&archive, &[]), &digest(cluster.endpoint(1), 0).await)
            .await;
    }
}
