//! What etcd's scripts, alerts and dashboards read, and what a full node still answers.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::TcpStream;
use std::time::UNIX_EPOCH;

use quorate_etcd::messages::{LockRequest, LockResponse};
use quorate_harness::{free_addresses, wait_until};
use serde_json::{Value, json};

use crate::etcd::{Gateway, Grpc, b64, start, steady};

/// The sum of the series that have this name and all these labels.
fn sum(node: &Gateway, name: &str, labels: &[&str]) -> f64 {
    let (_, text) = node.get("/metrics");
    let series = text.as_str().unwrap().lines().filter_map(|line| line.rsplit_once(' '));
    let wanted = series.filter(|(series, _)| {
        series.split('{').next() == Some(name) && labels.iter().all(|label| series.contains(label))
    });
    wanted.map(|(_, value)| value.parse::<f64>().unwrap()).sum()
}

fn id(value: &Value) -> u64 {
    value.as_str().unwrap().parse().unwrap()
}

#[tokio::test]
async fn member_ids_differ_as_doubles_and_only_a_whole_id_names_a_member() {
    let cluster = steady::start("");
    let node = Gateway::at(cluster.endpoint(1));
    let members = node.ok("/cluster/member/list", &json!({}))["members"].take();
    let doubles = members.as_array().unwrap().iter().map(|it| (id(&it["ID"]) as f64).to_bits());
    assert_eq!(doubles.collect::<BTreeSet<_>>().len(), 3);
    let target = cluster.leader().await % 3 + 1;
    let mut ids = members.as_array().unwrap().iter().map(|it| id(&it["ID"]));
    let whole = ids.find(|id| id & 0xffff == target).unwrap();
    let transfer =
        |id: u64| node.post("/maintenance/transfer-leadership", &json!({"targetID": id})).0;
    assert_eq!([whole ^ target << 32, whole].map(transfer), [400, 200]);
    assert_eq!(cluster.leader().await, target);
}

#[tokio::test]
async fn the_series_of_etcds_alerts_follow_a_lost_member_and_a_lost_quorum() {
    let mut cluster = start(3, "");
    let node = Gateway::at(cluster.endpoint(1));
    let grpc = Grpc::at(cluster.endpoint(1)).await;
    grpc.put("key", 5_000).await.unwrap();
    let _watch = grpc.watch("key").await.unwrap();
    for name in [
        "etcd_server_has_leader",
        "etcd_server_leader_changes_seen_total",
        "etcd_server_proposals_committed_total",
        "etcd_server_proposals_applied_total",
        "etcd_server_quota_backend_bytes",
        "etcd_server_client_requests_total",
        "etcd_debugging_mvcc_watcher_total",
        "etcd_disk_wal_fsync_duration_seconds_bucket",
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        "etcd_network_peer_received_bytes_total",
        "etcd_network_peer_sent_bytes_total",
        "etcd_network_peer_round_trip_time_seconds_bucket",
        "grpc_server_handling_seconds_bucket",
    ] {
        wait_until(name, || sum(&node, name, &[]) > 0.0);
    }
    let of_watches = |name| sum(&node, name, &["etcdserverpb.Watch", "bidi_stream"]);
    assert_eq!(
        of_watches("grpc_server_started_total") - of_watches("grpc_server_handled_total"),
        1.0
    );
    let puts = |code| sum(&node, "grpc_server_handled_total", &["\"Put\"", code]);
    assert_eq!((puts("\"OK\""), puts("Unavailable")), (1.0, 0.0));

    let failures =
        || sum(&node, "etcd_network_peer_sent_failures_total", &["To=\"1000000200000002\""]);
    let before = failures();
    wait_until("two active peers", || sum(&node, "etcd_network_active_peers", &[]) == 2.0);
    cluster.kill(2);
    cluster.kill(3);
    wait_until("failed connections", || failures() > before + 1.0);
    wait_until("no active peer", || sum(&node, "etcd_network_active_peers", &[]) == 0.0);
    assert_eq!(sum(&node, "etcd_network_known_peers", &[]), 3.0);
    assert_eq!(grpc.put("key", 1).await.unwrap_err().0, 14);
    assert_eq!(puts("Unavailable"), 1.0);
    assert_eq!(sum(&node, "etcd_server_proposals_failed_total", &[]), 1.0);
    wait_until("no leader", || sum(&node, "etcd_server_has_leader", &[]) == 0.0);
}

