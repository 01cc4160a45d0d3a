//! The limits on calls, and on the memory of requests and responses.

use std::time::Duration;

use prost::Message;
use quorate_etcd::messages::RangeRequest;
use tokio::time::timeout;

use super::client::{Grpc, PUT, RANGE, all_keys, code, entry, framed, until};
use crate::etcd::memory::start_counted;
use crate::etcd::start;

const LITTLE_MEMORY: &str = "[limits]\narriving_bytes = 8_388_608\n";
const SMALL_NODE: &str = "[runtime]\nmemory_bytes = 268_435_456\n";

#[tokio::test]
async fn a_stream_over_the_limit_is_refused_and_a_canceled_one_makes_room() {
    let cluster = start(1, "[limits]\nwatches = 2\nwatches_per_session = 2\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let watches = [node.watch("a").await.unwrap(), node.watch("b").await.unwrap()];
    assert_eq!(code(node.watch("c").await), 8);
    node.put("d", 1).await.unwrap();
    drop(watches);
    until("room", async || node.watch("c").await.is_ok()).await;
}

#[tokio::test]
async fn a_write_keeps_its_slot_after_its_client_gives_up() {
    let mut cluster = start(2, "[limits]\nhttp_requests = 1\n");
    cluster.kill(2);
    let node = Grpc::at(cluster.endpoint(1)).await.with("grpc-timeout", "200m");
    let other = Grpc::at(cluster.endpoint(1)).await;
    let get = RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    assert_eq!(code(node.put("a", 1).await), 4);
    assert_eq!(other.with("grpc-timeout", "500m").start(RANGE, &get).status().await.0, 4);
    other.start(RANGE, &get).only::<()>().await.unwrap();
}

#[tokio::test]
async fn sixteen_calls_may_wait_for_each_slot() {
    let cluster = start(1, "[limits]\nhttp_requests = 2\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let unfinished: Vec<_> = (0..33).map(|_| node.open(PUT)).collect();
    assert_eq!(code(node.put("a", 1).await), 8);
    Grpc::at(cluster.endpoint(1)).await.put("a", 1).await.unwrap();
    // Together these exceed the connection's window.
    let request = framed(&entry("a", 300_000).encode_to_vec());
    let calls: Vec<_> =
        unfinished.into_iter().map(|call| call.sending(request.clone(), true)).collect();
    for call in calls {
        call.only::<()>().await.unwrap();
    }
}

#[tokio::test]
async fn a_connection_over_the_limit_gets_the_reason() {
    let cluster = start(1, "[limits]\nconnections = 4\nconnections_per_address = 4\n");
    let mut open = Vec::new();
    for _ in 0..6 {
        open.push(Grpc::at(cluster.endpoint(1)).await);
    }
    let (code, text) = open[5].put("a", 1).await.unwrap_err();
    assert!(code == 14 && text.contains("limits.connections"), "{text}");
}

#[tokio::test]
async fn unfinished_requests_hold_back_their_connections_large_requests_only() {
    let cluster = start(1, LITTLE_MEMORY);
    let node = Grpc::at(cluster.endpoint(1)).await;
    let request = framed(&entry("a", 1_000_000).encode_to_vec());
    let begin = |_| node.open(PUT).sending(request[..999_000].to_vec(), false);
    let unfinished: Vec<_> = (0..20).map(begin).collect();
    until("a wait", async || code(node.with("grpc-timeout", "1S").put("a", 1_400_000).await) == 4)
        .await;
    node.put("a", 1).await.unwrap();
    Grpc::at(cluster.endpoint(1)).await.put("a", 1_400_000).await.unwrap();
    drop(unfinished);
    node.put("a", 1_400_000).await.unwrap();
}

#[tokio::test]
async fn calls_that_wait_for_a_turn_hold_up_no_other_connection() {
    let cluster = start(1, &format!("{LITTLE_MEMORY}http_requests = 8\n"));
    let modest = Grpc::at(cluster.endpoint(1)).await;
    modest.put("b", 1).await.unwrap();
    let request = framed(&entry("a", 1_400_000).encode_to_vec());
    // Four of these requests fit. The others get all remaining slots, and wait for those four.
    let mut unfinished = Vec::new();
    for _ in 0..12 {
        let greedy = Grpc::at(cluster.endpoint(1)).await;
        let call = greedy.open(PUT).sending(request[..100].to_vec(), false);
        unfinished.push((greedy, call));
        // An unfinished request is given up only after 10 s.
        modest.with("grpc-timeout", "8S").put("b", 1).await.unwrap();
    }
}

#[tokio::test]
async fn unread_responses_hold_back_their_own_connection_only() {
    let cluster = start(1, SMALL_NODE);
    let other = Grpc::at(cluster.endpoint(1)).await;
    let node = Grpc::at(cluster.endpoint(1)).await;
    let mut unread = Vec::new();
    for key in (0..24).map(|key| key.to_string()) {
        other.put(&key, 1 << 20).await.unwrap();
        unread
            .push(node.start(RANGE, &RangeRequest { key: key.into(), ..RangeRequest::default() }));
    }
    until("a wait", async || code(node.with("grpc-timeout", "1S").put("b", 1).await) == 4).await;
    other.unhindered().everything().await.unwrap();
    drop(unread);
    node.put("b", 1).await.unwrap();
}

#[tokio::test]
async fn unread_ranges_of_long_values_hold_back_no_other_range() {
    let cluster = start(1, SMALL_NODE);
    let node = Grpc::at(cluster.endpoint(1)).await;
    for key in 0..10 {
        node.put(&key.to_string(), 1 << 20).await.unwrap();
    }
    let mut unread = Vec::new();
    for _ in 0..30 {
        let mut range = Grpc::at(cluster.endpoint(1)).await.start(RANGE, &all_keys());
        // The node ends unread ranges after 30 s, which would let any range begin.
        timeout(Duration::from_secs(20), &mut range.head).await.unwrap().unwrap();
        unread.push(range);
    }
    assert_eq!(node.unhindered().everything().await.unwrap().kvs.len(), 10);
}

#[tokio::test]
async fn a_long_header_list_is_refused() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let padded = |bytes| node.with("padding", &"a".repeat(bytes)).start(PUT, &entry("a", 1));
    assert_eq!(padded(20_000).head.await.unwrap().status(), 431);
    padded(8_000).only::<()>().await.unwrap();
}

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![(number << 3) | 2];
    prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
    [&bytes, content].concat()
}

#[tokio::test]
async fn a_request_cannot_grow_to_hundreds_of_megabytes_when_it_is_decoded() {
    let cluster = start_counted(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let txn = |bytes: &[u8]| node.open("/etcdserverpb.KV/Txn").sending(framed(bytes), true);
    let nested = |txn: &[u8]| field(3, &field(4, txn));
    let empty = |number, count| field(number, &[]).repeat(count);
    let before = cluster.heap(1);
    for request in [
        empty(1, 1_000_000),
        empty(2, 1_000_000),
        nested(&nested(&empty(3, 100)).repeat(100)).repeat(100),
        (0..5_000).fold(Vec::new(), |inner, _| nested(&inner)),
    ] {
        assert_eq!(txn(&request).status().await.0, 3);
    }
    cluster.assert_heap_grew_less(1, before, 48);
    // The bytes of a value do not count as operations, even if they look like operations.
    let put = [field(1, b"a"), field(2, &empty(2, 500_000))].concat();
    txn(&field(2, &field(2, &put))).only::<()>().await.unwrap();
}
