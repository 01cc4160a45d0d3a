//! Work that only one copy of a program does, and the order in which a copy ends.

use std::time::Duration;

use quorate_client::Txn;
use quorate_harness::wait_for;
use quorate_node::{Config, Ended, Node};
use tokio::time::timeout;

use crate::{TIMEOUT, leader_among, start_all};

/// Longer than any test, so that no test passes because something has expired.
const LONG: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn the_next_copy_takes_over_at_once_after_an_orderly_end() {
    let nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
    let first = nodes[0].client().await.unwrap();
    let leading = first.election("planner").ttl(LONG).campaign("1").await.unwrap();
    let next = nodes[1].client().await.unwrap().election("planner");
    let ending = async {
        let both_wait = async || (next.candidates().await.ok()?.len() == 2).then_some(());
        wait_for("second candidate", TIMEOUT, both_wait).await;
        leading.release().await.unwrap();
        first.close().await.unwrap();
        nodes[0].stop().await
    };
    let (elected, ended) = tokio::join!(timeout(TIMEOUT, next.campaign("2")), ending);
    assert!(elected.unwrap().is_ok() && ended == Ended::Stopped);
}

#[tokio::test]
async fn resigning_and_closing_without_a_quorum_do_not_wait_for_the_deadline() {
    for (survivor, is_sessionless) in [(0, false), (1, false), (1, true)] {
        let mut nodes = start_all(&Config::temporary_cluster(3).unwrap()).await;
        let node = nodes.swap_remove((leader_among(&nodes).await + survivor) % 3);
        let client = node.client_builder().deadline(LONG).sessionless(is_sessionless);
        let client = client.start().unwrap();
        let leading = client.election("planner").ttl(LONG).campaign("me").await.unwrap();
        drop(nodes);
        let began = std::time::Instant::now();
        timeout(TIMEOUT, leading.release()).await.unwrap().unwrap_err();
        let resigned = began.elapsed();
        drop(timeout(TIMEOUT, client.close()).await.unwrap());
        let closed = began.elapsed();
        assert_eq!(node.stop().await, Ended::Stopped);
        println!("resigned after {resigned:?}, closed {closed:?}, stopped {:?}", began.elapsed());
    }
}

#[tokio::test]
async fn a_resignation_that_was_given_up_is_made_when_the_quorum_returns() {
    let config = Config::temporary().unwrap();
    let node = Node::start(config.clone()).await.unwrap();
    let election = node.client().await.unwrap().election("planner").ttl(LONG);
    let leading = election.campaign("me").await.unwrap();
    node.stop().await;
    leading.release().await.unwrap_err();
    let _node = Node::start(config).await.unwrap();
    let is_free = async || election.leader().await.ok()?.is_none().then_some(());
    wait_for("resignation", TIMEOUT, is_free).await;
}

#[tokio::test]
async fn a_job_is_queued_with_its_transaction_and_only_by_the_leader() {
    let node = Node::start(Config::temporary().unwrap()).await.unwrap();
    let client = node.client().await.unwrap();
    let queue = client.queue("jobs");
    let leading = client.election("planner").ttl(LONG).campaign("me").await.unwrap();
    let plan = || Txn::new().if_held(&leading).increment("planned", 1).otherwise().get("planned");
    let queued = queue.put_if("first", plan()).await.unwrap();
    assert_eq!((queued.number, queued.committed.results.len()), (Some(1), 1));
    let item = client.get("queue/jobs/0000000000000000001").await.unwrap().entry.unwrap();
    assert_eq!(item.mod_revision, queued.committed.revision);

    client.put("word", "not a number").await.unwrap();
    queue.put_if("broken", Txn::new().increment("word", 1)).await.unwrap_err();

    client.lease_revoke(leading.lease().number()).await.unwrap();
    let refused = queue.put_if("late", plan()).await.unwrap();
    assert!(refused.number.is_none() && !refused.committed.succeeded);
    assert_eq!(refused.committed.entry(0).unwrap().value, "1");
    assert_eq!(queue.count().await.unwrap(), (1, 0));
    assert_eq!(queue.take().await.unwrap().value(), "first");
}
