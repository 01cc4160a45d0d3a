//! If an old value is damaged, a node loses the history before that value, and nothing else.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use quorate_etcd::messages::{RangeRequest, RangeResponse, RequestOp, TxnRequest, WatchResponse};
use quorate_harness::greedy::watch_from;
use quorate_harness::{Cluster, TIMEOUT, split, wait_until};
use serde_json::{Value, json};

use crate::etcd::grpc::client::{RANGE, all_keys};
use crate::etcd::{Gateway, Grpc, b64, start};

/// Values go to files once the history reaches a quarter of `history_bytes`.
const SHORT_LOG: &str = "history_bytes = 12_000_000\nsegment_bytes = 1_048_576\n\
                         [raft]\ntrailing_entries = 0\ncatch_up_bytes = 0\n";
/// Enough puts that the replaced values do not all stay in memory.
const PUTS: u64 = 16;
const VALUE_BYTES: usize = 500_000;

fn value(revision: u64) -> Vec<u8> {
    let mut value = format!("value of {revision}.").into_bytes();
    value.resize(VALUE_BYTES, b'x');
    value
}

fn put(node: &Gateway, revision: u64) {
    node.ok("/kv/put", &json!({"key": b64("k/a"), "value": b64(value(revision))}));
}

/// Writes `k/a` from revision 2 on, and waits until a checkpoint has put the values in files.
fn fill(cluster: &Cluster, id: u64) {
    let node = Gateway::at(cluster.endpoint(id));
    (2..2 + PUTS).for_each(|revision| put(&node, revision));
    wait_until("values in files", || {
        node.ok("/lease/grant", &json!({"TTL": 600}));
        cluster.quorate(&["snapshot"]);
        let files = fs::read_dir(cluster.data_dir(id).join("state/values")).into_iter().flatten();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        bytes >= PUTS * VALUE_BYTES as u64
    });
}

/// The file that has the value of a revision, and its offset there.
fn place(cluster: &Cluster, id: u64, revision: u64) -> (PathBuf, usize) {
    let start = &value(revision)[..16];
    let files = fs::read_dir(cluster.data_dir(id).join("state/values")).unwrap();
    let find = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        let stride = VALUE_BYTES + quorate_core::locator::BYTES;
        let number = bytes.chunks(stride).position(|value| value.starts_with(start))?;
        Some((path, number * stride))
    };
    files.map(|entry| entry.unwrap().path()).find_map(find).unwrap()
}

fn flip(file: &Path, offset: usize) {
    quorate_harness::cluster::flip(file, offset + 100);
}

fn read_at(revision: u64) -> Value {
    json!({"key": b64("k/a"), "revision": revision})
}

fn assert_compacted(node: &Gateway, revision: u64) {
    let (status, answer) = node.post("/kv/range", &read_at(revision));
    assert!(status == 400 && answer.to_string().contains("compacted"), "{status}");
}

fn assert_has(node: &Gateway, revision: u64) {
    assert!(node.ok("/kv/range", &read_at(revision))["kvs"][0]["value"] == b64(value(revision)));
}

