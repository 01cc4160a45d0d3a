//! Data that version 0.4.0 stored at level 3: large values in files, a history with times, a delete
//! of 11,000 keys, and a key with a time to live.

use quorate_harness::json::Gateway;
use quorate_harness::{Cluster, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{digest, move_members, on_copies, path, unpack_all};
use crate::quorate;

const VERSION: &str = "0.4.0";

async fn assert_keys_and_lease(cluster: &Cluster, id: u64, expected: &Value) {
    let node = Gateway::at(cluster.endpoint(id));
    node.wait_until_healthy();
    assert_eq!(digest(cluster.endpoint(id), 0).await, expected["keys"]);
    let leases = node.ok("/lease/leases", &json!({}));
    let leases: Vec<_> = leases["leases"].as_array().unwrap().iter().map(|it| &it["ID"]).collect();
    assert_eq!(json!(leases), expected["leases"]);
}

async fn assert_everything(cluster: &Cluster, id: u64, expected: &Value) {
    assert_keys_and_lease(cluster, id, expected).await;
    assert_eq!(digest(cluster.endpoint(id), 30).await, expected["keys at revision 30"]);
    let revision = expected["revision before the delete"].as_i64().unwrap();
    let before = digest(cluster.endpoint(id), revision).await;
    assert_eq!(before, expected["keys at the revision before the delete"]);
}

fn assert_times(cluster: &Cluster, expected: &Value) {
    let history = cluster.quorate(&["--json", "history", "large/07"]).success();
    let history: Value = serde_json::from_str(&history).unwrap();
    let changes = history["changes"].as_array().unwrap();
    let times: Vec<String> = changes.iter().map(|change| change["time"].to_string()).collect();
    assert_eq!(json!(times), expected["times of the revisions of large/07"]);
}

async fn the_store_and_its_backup_open_whole(log: &str) {
    let dir = TempDir::new().unwrap();
    let [backup, described] = ["backup", "json"].map(|kind| format!("{log}.{kind}"));
    unpack_all(VERSION, &[&backup, &described], dir.path());
    let expected = std::fs::read(dir.path().join(described)).unwrap();
    let expected: Value = serde_json::from_slice(&expected).unwrap();

    let mut cluster = on_copies(VERSION, "fixture", log);
    (1..=3).for_each(|id| cluster.start_node(id));
    for id in 1..=3 {
        assert_everything(&cluster, id, &expected).await;
    }
    move_members(&cluster, &[]).await;
    assert_times(&cluster, &expected);
    // This version's checkpoint refers to the old files of values.
    cluster.quorate(&["snapshot"]).success();
    cluster.restart_all();
    assert_everything(&cluster, 1, &expected).await;
    assert_times(&cluster, &expected);
    cluster.client().await.put("written/now", "more").await.unwrap();
    cluster.settled().await;
    drop(cluster);

    let mut restored = Setup::new(quorate(), 1).prepare();
    restored.quorate(&["restore", path(&dir.path().join(backup))]).success();
    restored.start_node(1);
    assert_keys_and_lease(&restored, 1, &expected).await;
}

#[tokio::test]
#[ignore = "needs xz"]
async fn what_0_4_0_stored_and_its_backup_open_whole() {
    the_store_and_its_backup_open_whole("segments").await;
}

#[tokio::test]
#[ignore = "needs xz"]
async fn what_0_4_0_stored_with_its_log_in_sled_and_its_backup_open_whole() {
    the_store_and_its_backup_open_whole("sled").await;
}
