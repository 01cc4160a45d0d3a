//! How long the history is kept: clients must not lose old revisions unexpectedly.

use std::time::{Duration, Instant};

use quorate_etcd::messages::{
    RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use quorate_harness::greedy::watch_from;
use quorate_harness::{Cluster, heavy, wait_until};
use serde_json::json;

use crate::etcd::grpc::client::{RANGE, WATCH, all_keys};
use crate::etcd::memory::start_counted;
use crate::etcd::{Gateway, Grpc, b64, start};

/// The length of each value ends in the number of its put, which identifies the value.
async fn overwrite(node: &Grpc, puts: usize) {
    for number in 0..puts {
        node.put("k/a", 1_000_000 + number).await.unwrap();
    }
}

async fn assert_all_events(cluster: &Cluster, id: u64, puts: usize) {
    Gateway::at(cluster.endpoint(id)).wait_until_healthy();
    let node = Grpc::at(cluster.endpoint(id)).await;
    let first = RangeRequest { revision: 2, ..all_keys() };
    let found: RangeResponse = node.start(RANGE, &first).only().await.unwrap();
    assert_eq!(found.kvs[0].value.len(), 1_000_000);
    let mut watch = watch_from(&node, 2);
    let mut lengths = Vec::new();
    while lengths.len() < puts {
        let response: WatchResponse = watch.next().await.unwrap();
        assert!(!response.canceled, "{response:?}");
        lengths.extend(response.events.into_iter().map(|event| event.kv.unwrap().value.len()));
    }
    assert!(lengths.into_iter().eq(1_000_000..1_000_000 + puts));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn recent_changes_stay_on_disk_through_restarts_and_snapshots_until_a_client_compacts() {
    let mut cluster =
        start_counted(3, "[raft]\nsnapshot_bytes = 8_388_608\ncatch_up_bytes = 8_388_608\n");
    cluster.kill(3);
    let leader = cluster.leader_of(&[1, 2]).await;
    overwrite(&Grpc::at(cluster.endpoint(leader)).await, 200).await;
    cluster.start_node(3);
    cluster.settled().await;
    assert!(cluster.last_lines(3, 1_000).contains("snapshot: "));
    for id in cluster.ids() {
        assert_all_events(&cluster, id, 200).await;
        let peak = cluster.heap(id).peak >> 20;
        assert!(peak < 170, "{peak} MiB");
    }
    cluster.restart_all();
    assert_all_events(&cluster, 3, 200).await;
    assert!(cluster.quorate(&["status"]).out.contains("history of 189 MiB from revision 1"));
    Gateway::at(cluster.endpoint(1)).ok("/kv/compaction", &json!({"revision": 201}));
    let values = cluster.data_dir(3).join("state/values");
    wait_until("free space", || std::fs::read_dir(&values).unwrap().count() < 5);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn changes_beyond_the_last_64_mib_stay_for_history_ms_and_then_go() {
    let cluster = start(1, "history_ms = 8_000\n");
    let gateway = Gateway::at(cluster.endpoint(1));
    let is_kept = |revision: u64| {
        let old = json!({"key": b64("k/a"), "revision": revision, "count_only": true});
        let (status, answer) = gateway.post("/kv/range", &old);
        assert!(status == 200 || answer.to_string().contains("compacted"), "{answer}");
        status == 200
    };
    let began = Instant::now();
    overwrite(&Grpc::at(cluster.endpoint(1)).await, 72).await;
    wait_until("end of the first revision", || {
        gateway.ok("/kv/put", &json!({"key": b64("other")}));
        !is_kept(2)
    });
    assert!(began.elapsed() > Duration::from_secs(7), "it went after {:?}", began.elapsed());
    assert!(is_kept(20), "the last 64 MiB stay whatever their age");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_watch_of_quiet_keys_resumes_after_a_restart_unless_a_client_has_compacted() {
    let mut cluster = start(1, "history_bytes = 100_000\n");
    let gateway = Gateway::at(cluster.endpoint(1));
    let node = Grpc::at(cluster.endpoint(1)).await;
    for key in ["quiet/a", "deleted/a"] {
        node.put(key, 1).await.unwrap();
    }
    gateway.ok("/kv/deleterange", &json!({"key": b64("deleted/a")}));
    overwrite(&node, 20).await;
    cluster.quorate(&["snapshot"]).success();
    cluster.restart_all();
    gateway.wait_until_healthy();
    let node = Grpc::at(cluster.endpoint(1)).await;
    // The revisions of the first events. There are none if the watch ends as compacted.
    let first_events = async |prefix: &str, start_revision| {
        let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
        let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let request = WatchRequest { create_request: Some(create), ..Default::default() };
        let mut watch = node.start(WATCH, &request);
        assert!(watch.next::<WatchResponse>().await.unwrap().created);
        node.put(&format!("{prefix}/b"), 1).await.unwrap();
        let first = watch.next::<WatchResponse>().await.unwrap();
        assert_eq!(first.events.is_empty(), first.compact_revision > 0);
        first.events.into_iter().map(|event| event.kv.unwrap().mod_revision).collect::<Vec<_>>()
    };
    // Go's client resumes at the revision of the watch's creation, here a put and a delete.
    assert_eq!(first_events("quiet", 2).await, [2]);
    assert_eq!(first_events("deleted", 4).await, [4]);
    for (prefix, start, goes_on) in
        [("quiet", 4, true), ("absent", 4, true), ("deleted", 3, false), ("k", 4, false)]
    {
        assert_eq!(!first_events(prefix, start).await.is_empty(), goes_on, "{prefix}");
    }
    gateway.ok("/kv/compaction", &json!({"revision": 5}));
    assert!(first_events("other", 4).await.is_empty());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_delete_that_is_larger_than_the_history_reaches_its_watchers_whole_and_stays() {
    let cluster = start(1, "history_bytes = 4_000_000\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    for key in 0..40 {
        node.put(&format!("k/{key}"), 1_000_000).await.unwrap();
    }
    let mut live = watch_from(&node, 0);
    assert!(live.next::<WatchResponse>().await.unwrap().created);
    let revision = heavy::delete_all(&node).await.header.unwrap().revision;
    node.put("other", 1).await.unwrap();
    let mut late = watch_from(&node, revision);
    assert!(late.next::<WatchResponse>().await.unwrap().created);
    for mut watch in [live, late] {
        let events = watch.next::<WatchResponse>().await.unwrap().events;
        let lengths = events.into_iter().map(|event| event.prev_kv.unwrap().value.len());
        assert!(lengths.eq([1_000_000; 40]));
    }
    let before = RangeRequest { revision: 2, ..all_keys() };
    assert_eq!(node.start(RANGE, &before).only::<RangeResponse>().await.unwrap().count, 1);
}
