//! Expiring counters, payments, retries in queues and registrations in Rust, where the shared
//! scenarios cannot reach: contention, `resolve`, and the events that watchers see.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_client::{Client, Error, EventKind, Expect, JsonError, Success, Txn};
use quorate_harness::proxy::{Party, Way};
use quorate_harness::{Cluster, Setup, wait_for};

use super::TIMEOUT;
use crate::quorate;

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn two_hundred_payments_from_one_account_take_two_hundred_requests() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let store = client.store();
    let before = store.put("ann", "1000").await.unwrap();
    let pay = |_| store.spend("ann", 10, Txn::new().increment("bob", 10));
    let all: Vec<_> = join_all((0..200).map(pay)).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(all.iter().filter(|spent| spent.succeeded).count(), 100);
    assert!(
        all.iter().all(|it| it.succeeded != it.is_short && it.results.is_empty() == it.is_short)
    );
    assert_eq!(client.get("ann").await.unwrap().revision, before + 200);
    assert_eq!(store.get("ann").await.unwrap().unwrap().number(), Some(0));
    assert_eq!(store.get("bob").await.unwrap().unwrap().number(), Some(1000));
    assert!(store.spend("ann", -1, Txn::new()).await.unwrap_err().is_certain());
}

/// Makes `call` end as unknown, by holding back its reply, and resolves it.
async fn resolved<T: std::fmt::Debug>(
    cluster: &Cluster,
    client: &Client,
    call: impl Future<Output = Result<T, Error>>,
) -> Option<Success> {
    let replies = Way::new(Party::Node(1), Party::Clients);
    cluster.net().change(replies, |rules| rules.clogged = true);
    let error = call.await.unwrap_err();
    cluster.net().change(replies, |rules| rules.clogged = false);
    if !error.may_resolve() {
        return None;
    }
    Some(client.resolve(&error).await.unwrap())
}

#[tokio::test]
async fn resolve_says_whether_a_payment_was_paid() {
    let cluster = Setup::new(quorate(), 1).proxies(0).start();
    let client = cluster.client().await;
    let hasty = client.with_deadline(Duration::from_millis(100)).store();
    client.put("ann", "10").await.unwrap();
    for is_paid in [true, false] {
        // On a busy machine, the deadline can pass before the request is sent.
        let pay = async || resolved(&cluster, &client, hasty.spend("ann", 7, Txn::new())).await;
        let result = wait_for("an unknown outcome", TIMEOUT, pay).await;
        assert_matches!(result, Success::Transaction { succeeded, .. } if succeeded == is_paid);
    }
    assert_eq!(client.increment("ann", 0).await.unwrap().number, 3);
}

#[tokio::test]
async fn an_expiring_key_costs_one_lease_and_a_refused_one_none() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let store = client.store();
    for sum in 1..=3 {
        assert_eq!(store.increment_with_ttl("hits", 1, HOUR).await, Ok(sum));
        let claim =
            store.put_if_with_ttl("claim", Expect::Absent, sum.to_string(), HOUR).await.unwrap();
        assert_eq!((claim.swapped, claim.entry.unwrap().number()), (sum == 1, Some(1)));
    }
    let mut leases: Vec<u64> =
        store.scan("").all().await.unwrap().iter().map(|it| it.lease).collect();
    leases.sort_unstable();
    assert_eq!(
        client.leases().await.unwrap().iter().map(|it| it.lease).collect::<Vec<_>>(),
        leases
    );
}

#[tokio::test]
async fn options_of_a_queue_that_cannot_work_are_refused_before_an_item_is_taken() {
    let cluster = Cluster::start(quorate(), 1, "");
    let queue = cluster.client().await.queue("jobs");
    queue.put("job").await.unwrap();
    let with = || queue.clone();
    for wrong in
        [with().max_attempts(0), with().dead("failed"), with().max_attempts(1).dead("jobs")]
    {
        assert!(!wrong.take().await.unwrap_err().may_retry());
    }
    assert_eq!(queue.take().await.unwrap().attempts(), 1);
}

#[tokio::test]
async fn watchers_see_no_delete_when_a_registration_outlasts_an_outage() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let ttl = Duration::from_secs(10);
    let registration = client.register("services/a", "here", ttl).await.unwrap();
    let mut watch = client.store().watch("services/").await.unwrap();
    let first = client.store().get("services/a").await.unwrap().unwrap().lease;
    cluster.kill(1);
    tokio::time::sleep(ttl).await;
    cluster.start_node(1);
    let event = watch.next().await.unwrap().events.remove(0);
    assert!(event.kind == EventKind::Put && event.entry.lease != first, "{event:?}");
    registration.release().await.unwrap();
    let is_gone = async || client.leases().await.unwrap().is_empty().then_some(());
    wait_for("the end of all leases", TIMEOUT, is_gone).await;
    assert_eq!(client.store().get("services/a").await, Ok(None));
}

#[tokio::test]
async fn work_under_a_lock_fails_with_the_programs_own_error() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let store = client.store();
    let read = async || {
        let work = async |_: &_| Ok(store.get_json::<Vec<u8>>("list").await?);
        client.lock("a").ttl(HOUR).try_run::<_, Box<dyn std::error::Error>>(work).await
    };
    store.put_json("list", &[1, 2]).await.unwrap();
    assert_eq!(read().await.unwrap(), Some(vec![1, 2]));
    store.put("list", "\u{feff}[3]\r\n").await.unwrap();
    assert_eq!(read().await.unwrap(), Some(vec![3]));
    store.put("list", "[1,").await.unwrap();
    let error = read().await.unwrap_err();
    assert_matches!(error.downcast_ref(), Some(JsonError::Value { key, .. }) if key == "list");
}
