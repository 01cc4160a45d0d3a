//! A slow read of an old value delays no other client: shared threads never read the value's file.

#![cfg(target_os = "linux")]

use std::fs;

use quorate_etcd::messages::{
    RangeRequest, RangeResponse, RangeStreamResponse, SortOrder, SortTarget, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use quorate_harness::{Cluster, wait_until};
use quorate_protocol::wire::client::{Get, KeyRange, Op, Range, Success, Watch, Watched};
use serde_json::json;

use crate::etcd::grpc::client::{RANGE, WATCH, all_keys};
use crate::etcd::{Gateway, Grpc, b64, start};

const KEYS: usize = 8;
/// The revision at which each key has its first value.
const OLD: u64 = 1 + KEYS as u64;

/// The size of a key's values. The small ones are sent whole, and the large ones in pieces.
fn size(key: usize) -> usize {
    if key.is_multiple_of(2) { 5_000 } else { 400_000 }
}

/// Overwrites keys, writes a checkpoint and restarts the node, so that the old values are only in
/// files.
async fn with_old_values() -> Cluster {
    let mut cluster = start(1, "history_bytes = 12_000_000\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    for key in (0..KEYS).cycle().take(4 * KEYS) {
        node.put(&format!("k/{key}"), size(key)).await.unwrap();
    }
    wait_until("values in files", || {
        Gateway::at(cluster.endpoint(1)).ok("/lease/grant", &json!({"TTL": 600}));
        cluster.quorate(&["snapshot"]);
        let files = fs::read_dir(cluster.data_dir(1).join("state/values")).into_iter().flatten();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        bytes >= 4 * (0..KEYS).map(size).sum::<usize>() as u64
    });
    cluster.restart_all();
    Gateway::at(cluster.endpoint(1)).wait_until_healthy();
    cluster
}

/// The bytes read from files by the client threads and the state machine, and the bytes read by the
/// whole node. Sockets do not count, because they are read by `recv`; see proc_pid_io(5).
fn bytes_read(cluster: &Cluster) -> (u64, u64) {
    let process = format!("/proc/{}", cluster.pid(1).as_raw_nonzero());
    let count = |io: String| io.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap();
    let shared = fs::read_dir(format!("{process}/task")).unwrap().filter_map(|task| {
        let task = task.ok()?.path();
        let name = fs::read_to_string(task.join("comm")).ok()?;
        let is_shared = name.starts_with("clients") || name.starts_with("state");
        fs::read_to_string(task.join("io")).ok().filter(|_| is_shared).map(count)
    });
    let shared: Vec<u64> = shared.collect();
    assert!(shared.len() >= 2, "the threads have other names");
    (shared.iter().sum(), count(fs::read_to_string(format!("{process}/io")).unwrap()))
}

/// Runs a reader that returns the lengths of the old values of all keys.
async fn check(cluster: &Cluster, name: &str, reader: impl Future<Output = Vec<usize>>) {
    let before = bytes_read(cluster);
    let mut lengths = reader.await;
    let after = bytes_read(cluster);
    let mut expected: Vec<usize> = (0..KEYS).map(size).collect();
    lengths.sort_unstable();
    expected.sort_unstable();
    assert_eq!(lengths, expected, "{name}");
    assert!(after.1 - before.1 >= expected.iter().sum::<usize>() as u64, "{name} needed no file");
    // The count is not zero, because a thread reads 8 bytes each time it is woken.
    assert!(after.0 - before.0 < size(0) as u64, "{name}: {} bytes", after.0 - before.0);
}

fn lengths(range: RangeResponse) -> Vec<usize> {
    range.kvs.into_iter().map(|entry| entry.value.len()).collect()
}

fn decoded_length(value: &serde_json::Value) -> usize {
    value.as_str().unwrap().trim_end_matches('=').len() * 3 / 4
}

#[tokio::test]
async fn no_shared_thread_reads_a_file_for_a_native_read_or_watch() {
    let cluster = with_old_values().await;
    let client = cluster.client().await;
    check(&cluster, "get", async {
        let mut lengths = Vec::new();
        for key in 0..KEYS {
            let get = Get { key: format!("k/{key}").into(), revision: OLD, ..Get::default() };
            let found = client.call(Op::Get(get), None).await.unwrap();
            let Success::Get { entry: Some(entry), .. } = found else { panic!("{found:?}") };
            lengths.push(entry.value.len());
        }
        lengths
    })
    .await;
    check(&cluster, "range", async {
        let mut lengths = Vec::new();
        for first in (0..KEYS).step_by(2) {
            let keys = KeyRange::between(format!("k/{first}"), format!("k/{}", first + 2));
            let range = Range { revision: OLD, ..Range::of(keys) };
            let found = client.call(Op::Range(range), None).await.unwrap();
            let Success::Range { entries, .. } = found else { panic!("{found:?}") };
            lengths.extend(entries.iter().map(|entry| entry.value.len()));
        }
        lengths
    })
    .await;
    check(&cluster, "watch", async {
        let keys = Watch::of(Watched::Range { start: "k/".into(), end: "k0".into() });
        let mut watch = client.watch(Watch { from_revision: 2, ..keys }).await.unwrap();
        let mut lengths = Vec::new();
        while lengths.len() < KEYS {
            let events = watch.next().await.unwrap().events;
            lengths.extend(events.iter().map(|event| event.entry.value.len()));
        }
        lengths
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn no_shared_thread_reads_a_file_for_a_range_of_etcds_api() {
    let cluster = with_old_values().await;
    let node = Grpc::at(cluster.endpoint(1)).await;
    let old = RangeRequest { revision: OLD.cast_signed(), ..all_keys() };
    let range = async |request| lengths(node.start(RANGE, &request).only().await.unwrap());
    check(&cluster, "range", range(old.clone())).await;
    let sort_target = SortTarget::Value as i32;
    let sorted = RangeRequest { sort_target, sort_order: SortOrder::Ascend as i32, ..old.clone() };
    check(&cluster, "sorted", range(sorted)).await;
    check(&cluster, "stream", async {
        let mut stream = node.start("/etcdserverpb.KV/RangeStream", &old);
        let mut all = Vec::new();
        while let Ok(message) = stream.next::<RangeStreamResponse>().await {
            all.extend(lengths(message.range_response.unwrap()));
        }
        all
    })
    .await;
    check(&cluster, "json", async {
        let gateway = Gateway::at(cluster.endpoint(1));
        let get = |key| json!({"key": b64(format!("k/{key}")), "revision": OLD});
        let found = (0..KEYS).map(|key| gateway.ok("/kv/range", &get(key)));
        found.map(|found| decoded_length(&found["kvs"][0]["value"])).collect()
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn no_shared_thread_reads_a_file_for_a_watch_of_etcds_api() {
    let cluster = with_old_values().await;
    let node = Grpc::at(cluster.endpoint(1)).await;
    for (prev_kv, fragment) in [(false, false), (true, false), (true, true)] {
        let create = WatchCreateRequest {
            key: "k/".into(),
            range_end: "k0".into(),
            start_revision: 2,
            prev_kv,
            fragment,
            ..Default::default()
        };
        let request = WatchRequest { create_request: Some(create), ..Default::default() };
        check(&cluster, "grpc", async {
            let mut watch = node.start(WATCH, &request);
            let mut all = Vec::new();
            while all.len() < 4 * KEYS {
                let events = watch.next::<WatchResponse>().await.unwrap().events;
                all.extend(events.into_iter().map(|event| event.kv.unwrap().value.len()));
            }
            all[..KEYS].to_vec()
        })
        .await;
    }
    check(&cluster, "json", async {
        let create = json!({"key": b64("k/"), "range_end": b64("k0"), "start_revision": 2});
        let lines =
            Gateway::at(cluster.endpoint(1)).stream("/watch", &json!({"create_request": create}));
        let events = lines.filter_map(|it| it["result"]["events"].as_array().cloned()).flatten();
        events.take(KEYS).map(|event| decoded_length(&event["kv"]["value"])).collect()
    })
    .await;
}
