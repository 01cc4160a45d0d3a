//! `RangeStream`, whose messages together are the response of `Range`.

use prost::Message;
use quorate_etcd::messages::{RangeRequest, RangeResponse, RangeStreamResponse};

use super::client::{Call, Grpc, RANGE, all_keys};
use crate::etcd::degraded_nodes::{faulty_cluster, follower_and_others, wait_for_refusal};
use crate::etcd::start;

const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";

/// Adds the rest of a stream to `whole`, and returns the number of messages added.
async fn merge(call: &mut Call, whole: &mut RangeResponse) -> usize {
    let mut count = 0;
    loop {
        match call.next::<RangeStreamResponse>().await {
            Ok(message) => {
                assert!(whole.header.is_none(), "only the last message has a header");
                assert!(message.encoded_len() < 2 << 20);
                whole.merge(&message.range_response.unwrap().encode_to_vec()[..]).unwrap();
                count += 1;
            }
            Err(status) => {
                assert_eq!(status.0, 0, "{status:?}");
                return count;
            }
        }
    }
}

async fn fill(node: &Grpc) {
    for number in 0..300 {
        let bytes = if number % 50 == 7 { 1_200_000 } else { 10 };
        node.put(&format!("k/{number:03}"), bytes).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_messages_add_up_to_the_range() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    fill(&node).await;
    for (request, least_messages) in [
        (all_keys(), 6),
        (RangeRequest { limit: 130, ..all_keys() }, 3),
        (RangeRequest { limit: 300, revision: 200, keys_only: true, ..all_keys() }, 2),
        (RangeRequest { sort_target: 4, limit: 3, ..all_keys() }, 1),
        (RangeRequest { count_only: true, ..all_keys() }, 1),
        (RangeRequest { key: "k/007".into(), ..RangeRequest::default() }, 1),
        (RangeRequest { key: "none".into(), ..RangeRequest::default() }, 1),
    ] {
        let mut streamed = RangeResponse::default();
        let count = merge(&mut node.start(RANGE_STREAM, &request), &mut streamed).await;
        assert!(streamed == node.start(RANGE, &request).only().await.unwrap(), "{request:?}");
        assert!(count >= least_messages, "{count} for {request:?}");
    }
    for (request, code) in [
        (RangeRequest { sort_order: 2, ..all_keys() }, 12),
        (RangeRequest { sort_order: 1, sort_target: 4, ..all_keys() }, 12),
        (RangeRequest { min_mod_revision: 2, ..all_keys() }, 12),
        (RangeRequest { revision: 9_999, ..all_keys() }, 11),
        (RangeRequest::default(), 3),
    ] {
        assert_eq!(node.start(RANGE_STREAM, &request).status().await.0, code, "{request:?}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_write_during_the_stream_is_not_in_it() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    fill(&node).await;
    let before = node.everything().await.unwrap();
    let mut call = node.start(RANGE_STREAM, &all_keys());
    let mut streamed = call.next::<RangeStreamResponse>().await.unwrap().range_response.unwrap();
    for key in ["k/299", "k/new"] {
        node.put(key, 1).await.unwrap();
    }
    merge(&mut call, &mut streamed).await;
    assert!(streamed == before);
}

#[tokio::test]
async fn streams_without_a_request_hold_no_slot() {
    let cluster = start(1, "[limits]\nhttp_requests = 2\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    for mut silent in [(); 4].map(|()| node.open(RANGE_STREAM)) {
        tokio::time::timeout(super::client::TIMEOUT, &mut silent.head).await.unwrap().unwrap();
        std::mem::forget(silent);
    }
    node.put("key", 1).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_is_cut_off_refuses_the_stream_so_that_go_repeats_it_elsewhere() {
    let cluster = faulty_cluster();
    let (cut_off, others) = follower_and_others(&cluster).await;
    cluster.net().split(&[cut_off], &others);
    wait_for_refusal(&cluster, cut_off);
    let node = Grpc::at(&cluster.addresses_of(cut_off).1).await.with("user-agent", "grpc-go/1");
    let (_, error) = node.start(RANGE_STREAM, &all_keys()).try_next::<()>().await.unwrap_err();
    assert!(error.contains("refused stream"), "{error}");
    let stale = RangeRequest { serializable: true, ..all_keys() };
    assert_eq!(
        merge(&mut node.start(RANGE_STREAM, &stale), &mut RangeResponse::default()).await,
        1
    );
}
