//! The client's `Store` API: borrowed keys, complete scans, and a local copy that stays up to date.

use std::assert_matches;
use std::time::Duration;

use quorate_client::{Client, Error, EventKind, Expect, Increment, KeyRange, Op};
use quorate_harness::{Cluster, TIMEOUT, free_addresses};

use crate::quorate;

fn cluster(size: u64) -> Cluster {
    Cluster::start(quorate(), size, "")
}

#[tokio::test]
async fn the_store_accepts_any_bytes_and_returns_plain_values() {
    let cluster = cluster(1);
    let store = cluster.client().await.store();
    let name = String::from("ann");
    let key = format!("user/{name}");
    store.put(&key, name.as_str()).await.unwrap();
    assert_eq!(store.get(key.as_bytes()).await.unwrap().unwrap().text(), Some("ann"));
    assert_eq!(store.replace(&key, vec![1, 255]).await.unwrap().unwrap().value, "ann");
    assert_eq!(store.get(&key).await.unwrap().unwrap().text(), None);
    assert!(store.put_if(&key, Expect::value([1, 255]), "7").await.unwrap().swapped);
    assert!(!store.delete_if(&key, Expect::value("8")).await.unwrap().swapped);
    assert_eq!(store.add(&key, 3).await.unwrap(), 10);
    assert_eq!(store.delete(&key).await.unwrap().unwrap().number(), Some(10));
    assert_eq!((store.get(&key).await.unwrap(), store.delete(&key).await.unwrap()), (None, None));
}

#[tokio::test]
async fn a_scan_has_all_entries_and_a_copy_stays_up_to_date_while_leaders_are_killed() {
    const COUNT: usize = 2_500;
    let mut cluster = cluster(3);
    let store = cluster.client().await.store();
    let puts = (0..COUNT).map(|n| store.put(format!("k/{n:05}"), n.to_string()));
    for written in futures_util::future::join_all(puts).await {
        written.unwrap();
    }
    store.put("other", "x").await.unwrap();
    let all = store.scan("k/").all().await.unwrap();
    assert_eq!(all.len(), COUNT, "more than a page");
    assert!(all.is_sorted_by(|one, next| one.key < next.key));
    let part = KeyRange::between("k/00010", "k/00020");
    assert_eq!(store.scan(part.clone()).all().await.unwrap().len(), 10);

    let mut copy = store.follow("k/").await.unwrap();
    assert_eq!(copy.entries().len(), COUNT);
    let mut few = store.follow(part).await.unwrap();
    cluster.kill(cluster.leader().await);
    store.put("k/00011", "new").await.unwrap();
    store.delete("k/00012").await.unwrap();
    store.put("other", "y").await.unwrap();
    for copy in [&mut copy, &mut few] {
        let mut told = Vec::new();
        while told.len() < 2 {
            told.extend(copy.changed().await.unwrap().into_iter().map(|event| event.kind));
        }
        assert_eq!(told, [EventKind::Put, EventKind::Delete]);
        assert_eq!(copy.entries()[b"k/00011".as_slice()].text(), Some("new"));
        assert!(!copy.entries().contains_key(b"k/00012".as_slice()));
    }
    assert_eq!(store.delete_all("k/").await.unwrap(), COUNT as u64 - 1);
}

#[tokio::test]
async fn a_client_can_fail_fast_when_no_node_listens() {
    let builder = Client::builder().endpoints(free_addresses(3)).deadline(60 * TIMEOUT);
    let nobody = tokio::time::timeout(TIMEOUT, builder.connect_now()).await;
    let nobody = nobody.expect("it does not wait for its deadline");
    assert_matches!(&nobody, Err(error @ Error::Unreachable { .. }) if error.may_retry());
    let cluster = cluster(1);
    cluster.leader().await;
    let endpoints = [free_addresses(1), cluster.endpoints()].concat();
    Client::builder().endpoints(endpoints).connect_now().await.unwrap();
}

#[tokio::test]
async fn an_unknown_increment_is_resolved_and_counts_once() {
    const COUNT: i64 = 30;
    let mut cluster = cluster(3);
    let client = cluster.client().await;
    let add = || {
        let one = Op::Increment(Increment { key: "n".into(), by: 1 });
        client.call(one, Some(Duration::from_millis(60)))
    };
    let mut unknown = 0;
    let mut refused = 0;
    for turn in 0..COUNT {
        if turn % 10 == 5 {
            let leader = cluster.leader().await;
            cluster.kill(leader);
            cluster.start_node(leader);
        }
        let mut added = add().await;
        while let Err(error) = added {
            let is_certain = error.is_certain();
            *(if is_certain { &mut refused } else { &mut unknown }) += 1;
            added = if is_certain { add().await } else { client.resolve(&error).await };
        }
    }
    let number = cluster.client().await.get("n").await.unwrap().entry.unwrap().number();
    assert_eq!(number, Some(COUNT), "{unknown} unknown, {refused} refused");
    assert!(unknown + refused > 0, "a leader was killed, and nobody noticed");
}

#[tokio::test]
async fn updates_of_several_tasks_lose_nothing_and_keep_to_their_bound() {
    let cluster = cluster(1);
    let store = cluster.client().await.store();
    store.put("balance", "100").await.unwrap();
    let tasks = (0..5).map(|_| {
        let store = store.clone();
        tokio::spawn(async move {
            let mut taken = 0;
            for _ in 0..10 {
                let mut paid = false;
                let change = |entry: Option<&quorate_client::KeyValue>| {
                    let balance = entry.unwrap().number().unwrap();
                    paid = balance >= 7;
                    paid.then(|| (balance - 7).to_string())
                };
                store.update("balance", change).await.unwrap();
                taken += i64::from(paid);
            }
            taken
        })
    });
    let taken: i64 =
        futures_util::future::join_all(tasks).await.into_iter().map(|taken| taken.unwrap()).sum();
    let left = store.get("balance").await.unwrap().unwrap().number();
    assert_eq!((taken, left), (14, Some(2)));
}
