//! The level that a restarted node assumes for a member that is down.

use quorate_harness::wait_until;
use quorate_state::feature_levels::{FLOOR, LEVEL};
use serde_json::json;

use crate::etcd::{Gateway, b64, start};

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_silent_member_has_the_saved_level_and_never_less_than_the_floor() {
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
    cluster.kill(3);
    for (saved, assumed) in [(None, LEVEL), (Some("1\n"), FLOOR)] {
        (1..=2).for_each(|id| cluster.kill(id));
        if let Some(saved) = saved {
            dirs.iter().for_each(|dir| std::fs::write(dir.join("level"), saved).unwrap());
        }
        (1..=2).for_each(|id| cluster.start_node(id));
        node.wait_until_healthy();
        node.ok("/kv/put", &update);
        let (_, status) = node.send("GET", "/v1/status", "").unwrap();
        assert_eq!(status["levels"][2], json!({"id": 3, "level": assumed}));
    }
    let status = || cluster.quorate(&["status"]).out;
    let held_back = format!("level {FLOOR}, held back by node 3");
    wait_until("a level that is held back", || status().contains(&held_back));
    assert!(status().contains("way back  unknown: no answer from node 3"));
    cluster.start_node(3);
    wait_until("a complete upgrade", || !cluster.quorate(&["status"]).out.contains("level"));
}
