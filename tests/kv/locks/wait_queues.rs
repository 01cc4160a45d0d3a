//! Every place in a lock's wait queue has a lease, and belongs to a program that is still
//! waiting.

use quorate_client::Expect;
use tokio::time::timeout;

use super::commands::output;
use super::*;

async fn await_contenders(client: &Client, length: usize) {
    wait_for("the length of the wait queue", TIMEOUT, async || {
        (client.lock("job").contenders().await.ok()?.len() == length).then_some(())
    })
    .await;
}

pub(super) fn http() -> ureq::Agent {
    ureq::Agent::config_builder().proxy(None).http_status_as_error(false).build().into()
}

#[tokio::test]
async fn no_write_leaves_a_key_of_a_wait_queue_without_a_lease() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    for key in [
        "lock/job/0000000000000000",
        "election/a/b/001f00000000abcd",
        "queue/mail/0000000000000000007/taker",
    ] {
        let nested = Txn::new().otherwise().transaction(Txn::new().put(key, "x"));
        for error in [
            client.put(key, "x").await.unwrap_err(),
            client.append(key, "x").await.unwrap_err(),
            client.increment(key, 1).await.unwrap_err(),
            client.store().put_if(key, Expect::Absent, "x").await.unwrap_err(),
            client.transaction(nested).await.unwrap_err(),
        ] {
            assert!(error.to_string().contains("without a lease"), "{key}: {error}");
        }
        let url = format!("http://{}/v1/kv/{key}?if_mod_revision=0", cluster.endpoint(1));
        assert_eq!(http().put(&url).send("x").unwrap().status(), 400);
        assert_eq!(http().put(url + "&ttl_ms=600000").send("x").unwrap().status(), 200);
        assert_ne!(client.store().delete(key).await.unwrap().unwrap().lease, 0);
    }
    for key in ["lock/foo", "lock/0000000000000000", "lock/job/sixteen-letters!", "queue/a/taker"] {
        client.put(key, "x").await.unwrap();
    }
    assert!(client.lock("job").try_acquire().await.unwrap().is_some());
    assert_eq!(
        client
            .store()
            .scan("")
            .all()
            .await
            .unwrap()
            .iter()
            .filter(|entry| entry.lease == 0)
            .count(),
        4
    );
}

#[tokio::test]
async fn stored_places_without_a_lease_last_only_as_long_as_their_owner() {
    let mut cluster = Setup::new(quorate(), 1).prepare();
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kv/locks/without-leases.backup");
    // This stored backup has places that are not attached to a lease. Of these, only the
    // one for the lock `owned` names a lease that still exists.
    output(&cluster, &["restore", backup, "--id", "1"]);
    cluster.start_node(1);
    let client = cluster.client().await;
    assert!(client.lock("job").try_acquire().await.unwrap().is_some());
    assert_eq!(client.queue("mail").try_take().await.unwrap().unwrap().value(), "x");
    let owned = client.lock("owned");
    assert!(owned.try_acquire().await.unwrap().is_none());
    client.lease_revoke(owned.contenders().await.unwrap()[0].lease).await.unwrap();
    assert!(owned.try_acquire().await.unwrap().is_some());
}

#[tokio::test]
async fn a_negative_counter_makes_a_put_replace_no_item() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let queue = client.queue("mail");
    queue.put("first").await.unwrap();
    client.put("queue/mail", "-5").await.unwrap();
    assert_eq!(queue.put("second").await.unwrap(), 2);
    assert_eq!(queue.count().await.unwrap(), (2, 0));
}

#[tokio::test]
async fn a_future_that_is_dropped_at_any_step_leaves_nothing() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let lock = client.lock("job").ttl(LONG);
    let queue = client.queue("mail").ttl(LONG).retry_delay(Duration::ZERO);
    queue.put("x").await.unwrap();
    for steps in 1..6 {
        let mut both = Box::pin(futures_util::future::join(lock.acquire(), queue.take()));
        for _ in 0..steps {
            client.put("round trip", "x").await.unwrap();
            if futures_util::FutureExt::now_or_never(&mut both).is_some() {
                break;
            }
        }
        drop(both);
        // Writes take effect in order, so the releases are done after this one.
        client.put("round trip", "x").await.unwrap();
        assert!(lock.acquire_within(Duration::ZERO).await.unwrap().is_some(), "{steps}");
        assert!(queue.take_within(Duration::ZERO).await.unwrap().is_some(), "{steps}");
    }
}

#[tokio::test]
async fn waiting_and_leaving_outlast_an_outage() {
    let mut cluster = cluster(1);
    let client = cluster.client().await;
    let hasty = Client::builder().endpoints(cluster.endpoints()).deadline(MEDIUM).start().unwrap();
    let held = hasty.lock("job").ttl(LONG).acquire().await.unwrap();
    let lock = hasty.lock("job").ttl(SHORT);
    let waiter = tokio::spawn(async move { lock.acquire().await });
    await_contenders(&client, 2).await;
    hasty.put("round trip", "x").await.unwrap();
    cluster.kill(1);
    // Both calls time out, which takes longer than the waiter's lease and its next attempt to join.
    held.release().await.unwrap_err();
    hasty.put("round trip", "x").await.unwrap_err();
    cluster.start_node(1);
    let held = timeout(TIMEOUT, waiter).await.unwrap().unwrap();
    assert!(held.is_ok(), "{held:?}");
}

#[tokio::test]
async fn more_tasks_than_a_connection_has_watches_share_one_lock_object() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nwatches_per_session = 4\n");
    let client = cluster.client().await;
    let lock = client.lock("job");
    let turns = (0..16).map(|_| lock.run(async |held| add_alone(&client, held).await.unwrap()));
    join_all(turns).await.into_iter().for_each(Result::unwrap);
    assert_eq!(client.store().get("count").await.unwrap().unwrap().number(), Some(16));
}

#[tokio::test]
async fn a_taker_and_a_holder_read_again_after_compaction() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let queue = client.queue("mail");
    let mut taking = Box::pin(queue.take());
    // The taker reads the empty queue, and is not polled again until the item has left the history.
    assert!(futures_util::FutureExt::now_or_never(&mut taking).is_none());
    client.get("round trip").await.unwrap();
    queue.put("x").await.unwrap();
    let held = client.lock("job").ttl(LONG).acquire().await.unwrap();
    // These commands block the runtime, so the holder hears nothing before the compaction.
    output(&cluster, &["del", "--prefix", "lock/", "--yes"]);
    output(&cluster, &["put", "a", "x"]);
    output(&cluster, &["put", "b", "x"]);
    output(&cluster, &["compact", &(held.fence() + 3).to_string()]);
    assert_eq!(timeout(TIMEOUT, taking).await.unwrap().unwrap().value(), "x");
    timeout(TIMEOUT, held.lost()).await.unwrap();
}
