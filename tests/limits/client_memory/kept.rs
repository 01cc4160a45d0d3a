//! What a call keeps is charged at its decoded size, for as long as it is kept.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use prost::Message;
use quorate_etcd::messages::{
    CampaignRequest, DeleteRangeRequest, DeleteRangeResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LockRequest, LockResponse, RangeRequest, RequestOp, TxnRequest,
    TxnResponse,
};
use quorate_harness::grpc::{entry, framed};
use quorate_harness::heap::Heap;
use quorate_harness::heavy;
use quorate_harness::raw::http;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

/// Asserts that the heap has grown by little more than what the node has charged, and returns by how
/// many MiB it has grown.
#[track_caller]
fn assert_charged(cluster: &Cluster, id: u64, before: Heap, uncharged_mib: usize) -> usize {
    let after = cluster.heap(id);
    let (grown, charged) = (after.peak.saturating_sub(before.live) >> 20, after.peak_charged >> 20);
    assert!(
        grown <= charged + uncharged_mib,
        "node {id} grew by {grown} MiB, and charged {charged}"
    );
    grown
}

fn reset_heap(cluster: &Cluster, id: u64) -> Heap {
    cluster.try_heap(id, true).unwrap()
}

async fn until_streams_count(cluster: &Cluster, least: u64) {
    let has_counted = async || (bytes(&account(cluster), "streams") >= least).then_some(());
    wait_for("the charge", TIMEOUT, has_counted).await;
}

