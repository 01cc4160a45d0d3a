//! Data that version 0.3.0 stored through etcd's API: keys, their history, leases, users and roles.

use quorate_harness::json::{Gateway, b64};
use quorate_harness::{Cluster, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{move_members, on_copies, path, unpack};
use crate::quorate;

const VERSION: &str = "0.3.0";

/// What the JSON gateway must answer for one of the archive's clusters.
fn expected(log: &str, dir: &TempDir) -> Value {
    let name = format!("{log}.json");
    unpack(VERSION, &name, dir.path());
    serde_json::from_slice(&std::fs::read(dir.path().join(name)).unwrap()).unwrap()
}

fn log_in(node: &Gateway, name: &str, password: &str) -> String {
    node.wait_until_healthy();
    let login = node.ok("/auth/authenticate", &json!({"name": name, "password": password}));
    login["token"].as_str().unwrap().to_owned()
}

fn as_root(cluster: &Cluster, id: u64) -> Gateway {
    let node = Gateway::at(cluster.endpoint(id));
    node.with("Authorization", &log_in(&node, "root", "word-root"))
}

/// A request for all keys at a revision; 0 is the newest.
fn all_keys(revision: u64) -> Value {
    json!({"key": b64([0]), "range_end": b64([0]), "revision": revision})
}

fn assert_keys_leases_and_users(cluster: &Cluster, id: u64, expected: &Value) {
    let root = as_root(cluster, id);
    assert_eq!(root.ok("/kv/range", &all_keys(0))["kvs"], expected["keys"]);
    let leases = root.ok("/lease/leases", &json!({}));
    let mut leases: Vec<_> =
        leases["leases"].as_array().unwrap().iter().map(|it| &it["ID"]).collect();
    leases.sort_by_key(|id| id.as_str());
    assert_eq!(json!(leases), expected["leases"]);
    assert_eq!(root.ok("/auth/user/list", &json!({}))["users"], expected["users"]);
    assert_eq!(root.ok("/auth/role/get", &json!({"role": "role2"}))["perm"], expected["role2"]);
    let node = Gateway::at(cluster.endpoint(id));
    let user = node.with("Authorization", &log_in(&node, "user2", "word-2"));
    let read = |client: &Gateway, key| client.post("/kv/range", &json!({"key": b64(key)})).0;
    assert_eq!([read(&user, "nested/2"), read(&user, "nested/1")], [200, 403]);
    assert_eq!(read(&node, "nested/2"), 400, "authentication is on");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_cluster_goes_on_with_what_0_3_0_stored_through_etcds_api() {
    for log in ["segments", "sled"] {
        let dir = TempDir::new().unwrap();
        let expected = expected(log, &dir);
        let mut cluster = on_copies(VERSION, "fixture", log);
        (1..=3).for_each(|id| cluster.start_node(id));
        for id in cluster.ids() {
            assert_keys_leases_and_users(&cluster, id, &expected);
            let root = as_root(&cluster, id);
            assert_eq!(
                root.ok("/kv/range", &all_keys(200))["kvs"],
                expected["keys at revision 200"]
            );
            let (_, refusal) = root.post("/kv/range", &all_keys(59));
            assert!(refusal.to_string().contains("has been compacted"), "{refusal}");
        }
        let token = log_in(&Gateway::at(cluster.endpoint(1)), "root", "word-root");
        let file = dir.path().join("root.token");
        std::fs::write(&file, &token).unwrap();
        cluster.show(&token);
        move_members(&cluster, &["--token-file", path(&file)]).await;
        let root = as_root(&cluster, 1);
        let leased = &expected["keys"][0];
        root.ok("/lease/revoke", &json!({"ID": leased["lease"]}));
        assert_eq!(root.ok("/kv/range", &json!({"key": leased["key"]}))["kvs"], Value::Null);
        cluster.settled().await;
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_new_cluster_begins_with_a_snapshot_that_etcdctl_took_of_0_3_0() {
    for log in ["segments", "sled"] {
        let dir = TempDir::new().unwrap();
        let name = format!("{log}.backup");
        unpack(VERSION, &name, dir.path());
        let mut cluster = Setup::new(quorate(), 1).prepare();
        cluster.quorate(&["restore", path(&dir.path().join(name))]).success();
        cluster.start_node(1);
        assert_keys_leases_and_users(&cluster, 1, &expected(log, &dir));
    }
}
