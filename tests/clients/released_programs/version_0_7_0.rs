//! A program written against version 0.7.0, with every concrete type that it accepts for keys and
//! values. Do not change it: what fails to compile or to run here breaks programs that people have.

use quorate_client::{
    Bytes, Client, Contender, Election, Error, Held, Lease, LockError, Queue, Relation, Target, Txn,
};

use super::{SOON, cluster};

fn create(key: &'static str, value: impl Into<Bytes>) -> Txn {
    let value: Bytes = value.into();
    Txn::new().if_absent(key).put(key, value).otherwise().get(key)
}

async fn publish(on: &Lease, key: String, value: &'static str) -> u64 {
    on.put(key, value).await.unwrap().revision
}

async fn enqueue(queue: &Queue, value: &'static str) -> Result<u64, Error> {
    queue.put(value).await
}

async fn stand(election: &Election, value: String) -> Result<Held, Error> {
    election.campaign(value).await
}

async fn value(client: &Client, key: &str) -> Option<Bytes> {
    client.store().get(key).await.unwrap().map(|entry| entry.value)
}

#[tokio::test]
async fn transactions_and_leases_take_owned_arguments() {
    let cluster = cluster();
    let client = cluster.client().await;
    assert!(client.transaction(create("a", String::from("1"))).await.unwrap().succeeded);
    let again = client.transaction(create("a", vec![b'2'])).await.unwrap();
    assert!(!again.succeeded && again.entry(0).unwrap().value == "1");

    let lease = client.lease_of(SOON).await.unwrap();
    let txn = Txn::new()
        .when(String::from("a"), Relation::Greater, Target::Value("0".into()))
        .if_value(b"a".to_vec(), Bytes::from("1"))
        .if_exists(b"a".as_slice())
        .if_mod_revision(Box::<[u8]>::from(*b"none"), 0)
        .increment(String::from("a"), 1)
        .append(Bytes::from("b"), "x")
        .put_on(lease.number(), b"c".to_vec(), String::from("y"))
        .delete("none");
    assert!(client.transaction(txn).await.unwrap().succeeded);
    lease.put(Bytes::from("d"), vec![b'z']).await.unwrap();
    assert!(publish(&lease, String::from("e"), "z").await > 0);
    client.put_on(lease.number(), b"f".to_vec(), Bytes::new()).await.unwrap();
    lease.release().await.unwrap();
    assert_eq!(value(&client, "a").await.unwrap(), "2");
    assert_eq!(value(&client, "c").await, None);
}

#[tokio::test]
async fn queues_and_elections_take_owned_arguments() {
    let cluster = cluster();
    let client = cluster.client().await;
    let queue = client.queue("jobs").ttl(SOON);
    queue.put(String::from("1")).await.unwrap();
    queue.put(vec![b'2']).await.unwrap();
    let third = queue.put_if(Bytes::from("3"), Txn::new().if_absent("stop")).await.unwrap();
    assert_eq!(third.number, Some(3));
    enqueue(&queue, "4").await.unwrap();
    queue.take().await.unwrap().give_back().await.unwrap();
    for expected in ["1", "2", "3", "4"] {
        let item = queue.take().await.unwrap();
        assert_eq!(item.value(), expected);
        item.acknowledge().await.unwrap();
    }

    let election = client.election("boss").ttl(SOON);
    let mut leaders = election.leaders();
    assert!(leaders.next().await.is_none());
    let held = stand(&election, String::from("ann")).await.unwrap();
    let leader: Option<Contender> = leaders.next().await;
    assert_eq!(leader.unwrap().value, "ann");
    held.announce(b"bob".to_vec()).await.unwrap();
    assert_eq!(leaders.next().await.unwrap().value, "bob");
    held.release().await.unwrap();
    assert!(leaders.next().await.is_none());
    election.campaign(Bytes::from("eve")).await.unwrap().release().await.unwrap();
}

/// Nothing but the signature of `run_fallible` names the closures' type of error.
#[tokio::test]
async fn fallible_work_needs_no_type_for_its_errors() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = cluster();
    let client = cluster.client().await;
    let lock = client.lock("a").holder(String::from("me")).ttl(SOON);
    lock.run_fallible(async |held| {
        client.put("a", "1").await?;
        held.transaction(Txn::new().increment("a", 1)).await?;
        Ok(())
    })
    .await?;
    let election = client.election("boss").ttl(SOON);
    let leading = election.run_fallible(vec![b'x'], async |held| {
        held.transaction(Txn::new().increment("a", 1)).await?;
        Ok(())
    });
    leading.await.unwrap();
    assert_eq!(lock.run_fallible::<u8>(async |_| Ok(7)).await?, 7);
    assert_eq!(value(&client, "a").await.unwrap(), "3");
    Ok(())
}

#[tokio::test]
async fn a_loss_that_only_the_release_shows_is_reported() {
    let cluster = cluster();
    let client = cluster.client().await;
    let lock = client.lock("a").ttl(SOON);
    let ended = lock.run(async |held| client.lease_revoke(held.lease().number()).await).await;
    assert!(matches!(ended, Err(LockError::Lost(_))), "{ended:?}");
}