#[tokio::test]
async fn every_member_counts_the_changed_keys_and_only_the_one_that_answers_counts_calls() {
    let cluster = steady::start("");
    let leader = cluster.leader().await;
    let [node, other] = [leader, leader % 3 + 1].map(|id| Gateway::at(cluster.endpoint(id)));
    let grpc = Grpc::at(cluster.endpoint(leader)).await;
    let _watch = grpc.watch("a").await.unwrap();
    let reads = sum(&node, "etcd_mvcc_range_total", &[]);
    let put = |key| json!({"request_put": {"key": b64(key)}});
    node.ok("/kv/txn", &json!({"success": [put("a"), put("b"), put("c")]}));
    node.ok("/kv/put", &json!({"key": b64("c")}));
    node.ok("/kv/deleterange", &json!({"key": b64("a"), "range_end": b64("c")}));
    node.ok("/kv/range", &json!({"key": b64("c")}));
    assert_eq!(sum(&node, "etcd_debugging_mvcc_compact_revision", &[]), 0.0);
    node.ok("/kv/compaction", &json!({"revision": 2}));
    node.ok("/kv/compaction", &json!({"revision": 3}));
    for (name, own, others) in [
        ("etcd_mvcc_put_total", 4.0, 4.0),
        ("etcd_mvcc_delete_total", 2.0, 2.0),
        ("etcd_debugging_mvcc_keys_total", 1.0, 1.0),
        ("etcd_debugging_mvcc_current_revision", 4.0, 4.0),
        ("etcd_debugging_mvcc_compact_revision", 3.0, 3.0),
        ("etcd_mvcc_txn_total", 1.0, 0.0),
        ("etcd_debugging_mvcc_events_total", 2.0, 0.0),
        ("grpc_server_msg_received_total", 1.0, 0.0),
    ] {
        wait_until(name, || (sum(&node, name, &[]), sum(&other, name, &[])) == (own, others));
    }
    assert_eq!(sum(&node, "etcd_mvcc_range_total", &[]), reads + 1.0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_names_itself_and_its_process_as_dashboards_expect() {
    let now = || UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let before = now();
    let cluster = start(1, "[etcd]\nversion = \"3.5.21\"\n");
    let node = Gateway::at(cluster.endpoint(1));
    let member = id(&node.ok("/maintenance/status", &json!({}))["header"]["member_id"]);
    for (name, label) in [
        ("etcd_server_id", format!("server_id=\"{member:x}\"")),
        ("etcd_server_version", "server_version=\"3.5.21\"".to_owned()),
        ("etcd_cluster_version", "cluster_version=\"3.5\"".to_owned()),
    ] {
        assert_eq!(sum(&node, name, &[&label]), 1.0, "{name}");
    }
    let process = |name| sum(&node, &format!("process_{name}"), &[]);
    // Both the time of boot and the time since then are rounded down.
    assert!((before - 3.0..=now()).contains(&process("start_time_seconds")));
    assert!(process("max_fds") > process("open_fds"));
    assert!(process("virtual_memory_bytes") > process("resident_memory_bytes"));
}

#[tokio::test]
async fn a_callers_own_deadline_is_no_failure_of_the_node() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let lease = || id(&node.ok("/lease/grant", &json!({"TTL": 600}))["ID"]);
    node.ok("/lock/lock", &json!({"name": b64("job"), "lease": lease()}));
    let hurried = Grpc::at(cluster.endpoint(1)).await.with("grpc-timeout", "100m");
    let request = LockRequest { name: "job".into(), lease: lease().cast_signed() };
    let waited = hurried.start("/v3lockpb.Lock/Lock", &request).only::<LockResponse>().await;
    assert_eq!(waited.unwrap_err().0, 4);
    let outcomes =
        |outcome| sum(&node, "quorate_client_request_outcomes_total", &["lock", outcome]);
    assert_eq!((outcomes("abandoned"), outcomes("unknown")), (1.0, 0.0));
    assert_eq!(sum(&node, "grpc_server_handled_total", &["\"Lock\"", "Canceled"]), 1.0);
}

#[test]
fn the_address_for_probes_has_those_and_the_metrics_without_a_token_and_nothing_else() {
    let address = free_addresses(1).remove(0);
    let cluster = start(1, &format!("[metrics]\naddress = \"{address}\"\n"));
    cluster.quorate(&["auth", "init"]).success();
    let probes = Gateway::at(&address);
    wait_until("a ready node", || probes.get("/readyz").0 == 200);
    for path in ["/metrics", "/health", "/livez", "/readyz", "/readyz?verbose", "/healthz"] {
        assert_eq!(probes.get(path).0, 200, "{path}");
    }
    for path in ["/v1/status", "/v1/kv/key", "/v1/backup", "/ui/", "/v3/kv/range"] {
        assert_eq!(probes.get(path).0, 404, "{path}");
    }
    assert_eq!(Gateway::at(cluster.endpoint(1)).get("/metrics").0, 401);
}

#[test]
fn grpc_clients_beyond_the_limit_leave_room_for_probes_and_doctor_names_the_limit() {
    let cluster = start(1, "[limits]\nconnections = 4\nconnections_per_address = 4\n");
    let node = Gateway::at(cluster.endpoint(1));
    let mut crowd = Vec::new();
    wait_until("a report of the full node", || {
        for _ in 0..40 {
            let mut socket = TcpStream::connect(cluster.endpoint(1)).unwrap();
            drop(socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"));
            // The node has decided about this connection once it answers or closes it.
            drop(socket.peek(&mut [0]));
            crowd.push(socket);
        }
        assert_eq!(node.get("/health").0, 200);
        cluster.quorate(&["doctor"]).text().contains("100% of limits.connections is in use")
    });
    let status = cluster.quorate(&["status"]).text();
    assert!(status.contains("leader n1") && status.contains("refuses new clients"), "{status}");
}
