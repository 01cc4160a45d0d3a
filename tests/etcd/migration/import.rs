//! An import of etcd's export never lets the revision go back.

use quorate_harness::{Cluster, run_with_input};
use serde_json::json;

use super::{everything, revision};
use crate::etcd::{Gateway, b64, quorate, start};

fn export(revision: u64) -> String {
    let kvs = json!([{"key": b64("a"), "value": b64("1"), "mod_revision": revision, "version": 1}]);
    json!({"header": {"revision": revision}, "kvs": kvs, "count": 1}).to_string()
}

#[test]
fn an_import_raises_the_revision_above_the_exports_and_compacts_the_older_ones() {
    let mut cluster = start(3, "");
    let node = Gateway::at(cluster.endpoint(2));
    let file = cluster.dir.path().join("all.json");
    std::fs::write(&file, export(1_711)).unwrap();
    cluster.quorate(&["import", file.to_str().unwrap()]).success();
    assert_eq!(revision(&node), 1_713);
    for (of_export, wanted) in [(5_000, 5_002), (40, 5_003)] {
        run_with_input(cluster.command(&["import"]), export(of_export).as_bytes()).success();
        assert_eq!(revision(&node), wanted);
    }
    let without_header =
        json!({"kvs": [{"key": b64("a"), "value": b64("1"), "mod_revision": "6000"}]});
    run_with_input(cluster.command(&["import"]), without_header.to_string().as_bytes()).success();
    assert_eq!(revision(&node), 6_002);
    cluster.quorate(&["snapshot"]).success();
    cluster.restart_all();
    node.wait_until_healthy();
    assert!(node.post("/kv/range", &everything(6_000)).1.to_string().contains("compacted"));
    let watch = json!({"create_request": {"key": b64("quiet"), "start_revision": 6_001}});
    let ended = node.stream("/watch", &watch).nth(1).unwrap();
    assert_eq!(ended["result"]["canceled"], true, "{ended}");
}

#[test]
fn a_token_for_some_keys_still_imports_and_hears_that_the_revision_stays() {
    let cluster = start(1, "");
    let token = cluster.dir.path().join("token");
    std::fs::write(&token, cluster.quorate(&["auth", "init"]).success()).unwrap();
    let with = ["--token-file", token.to_str().unwrap()];
    let create = ["token", "create", "app", "--role", "writer", "--partial-prefix", "a"];
    std::fs::write(&token, cluster.quorate(&[&create[..], &with].concat()).success()).unwrap();
    let import = cluster.command(&["import", with[0], with[1]]);
    let finished = run_with_input(import, export(900).as_bytes());
    assert!(
        finished.code == Some(0) && finished.err.contains("was not raised"),
        "{}",
        finished.err
    );
}

#[test]
fn a_cluster_without_etcds_api_still_imports() {
    let cluster = Cluster::start(quorate(), 1, "[etcd]\nenabled = false\n");
    run_with_input(cluster.command(&["import"]), export(900).as_bytes()).success();
    assert_eq!(cluster.quorate(&["get", "a"]).trimmed().success(), "1");
}
