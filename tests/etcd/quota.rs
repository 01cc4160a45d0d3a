//! At its quota, a store refuses writes that add data, reports that everywhere, and can be cleaned
//! up.

use quorate_harness::greedy::is_no_space;
use quorate_harness::raw::http;
use quorate_harness::{Cluster, Setup, TIMEOUT, heavy, wait_for, wait_until};
use serde_json::{Value, json};

use crate::etcd::{Gateway, Grpc, b64, quorate, start, steady};

const MIB: u64 = 1 << 20;

/// Puts values until one is refused, and returns how many fit. That count is exact only at the
/// leader: a follower may answer a put before the leader has applied it and knows the new size.
pub(crate) async fn fill(node: &Grpc) -> u64 {
    fill_under("k/", node).await
}

pub(crate) async fn fill_under(prefix: &str, node: &Grpc) -> u64 {
    for count in 0..1_000 {
        if let Err(status) = node.put(&format!("{prefix}{count}"), 100_000).await {
            assert!(is_no_space(&status) && status.0 == 8, "{status:?}");
            return count;
        }
    }
    panic!("no put was refused");
}

fn alarms(node: &Gateway) -> Value {
    node.ok("/maintenance/alarm", &json!({"action": "GET"}))["alarms"].clone()
}

async fn await_quota(cluster: &Cluster, id: u64, bytes: u64) {
    let has_it = async || cluster.status(id).await.filter(|status| status.quota_bytes == bytes);
    wait_for("the quota", TIMEOUT, has_it).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn at_the_quota_only_writes_that_add_data_are_refused_until_there_is_room() {
    let cluster = steady::start("quota_bytes = 2_000_000\n");
    let leader = cluster.leader().await;
    let follower = cluster.endpoint(leader % 3 + 1);
    let (node, gateway) = (Grpc::at(follower).await, Gateway::at(follower));
    heavy::grant(&node, 7).await;
    assert_eq!(fill(&Grpc::at(cluster.endpoint(leader)).await).await, 20);
    assert_eq!(fill_under("more/", &node).await, 0);
    assert!(alarms(&gateway).as_array().is_some_and(|all| all[0]["alarm"] == "NOSPACE"));
    let status = gateway.ok("/maintenance/status", &json!({}));
    assert_eq!(status["dbSizeQuota"], "2000000");
    assert!(status["dbSize"].as_str().unwrap().parse::<u64>().unwrap() >= 2_000_000);
    let refused = cluster.quorate(&["--timeout-ms", "60000", "put", "a", "b"]);
    assert!(refused.err.contains("storage.quota_bytes"), "{}", refused.err);
    for command in ["status", "doctor"] {
        let finished = cluster.quorate(&[command]);
        let said = format!("{}{}", finished.out, finished.err);
        assert!(
            said.contains("its quota is 1953 KiB, so writes that add data are refused"),
            "{said}"
        );
    }
    let (_, metrics) = http(follower, "GET /metrics", b"").unwrap();
    assert!(metrics.contains("alarm_active{alarm=\"quota_reached\"} 1"), "{metrics}");
    assert!(metrics.contains("quorate_store_quota_bytes 2000000"));

    assert_eq!(node.everything().await.unwrap().count, 20);
    let renewed = gateway.stream("/lease/keepalive", &json!({"ID": 7})).next().unwrap();
    assert_eq!(renewed["result"]["TTL"], "3600");
    heavy::revoke(&node, 7).await;
    let backup = cluster.dir.path().join("backup");
    cluster.quorate(&["backup", "save", backup.to_str().unwrap()]).success();
    gateway.ok("/kv/deleterange", &json!({"key": b64("k/0")}));
    assert_eq!(alarms(&gateway), Value::Null);
    node.put("again", 1).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_store_beyond_its_quota_opens_and_can_be_cleaned_up() {
    let mut cluster = start(1, "quota_bytes = 30_000_000\n");
    let stored = fill(&Grpc::at(cluster.endpoint(1)).await).await;
    cluster.edit_config("30_000_000", "1_000_000");
    cluster.restart_all();
    await_quota(&cluster, 1, 1_000_000).await;
    let node = Grpc::at(cluster.endpoint(cluster.leader().await)).await;
    assert_eq!(heavy::delete_all(&node).await.deleted.cast_unsigned(), stored);
    assert_eq!(fill(&node).await, 10);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_member_with_the_least_memory_sets_the_quota_also_while_it_is_down() {
    let mut cluster =
        Setup::new(quorate(), 3).more("[runtime]\nmemory_bytes = 150_994_944\n").prepare();
    cluster.start_node(3);
    await_quota(&cluster, 3, 24 * MIB).await;
    cluster.edit_config("150_994_944", "1_073_741_824");
    [1, 2].into_iter().for_each(|id| cluster.start_node(id));
    Gateway::at(cluster.endpoint(1)).wait_until_healthy();
    let leader = cluster.leader().await;
    await_quota(&cluster, leader, 24 * MIB).await;
    assert_eq!(fill(&Grpc::at(cluster.endpoint(leader)).await).await, 251);
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    [1, 2].into_iter().for_each(|id| cluster.start_node(id));
    let leader = cluster.leader_of(&[1, 2]).await;
    await_quota(&cluster, leader, 24 * MIB).await;
    assert_eq!(fill_under("more/", &Grpc::at(cluster.endpoint(leader)).await).await, 0);
    cluster.start_node(3);
    await_quota(&cluster, leader, 464 * MIB).await;
    wait_until("no alarm", || alarms(&Gateway::at(cluster.endpoint(leader))).is_null());
}
