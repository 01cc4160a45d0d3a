//! What the pool counts is near what the node allocates.

use quorate_actors::budget::{CONNECTION_BYTES, STREAM_BYTES, WATCH_BYTES};
use quorate_etcd::messages::WatchResponse;
use quorate_harness::raw::Socket;

use super::*;

/// Asserts that each of the `count` things that `make` returns takes about `counted` bytes. The heap
/// includes buffers that are never touched, so it may be a little above the resident memory.
async fn assert_cost<T>(
    cluster: &Cluster,
    counted: u64,
    count: u64,
    make: impl Future<Output = T>,
) -> T {
    let before = cluster.heap(1).live;
    let made = make.await;
    let each = cluster.heap(1).live.saturating_sub(before) as u64 / count;
    assert!((counted / 3..counted * 3 / 2).contains(&each), "{each} bytes count as {counted}");
    made
}

#[tokio::test]
async fn connections_streams_and_watches_cost_what_the_pool_counts() {
    let (cluster, node) = started(setup(4 << 10).count_heap()).await;
    let address = cluster.endpoint(1);
    node.put("a", 1).await.unwrap();
    let _streams =
        assert_cost(&cluster, STREAM_BYTES + WATCH_BYTES, 1_000, streams(&node, 1_000)).await;
    let watches = async {
        let mut call = node.open(WATCH).offering(creation("a").repeat(2_000).into());
        for _ in 0..2_000 {
            assert!(call.next::<WatchResponse>().await.unwrap().created);
        }
        call
    };
    let _watches = assert_cost(&cluster, WATCH_BYTES, 2_000, watches).await;
    let (mut connections, mut websockets) = (Vec::new(), Vec::new());
    let by_grpc = async {
        for _ in 0..100 {
            connections.push(Grpc::at(address).await);
            connections.last().unwrap().everything().await.unwrap();
        }
    };
    assert_cost(&cluster, CONNECTION_BYTES, 100, by_grpc).await;
    let native = async {
        for _ in 0..100 {
            websockets.push(Socket::in_session(address, Some(0)).await);
        }
    };
    assert_cost(&cluster, CONNECTION_BYTES, 100, native).await;
}
