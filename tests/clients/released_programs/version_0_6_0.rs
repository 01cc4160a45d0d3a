//! A program written against version 0.6.0, with what is new in the client and behaviour that it
//! documents. Do not change it: what fails to compile or to run here breaks programs that people have.

use quorate_client::{Op, Put, Txn};

use super::{SOON, cluster};

#[tokio::test]
async fn a_write_whose_future_is_dropped_is_still_executed() {
    let cluster = cluster();
    let client = cluster.client().await;
    let put = Op::Put(Put { key: "a".into(), value: "1".into(), lease: 0, return_previous: false });
    assert!(put.has_effect() && !Op::Status.has_effect());
    drop(client.submit(put, Some(SOON)));
    assert_eq!(client.increment("a", 1).await.unwrap().number, 2);
}

#[tokio::test]
async fn a_guard_outlasts_the_session_and_a_lost_lock_is_released_without_an_error() {
    let cluster = cluster();
    let client = cluster.client().await;
    let held = client.lock("a").ttl(SOON).acquire().await.unwrap();
    client.close().await.unwrap();
    assert!(held.transaction(Txn::new().put("b", "1")).await.unwrap().succeeded);
    cluster.client().await.lease_revoke(held.lease().number()).await.unwrap();
    held.release().await.unwrap();
}
