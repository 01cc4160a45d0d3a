//! `/version`, `/health`, `/livez` and `/readyz`.

use serde_json::json;

use crate::etcd::{Gateway, b64, start};

#[test]
fn the_version_is_the_configured_one() {
    let cluster = start(1, "[etcd]\nversion = \"3.4.30\"\n");
    let wanted = json!({"etcdserver": "3.4.30", "etcdcluster": "3.4.0", "storage": "3.4.0"});
    assert_eq!(Gateway::at(cluster.endpoint(1)).get("/version"), (200, wanted));
}

#[tokio::test]
async fn a_leader_that_has_just_lost_its_quorum_is_not_healthy() {
    let mut cluster = start(3, "");
    let leader = cluster.leader().await;
    cluster.others(leader).into_iter().for_each(|id| cluster.kill(id));
    let node = Gateway::at(cluster.endpoint(leader));
    let (status, body) = node.get("/health");
    assert!(status == 503 && body["health"] == "false", "{body}");
    assert_eq!(node.get("/health?serializable=true").0, 200);
    node.ok("/kv/range", &json!({"key": b64("a"), "serializable": true}));
    let (status, checks) = node.get("/readyz?verbose");
    assert!(
        status == 503 && checks.to_string().contains("[-]linearizable_read failed"),
        "{checks}"
    );
    assert_eq!(node.get("/readyz/linearizable_read").0, 503);
    assert_eq!(node.get("/readyz?exclude=linearizable_read"), (200, json!("ok\n")));
    assert_eq!(node.get("/livez?verbose"), (200, json!("[+]serializable_read ok\nok\n")));
    assert_eq!(node.get("/readyz/other").0, 404);
}

#[test]
fn a_node_serves_what_its_version_promises() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let status = node.ok("/maintenance/status", &json!({}));
    assert_eq!((&status["version"], &status["storageVersion"]), (&json!("3.6.6"), &json!("3.6.0")));
    assert_eq!(status["downgradeInfo"], json!({}));
    assert_eq!(node.post("/maintenance/downgrade", &json!({"version": "3.5"})).1["code"], 9);
    assert_eq!(node.ok("/maintenance/hashkv", &json!({}))["hash_revision"], "1");
    for ttl in [json!(60.0), json!(6e1), json!("6e1")] {
        assert_eq!(node.ok("/lease/grant", &json!({"TTL": ttl}))["TTL"], "60");
    }
    assert_eq!(node.post("/lease/grant", &json!({"TTL": 60.5})).0, 400);
    node.ok("/kv/put", &json!({"key": "-_8", "value": "YQ"}));
    assert_eq!(node.ok("/kv/range", &json!({"key": "+/8="}))["kvs"][0]["value"], "YQ==");
}
