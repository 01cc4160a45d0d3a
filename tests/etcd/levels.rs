//! Requests that need every member to run this version.

use quorate_harness::wait_until;
use quorate_state::feature_levels::LEVEL;
use serde_json::json;

use crate::etcd::{Gateway, b64, start};

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_silent_member_holds_requests_back_only_if_it_was_never_seen_upgraded() {
    let mut cluster = start(3, "");
    let node = Gateway::at(cluster.endpoint(1));
    let put = json!({"key": b64("a")});
    let update = json!({"key": b64("a"), "ignore_value": true});
    node.ok("/kv/put", &put);
    let dirs = [1, 2].map(|id| cluster.data_dir(id));
    for dir in &dirs {
        let read = |name| std::fs::read_to_string(dir.join(name)).unwrap_or_default();
        wait_until("known members", || {
            read("level") == format!("{LEVEL}\n") && read("peers.toml").contains("3 =")
        });
    }
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.start_node(id));
    node.wait_until_healthy();
    node.ok("/kv/put", &update);

    // Without the file `level`, a directory looks as if the previous version had written it.
    (1..=2).for_each(|id| cluster.kill(id));
    dirs.iter().for_each(|dir| std::fs::remove_file(dir.join("level")).unwrap());
    (1..=2).for_each(|id| cluster.start_node(id));
    node.wait_until_healthy();
    node.ok("/kv/put", &put);
    let (_, refusal) = node.post("/kv/put", &update);
    assert_eq!(refusal["code"], 12);
    assert!(refusal["message"].as_str().unwrap().contains("node 3 does not answer"), "{refusal}");
    cluster.start_node(3);
    wait_until("an accepted update", || node.post("/kv/put", &update).0 == 200);
}