/// A put, and 63 nested transactions of 63 gets each.
fn nested_transaction() -> TxnRequest {
    let of = |success| TxnRequest { success, ..TxnRequest::default() };
    let get = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let get = RequestOp { request_range: Some(get), ..RequestOp::default() };
    let nested = RequestOp { request_txn: Some(of(vec![get; 63])), ..RequestOp::default() };
    let put = RequestOp { request_put: Some(entry("p", 1)), ..RequestOp::default() };
    of([vec![put], vec![nested; 63]].concat())
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn nested_transactions_wait_for_the_memory_of_their_decoded_steps() {
    let memory = format!("[runtime]\nmemory_bytes = {}\n", 256 * MIB);
    let cluster = Setup::new(quorate(), 3).more(&memory).count_heap().start();
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let before = [leader, follower].map(|id| (id, reset_heap(&cluster, id)));
    let request = nested_transaction();
    let json = quorate_etcd::json::encode(&request);
    let by_json = (0..8).map(|_| {
        let (address, json) = (cluster.endpoint(follower).to_owned(), json.clone());
        tokio::task::spawn_blocking(move || http(&address, "POST /v3/kv/txn", &json).unwrap().0)
    });
    let by_grpc = (0..8).map(async |_| {
        let node = Grpc::at(cluster.endpoint(follower)).await;
        let call = |_| node.start("/etcdserverpb.KV/Txn", &request).only::<TxnResponse>();
        join_all((0..3).map(call)).await
    });
    let (by_json, by_grpc) = tokio::join!(join_all(by_json), join_all(by_grpc));
    // A call by HTTP waits for only five seconds.
    assert!(by_json.into_iter().all(|status| matches!(status, Ok(200 | 429))));
    by_grpc.into_iter().flatten().for_each(|it| assert_eq!(it.unwrap().responses.len(), 64));
    for (id, before) in before {
        // Sessions keep the replies, which count as data.
        let grown = assert_charged(&cluster, id, before, 24);
        assert!(grown < 64, "node {id} grew by {grown} MiB");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn waiting_campaigns_count_with_their_values_and_leave_room_for_other_writes() {
    let (cluster, node) = started(setup(256)).await;
    heavy::grant(&node, 1).await;
    heavy::grant(&node, 2).await;
    let lock = LockRequest { name: "e".into(), lease: 1 };
    node.start("/v3lockpb.Lock/Lock", &lock).only::<LockResponse>().await.unwrap();
    let campaign = CampaignRequest { name: "e".into(), lease: 2, value: vec![7; 1 << 20].into() };
    let other = Grpc::at(cluster.endpoint(1)).await;
    let start = || node.start("/v3electionpb.Election/Campaign", &campaign);
    let _first = start();
    let has_joined = async || (other.everything().await.unwrap().count == 2).then_some(());
    wait_for("the candidate's key", TIMEOUT, has_joined).await;
    let mut waiting: FuturesUnordered<_> = (0..100).map(|_| start().status()).collect();
    let refused =
        async { while !waiting.next().await.unwrap().1.contains("runtime.memory_bytes") {} };
    tokio::time::timeout(TIMEOUT, refused).await.expect("no campaign is refused");
    until_streams_count(&cluster, 64 * MIB).await;
    other.put("new", 1_000).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unread_renewals_count_until_they_are_read() {
    let (cluster, node) = started(setup(256).count_heap()).await;
    heavy::grant(&node, 7).await;
    let renewal = framed(&LeaseKeepAliveRequest { id: 7 }.encode_to_vec());
    let renew = |node: &Grpc, count| {
        node.open("/etcdserverpb.Lease/LeaseKeepAlive").sending(renewal.repeat(count), false)
    };
    let before = reset_heap(&cluster, 1);
    let mut unread = Vec::new();
    for _ in 0..20 {
        unread.push(renew(&Grpc::deaf(cluster.endpoint(1)).await, 2_000));
        assert!(renew(&node, 1).next::<LeaseKeepAliveResponse>().await.unwrap().ttl > 0);
    }
    let requests = || bytes(&account(&cluster), "requests");
    wait_for("the charge", TIMEOUT, async || (requests() > 2 * MIB).then_some(())).await;
    // The renewals in progress have a budget of their own.
    assert_charged(&cluster, 1, before, 16);
    drop(unread);
    wait_for("free memory", TIMEOUT, async || (requests() < MIB).then_some(())).await;
}

#[tokio::test]
async fn pipelined_requests_are_charged_or_are_not_read() {
    let (cluster, _) = started(setup(256).count_heap()).await;
    let get = |path: &str, padding: usize| {
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n", "a".repeat(padding))
    };
    let mut sockets = Vec::new();
    let before = reset_heap(&cluster, 1);
    for (padding, count) in [(60_000, 20), (1, 2_000)].repeat(16) {
        // The answer to this request never ends.
        let watch = r#"{"create_request":{"key":"YQ=="}}"#;
        let head = get("/v3/watch", 60_000).replace("GET", "POST");
        let head = head.replace("X: ", &format!("Content-Length: {}\r\nX: ", watch.len()));
        let input = [head, watch.to_owned(), get("/healthz", padding).repeat(count)].concat();
        let mut socket = TcpStream::connect(cluster.endpoint(1)).await.unwrap();
        drop(
            tokio::time::timeout(Duration::from_millis(100), socket.write_all(input.as_bytes()))
                .await,
        );
        let mut status = [0; 12];
        socket.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        sockets.push(socket);
    }
    assert_charged(&cluster, 1, before, 4);
    assert!(bytes(&account(&cluster), "requests") > 32 * 60_000);
}

/// Writes this many keys of 4,000 bytes.
async fn fill_with_long_keys(node: &Grpc, count: usize) {
    let key = |number| format!("{:.<4000}", format!("k/{number}"));
    for first in (0..count).step_by(100) {
        join_all((first..first + 100).map(async |it| node.put(&key(it), 1).await.unwrap())).await;
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn backups_and_snapshots_count_with_the_deleted_keys_that_they_keep_alive() {
    let (cluster, node) = started(setup(1_024)).await;
    fill_with_long_keys(&node, 4_000).await;
    let backup = quorate_harness::memory_hogs::unread_get(cluster.endpoint(1), "", "/v1/backup");
    let backup = backup.await.unwrap();
    backup.readable().await.unwrap();
    let reader = Grpc::at(cluster.endpoint(1)).await;
    let mut snapshot = reader.start("/etcdserverpb.Maintenance/Snapshot", &());
    snapshot.message().await.unwrap();
    assert!(bytes(&account(&cluster), "streams") < MIB);
    let all = DeleteRangeRequest { key: "k/".into(), range_end: Bytes::from("k0"), prev_kv: false };
    node.start("/etcdserverpb.KV/DeleteRange", &all).only::<DeleteRangeResponse>().await.unwrap();
    until_streams_count(&cluster, 2 * 4_000 * 4_000).await;
    drop((backup, snapshot));
    let is_free = async || (bytes(&account(&cluster), "streams") == 0).then_some(());
    wait_for("free memory", TIMEOUT, is_free).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn slow_readers_are_closed_for_a_list_that_waits_for_their_room() {
    let (cluster, node) = started(setup(256)).await;
    heavy::fill(&node, 40_000, 0).await;
    // Each reader would take over two minutes, and about seven fill the room.
    let mut readers = tokio::task::JoinSet::new();
    while !cluster.quorate(&["events"]).success().contains("too slowly") {
        assert!(readers.len() < 30, "the room is never full");
        let slow = Grpc::at(cluster.endpoint(1)).await;
        let mut call = slow.start(RANGE, &all_keys());
        let head = tokio::time::timeout(TIMEOUT, &mut call.head).await.expect("the list starves");
        let mut body = head.unwrap().into_body();
        readers.spawn(async move {
            let _open = (slow, call);
            while let Some(Ok(data)) = body.data().await {
                drop(body.flow_control().release_capacity(data.len()));
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        });
    }
}