fn await_alarm(cluster: &Cluster, id: u64) {
    let text = format!("n{id} has damaged old values");
    wait_until(&text, || cluster.quorate(&["doctor"]).text().contains(&text));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn whatever_meets_a_damaged_old_value_ends_no_node() {
    for reader in ["range", "grpc", "watch", "get", "history", "backup"] {
        let mut cluster = start(1, SHORT_LOG);
        fill(&cluster, 1);
        let (file, offset) = place(&cluster, 1, 3);
        flip(&file, offset);
        let node = Gateway::at(cluster.endpoint(1));
        let grpc = Grpc::at(cluster.endpoint(1)).await;
        match reader {
            "range" => assert_compacted(&node, 3),
            "grpc" => {
                let old = RangeRequest { revision: 3, ..all_keys() };
                let refused = grpc.start(RANGE, &old).only::<RangeResponse>().await.unwrap_err();
                assert!(format!("{refused:?}").contains("compacted"), "{refused:?}");
            }
            "watch" => {
                let mut watch = watch_from(&grpc, 2);
                let mut response = WatchResponse::default();
                while !response.canceled {
                    response = watch.next().await.unwrap();
                }
                assert_eq!(response.compact_revision, 5);
            }
            "get" => {
                let refused = cluster.quorate(&split("get k/a --revision 3"));
                assert!(refused.err.contains("the oldest one here is 4"), "{}", refused.err);
            }
            "history" => {
                let changes = cluster.quorate(&split("history k/a")).success();
                assert!(changes.contains("value of 4.") && !changes.contains("value of 2."));
            }
            _ => {
                let saved = cluster.dir.path().join("saved.db");
                let saved = saved.to_str().unwrap();
                cluster.quorate(&["backup", "save", "--format=etcd", saved]).success();
                cluster.quorate(&["backup", "verify", saved]).success();
            }
        }
        await_alarm(&cluster, 1);
        assert_has(&node, 4);
        cluster.restart_all();
        node.wait_until_healthy();
        assert_has(&node, 1 + PUTS);
        assert_compacted(&node, 3);
        cluster.quorate(&["compact", "4"]).success();
        wait_until("no alarm", || !cluster.quorate(&["status"]).text().contains("old values"));
    }
}

/// The revisions that one answer reads, in its order. No socket holds all that precedes the last.
const READ: [u64; 8] = [10, 9, 8, 7, 6, 5, 4, 3];

/// Calls `harm` once the answer has begun. Returns how many bytes arrive before the stream is reset.
async fn bytes_by_grpc(address: &str, harm: impl FnOnce()) -> usize {
    let read = |revision: u64| RequestOp {
        request_range: Some(RangeRequest { revision: revision.cast_signed(), ..all_keys() }),
        ..Default::default()
    };
    let reads = TxnRequest { success: READ.map(read).into(), ..Default::default() };
    let grpc = Grpc::at(address).await;
    let mut call = grpc.start("/etcdserverpb.KV/Txn", &reads);
    let mut body = (&mut call.head).await.unwrap().into_body();
    let mut harm = Some(harm);
    let mut bytes = 0;
    while let Ok(data) = body.data().await.expect("a reset, not an end") {
        harm.take().into_iter().for_each(|harm| harm());
        body.flow_control().release_capacity(data.len()).unwrap();
        bytes += data.len();
    }
    assert!(harm.is_none(), "the answer has not begun");
    bytes
}

/// The same in JSON, until the connection closes. Base64 counts as the bytes that it stands for.
fn bytes_by_json(address: &str, harm: impl FnOnce()) -> usize {
    let reads = json!({"success": READ.map(|it| json!({"request_range": read_at(it)}))});
    let reads = reads.to_string();
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = format!("Host: {address}\r\nContent-Length: {}", reads.len());
    write!(socket, "POST /v3/kv/txn HTTP/1.1\r\n{head}\r\n\r\n{reads}").unwrap();
    let mut answer = vec![0; 1_000];
    socket.read_exact(&mut answer).unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 200"));
    harm();
    if let Err(error) = socket.read_to_end(&mut answer) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
    assert!(!answer.ends_with(b"\r\n0\r\n\r\n"), "the answer looks complete");
    answer.len() / 4 * 3
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_answer_breaks_off_before_a_value_that_is_damaged_or_lost_while_it_is_sent() {
    for (is_grpc, is_lost) in [(true, false), (true, true), (false, false), (false, true)] {
        let cluster = start(1, SHORT_LOG);
        fill(&cluster, 1);
        let (file, offset) = place(&cluster, 1, 3);
        let harm = || if is_lost { fs::write(&file, "").unwrap() } else { flip(&file, offset) };
        let address = cluster.endpoint(1);
        let bytes = if is_grpc {
            tokio::time::timeout(TIMEOUT, bytes_by_grpc(address, harm)).await.unwrap()
        } else {
            bytes_by_json(address, harm)
        };
        let before_the_last = (READ.len() - 1) * VALUE_BYTES + 4_000;
        assert!(bytes < before_the_last, "{bytes} bytes; gRPC: {is_grpc}, lost: {is_lost}");
        assert_has(&Gateway::at(address), 1 + PUTS);
    }
}

#[test]
fn a_node_goes_on_after_all_its_files_of_values_were_removed() {
    let mut cluster = start(1, SHORT_LOG);
    fill(&cluster, 1);
    fs::remove_dir_all(cluster.data_dir(1).join("state/values")).unwrap();
    await_alarm(&cluster, 1);
    let node = Gateway::at(cluster.endpoint(1));
    assert_has(&node, 1 + PUTS);
    // Force another checkpoint. It begins only once the checkpoint that found the loss is durable.
    node.ok("/lease/grant", &json!({"TTL": 600}));
    cluster.quorate(&["snapshot"]).success();
    cluster.restart_all();
    node.wait_until_healthy();
    assert_has(&node, 1 + PUTS);
}

#[test]
fn a_value_that_only_the_log_has_replaced_stops_neither_recover_nor_a_start() {
    let mut cluster = start(1, SHORT_LOG);
    fill(&cluster, 1);
    let node = Gateway::at(cluster.endpoint(1));
    put(&node, 2 + PUTS);
    cluster.kill(1);
    let (file, offset) = place(&cluster, 1, 1 + PUTS);
    // A start would correct one bit.
    (offset..offset + 2).for_each(|offset| flip(&file, offset));
    let dir = cluster.dir.path().display();
    cluster.quorate(&split(&format!("recover --from {dir}/n1 --out {dir}/saved"))).success();
    cluster.start_node(1);
    node.wait_until_healthy();
    assert_has(&node, 2 + PUTS);
    await_alarm(&cluster, 1);
}

/// The leader needs this follower for a quorum, so nothing can be committed before the follower has
/// its snapshot.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_snapshot_with_a_lost_value_arrives_and_the_replicas_stay_equal() {
    let mut cluster = start(3, SHORT_LOG);
    cluster.kill(3);
    cluster.leader_of(&[1, 2]).await;
    fill(&cluster, 1);
    cluster.kill(2);
    let (file, offset) = place(&cluster, 1, 3);
    flip(&file, offset);
    cluster.lose_checkpoint(3);
    cluster.start_node(3);
    let nodes = [1, 2, 3].map(|id| Gateway::at(cluster.endpoint(id)));
    await_alarm(&cluster, 3);
    assert_has(&nodes[2], 4);
    cluster.start_node(2);
    nodes[1].wait_until_healthy();
    for (node, revision, status) in [(&nodes[0], 3, 400), (&nodes[2], 4, 200)] {
        let key = &format!("after reading {revision}");
        let steps =
            json!([{"request_range": read_at(revision)}, {"request_put": {"key": b64(key)}}]);
        assert_eq!(node.post("/kv/txn", &json!({"success": steps})).0, status);
        for node in &nodes {
            let found = node.ok("/kv/range", &json!({"key": b64(key)}));
            assert_eq!(found["kvs"].is_array(), status == 200);
        }
    }
    cluster.settled().await;
}
