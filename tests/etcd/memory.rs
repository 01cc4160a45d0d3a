//! Watches, lists and logins take little memory while they run, and free it afterwards.

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use quorate_etcd::messages::{RangeRequest, RangeResponse, SortTarget, WatchResponse};
use quorate_harness::greedy::{Tally, beset, watch_from};
use quorate_harness::raw::resident_kib;
use quorate_harness::{Cluster, Setup, heavy, wait_until};

use crate::etcd::grpc::client::{RANGE, all_keys};
use crate::etcd::users::{enable, log_in};
use crate::etcd::{Gateway, Grpc, quorate, start};

/// Like [`start`], with nodes that count their heap.
pub(super) fn start_counted(size: u64, more: &str) -> Cluster {
    let cluster = Setup::new(quorate(), size).more(more).count_heap().start();
    cluster.endpoints().iter().for_each(|address| Gateway::at(address).wait_until_healthy());
    cluster
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_thousand_watchers_that_resume_over_a_megabyte_take_under_150_mib() {
    let cluster = start_counted(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    join_all((0..1_000).map(async |key| node.put(&format!("k/{key}"), 1_000).await.unwrap())).await;
    let before = cluster.heap(1);
    let mut watches: Vec<_> = (0..1_000).map(|_| watch_from(&node, 2)).collect();
    // Read no further until every watch has begun to get events.
    for watch in &mut watches {
        assert!(watch.next::<WatchResponse>().await.unwrap().created);
        assert!(!watch.next::<WatchResponse>().await.unwrap().events.is_empty());
    }
    for watch in watches.iter_mut().step_by(50) {
        let is_last = |it: WatchResponse| {
            it.events.last().unwrap().kv.as_ref().unwrap().mod_revision == 1_001
        };
        while !is_last(watch.next().await.unwrap()) {}
    }
    cluster.assert_heap_grew_less(1, before, 150);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lists_that_nobody_reads_keep_no_old_values_in_memory() {
    let cluster = start_counted(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let mut unread = Vec::new();
    let mut before = cluster.heap(1);
    for round in 0..8 {
        for key in 0..30 {
            node.put(&format!("k/{key}"), 1_000_000 + round).await.unwrap();
        }
        // The node ends the lists of a connection that reads no long response for 30 s.
        let one_key = RangeRequest { key: "k/0".into(), ..RangeRequest::default() };
        node.start(RANGE, &one_key).only::<RangeResponse>().await.unwrap();
        let sort_target = [SortTarget::Key, SortTarget::Mod, SortTarget::Value][round % 3] as i32;
        unread.push(node.start(RANGE, &RangeRequest { sort_target, ..all_keys() }));
        unread.push(node.start(RANGE, &RangeRequest { revision: 31, ..all_keys() }));
        before = if round == 1 { cluster.heap(1) } else { before };
    }
    // The old values are 170 MiB.
    cluster.assert_heap_grew_less(1, before, 90);
    for (number, list) in unread.into_iter().enumerate() {
        let round = if number % 2 == 0 { number / 2 } else { 0 };
        let entries = list.only::<RangeResponse>().await.unwrap().kvs;
        assert!(entries.iter().map(|entry| entry.value.len()).eq([1_000_000 + round; 30]));
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unread_lists_of_many_small_keys_wait_for_memory_and_short_ones_go_on() {
    let cluster = start_counted(1, "[runtime]\nmemory_bytes = 268_435_456\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    heavy::fill(&node, 100_000, 0).await;
    let before = cluster.heap(1);
    let greedy = join_all((0..12).map(|_| Grpc::at(cluster.endpoint(1)))).await;
    let mut unread: Vec<_> = greedy.iter().map(|it| it.start(RANGE, &all_keys())).collect();
    select_all(unread.iter_mut().map(|list| &mut list.head)).await.0.unwrap();
    for _ in 0..20 {
        let page = node.unhindered().start(RANGE, &RangeRequest { limit: 500, ..all_keys() });
        assert_eq!(page.only::<RangeResponse>().await.unwrap().kvs.len(), 500);
    }
    cluster.assert_heap_grew_less(1, before, 50);
    drop(unread);
    assert_eq!(node.everything().await.unwrap().kvs.len(), 100_000);
}

/// The allocator must give freed pages back, which only resident memory shows.
#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn logins_leave_no_memory_behind() {
    let cluster = start(1, "");
    let gateway = Gateway::at(cluster.endpoint(1));
    let before = resident_kib(cluster.pid(1));
    enable(&gateway);
    (0..20).for_each(|_| drop(log_in(&gateway, "root")));
    wait_until("free memory", || resident_kib(cluster.pid(1)) < before + 15_000);
}

/// The kernel kills a node by its resident memory, which includes what the allocator keeps.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn greedy_clients_together_stay_within_256_mib_and_a_delete_makes_room() {
    let cluster = start(1, "[runtime]\nmemory_bytes = 268_435_456\n");
    let tally = Tally::default();
    while tally.refused.get() == 0 {
        beset(&cluster.endpoints(), 1_000_000, Duration::from_secs(5), &tally).await;
    }
    let node = Grpc::at(cluster.endpoint(1)).await;
    assert!(heavy::delete_all(&node).await.deleted > 100);
    node.put("again", 1).await.unwrap();
    assert!(cluster.peak_memory_mib(1) < 256, "{} MiB", cluster.peak_memory_mib(1));
}
