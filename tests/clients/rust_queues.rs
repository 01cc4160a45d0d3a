//! What only the Rust client's queues and transactions have.

use std::assert_matches;
use std::time::Duration;

use quorate_client::{Error, ErrorCode, LockError, Txn};
use quorate_harness::{Cluster, wait_for};

use super::TIMEOUT;
use crate::quorate;

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn a_busy_worker_needs_one_write_an_item_and_leaves_no_lease() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let queue = client.queue("jobs").ttl(HOUR);
    let all = (1..=3).fold(Txn::new(), |txn, number| txn.enqueue(&queue, number.to_string()));
    let before = client.transaction(all).await.unwrap().revision;
    let mut next = Some(queue.take().await.unwrap());
    for number in 1..=3 {
        let job = next.unwrap();
        assert_eq!((job.number(), job.attempts()), (number, 1));
        next = job.acknowledge_and_take().await.unwrap();
    }
    assert!(next.is_none());
    assert_eq!(client.get("any").await.unwrap().revision, before + 4);
    assert_eq!(client.leases().await.unwrap(), []);
}

#[tokio::test]
async fn keys_on_the_lease_of_a_claim_end_with_the_claim() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let queue = client.queue("jobs").ttl(HOUR);
    queue.put("job").await.unwrap();
    let job = queue.take().await.unwrap();
    job.held().lease().put("progress", "half").await.unwrap();
    job.acknowledge().await.unwrap();
    let is_gone = async || client.store().get("progress").await.unwrap().is_none().then_some(());
    wait_for("the key's end", TIMEOUT, is_gone).await;
}

#[tokio::test]
async fn only_a_lost_claim_is_reported_as_lost_and_then_no_branch_runs() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let queue = client.queue("jobs").ttl(HOUR).retry_delay(Duration::ZERO);
    queue.put("job").await.unwrap();
    let failing = Txn::new().touch_with_ttl("missing", HOUR);
    let failed = queue.take().await.unwrap().acknowledge_with(failing).await;
    assert_matches!(failed, Err(LockError::Client(Error::NotExecuted { .. })));
    let job = queue.take().await.unwrap();
    client.delete(job.held().key().clone()).await.unwrap();
    let either = Txn::new().if_exists("missing").otherwise().put("written", "");
    assert_matches!(job.acknowledge_with(either).await, Err(LockError::Lost(_)));
    assert_eq!(client.store().get("written").await, Ok(None));
    assert_eq!(queue.count().await, Ok((1, 0)));
}

#[tokio::test]
async fn a_transaction_with_an_unset_argument_writes_nothing_however_it_is_sent() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let inner = Txn::new().otherwise().put_on(0, "b", "");
    let txn = Txn::new().put("a", "").transaction(inner);
    let named = client.transaction(txn.clone()).await.unwrap_err();
    assert!(named.to_string().contains("0 is not a lease"), "{named}");
    let raw = client.call(txn.into(), None).await;
    assert_matches!(raw, Err(Error::NotExecuted { code: ErrorCode::BadRequest, .. }));
    assert_eq!(client.store().get("a").await, Ok(None));
}
