//! Long work deposes no leader and holds up no local read.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_etcd::messages::{
    Compare, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, TxnResponse,
};
use quorate_harness::grpc::{RANGE, all_keys, entry};
use quorate_harness::heavy::{self, Reader};
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{KeyRange, Op, Put, Range, Transaction};

use crate::etcd::{Grpc, start};

const COSTLY_CALLS: i64 = 200;

/// The term and the address of the leader.
async fn leader(cluster: &Cluster) -> (u64, String) {
    let leader = cluster.leader().await;
    let status = wait_for("a status", TIMEOUT, async || cluster.status(leader).await).await;
    (status.term, cluster.endpoint(leader).to_owned())
}

async fn count(node: &Grpc) -> (i64, i64) {
    let request = RangeRequest { count_only: true, serializable: true, ..all_keys() };
    let response: RangeResponse = node.start(RANGE, &request).only().await.unwrap();
    (response.count, response.header.unwrap().revision)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_large_delete_is_atomic_deposes_no_leader_and_holds_up_no_local_read() {
    const KEYS: i64 = 300_000;
    let mut cluster = start(3, "");
    let node = Grpc::at(&leader(&cluster).await.1).await;
    heavy::fill(&node, KEYS.cast_unsigned(), 0).await;
    let before = leader(&cluster).await;
    let (_, revision) = count(&Grpc::at(&before.1).await).await;
    let reader = Reader::start(&before.1);
    let counter = Grpc::at(&before.1).await;
    let first_change = wait_for("the delete", Duration::from_secs(120), async || {
        Some(count(&counter).await).filter(|counted| *counted != (KEYS, revision))
    });
    let started = Instant::now();
    let (answer, first_change) = tokio::join!(heavy::try_delete_all(&node), first_change);
    let took = started.elapsed();
    let waits = reader.stop();
    assert_eq!(first_change, (0, revision + 1));
    match answer {
        Ok(answer) => assert_eq!(answer.deleted, KEYS),
        Err(status) => assert!(heavy::has_timed_out(&status), "{status:?}"),
    }
    assert!(waits.local < took / 3, "{waits:?} beside a delete of {took:?}");
    assert_eq!(leader(&cluster).await, before);
    cluster.restart_all();
    cluster.settled().await;
    assert_eq!(count(&Grpc::at(cluster.endpoint(1)).await).await, (0, revision + 1));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_lease_takes_any_number_of_keys_and_they_end_at_one_revision() {
    let cluster = start(3, "");
    let node = Grpc::at(cluster.endpoint(2)).await;
    heavy::grant(&node, 7).await;
    heavy::fill(&node, 12_000, 7).await;
    let (keys, revision) = count(&node).await;
    let ask = LeaseTimeToLiveRequest { id: 7, keys: true };
    let listed = node.start("/etcdserverpb.Lease/LeaseTimeToLive", &ask);
    assert_eq!(listed.only::<LeaseTimeToLiveResponse>().await.unwrap().keys.len(), 12_000);
    heavy::revoke(&node, 7).await;
    assert_eq!((keys, count(&node).await), (12_000, (0, revision + 1)));
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn thousands_of_watchers_get_all_events_in_order_and_depose_no_leader() {
    for threads in [1, 4] {
        let cluster = start(3, &format!("[runtime]\nthreads = {threads}\n"));
        let before = leader(&cluster).await;
        let node = Grpc::at(&before.1).await;
        for (streams, each) in [(2_000, 1), (2, 1_500)] {
            let mut watches = heavy::watch_prefix(&before.1, streams, each).await;
            heavy::fan_out(&node, &mut watches, each, 48).await;
        }
        assert_eq!(leader(&cluster).await, before);
    }
}

/// Starts many calls that each write once, and counts those that a later put has to wait for.
async fn ahead_of_a_put(other: &Grpc, call: impl AsyncFn()) -> i64 {
    let (_, before) = count(other).await;
    let mut calls: FuturesUnordered<_> = (0..COSTLY_CALLS).map(|_| call()).collect();
    calls.next().await;
    let (put, _) = tokio::join!(other.put("modest", 1), calls.count());
    put.unwrap().header.unwrap().revision - before - 1
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_put_does_not_wait_for_all_costly_transactions_of_another_connection() {
    let cluster = start(1, "");
    let [greedy, other] =
        [Grpc::at(cluster.endpoint(1)).await, Grpc::at(cluster.endpoint(1)).await];
    let native = cluster.client().await;
    heavy::fill(&greedy, 8_000, 0).await;

    let all = Compare { key: "k/".into(), range_end: "k0".into(), result: 1, ..Compare::default() };
    let put = RequestOp { request_put: Some(entry("greedy", 1)), ..RequestOp::default() };
    let txn = TxnRequest { compare: vec![all; 9], success: vec![put.clone()], failure: vec![put] };
    let by_grpc = async || {
        greedy.start("/etcdserverpb.KV/Txn", &txn).only::<TxnResponse>().await.unwrap();
    };
    let mut success =
        vec![Op::Range(Range { count_only: true, ..Range::of(KeyRange::prefix("k/")) }); 40];
    success.push(Op::Put(Put { key: "greedy".into(), ..Put::default() }));
    let txn = Op::Transaction(Transaction { compare: vec![], success, failure: vec![] });
    let natively =
        async || drop(native.call(txn.clone(), Some(Duration::from_secs(120))).await.unwrap());

    let ahead = [ahead_of_a_put(&other, by_grpc).await, ahead_of_a_put(&other, natively).await];
    assert!(ahead.iter().all(|ahead| *ahead < COSTLY_CALLS * 3 / 4), "{ahead:?}");
}
