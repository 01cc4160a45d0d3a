//! Waiting needs no second connection, outlasts its node, and reports a limit.

use quorate_client::{KeyRange, Watch, Watched};
use quorate_harness::raw::{Socket, allow_open_files, http};
use quorate_protocol::wire::client::{Wait, WatchOp};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;

/// Waits until a node has this many waits and watches.
async fn await_waits(cluster: &Cluster, node: u64, count: usize) {
    let line = format!("\nquorate_client_watches {count}\n");
    let has_them = async || {
        let (_, metrics) = http(cluster.endpoint(node), "GET /metrics", b"").ok()?;
        metrics.contains(&line).then_some(())
    };
    wait_for(&line, TIMEOUT, has_them).await;
}

/// Lets a client wait for the lock `job` and for an item of `mail`.
fn wait_for_both(client: &Client) -> JoinHandle<Held> {
    let (lock, queue) = (client.lock("job").ttl(LONG), client.queue("mail"));
    tokio::spawn(async move {
        let (held, taken) = tokio::join!(lock.acquire(), queue.take());
        assert_eq!(taken.unwrap().value(), "x");
        held.unwrap()
    })
}

/// Ends both waits of [`wait_for_both`], and then removes the new holder's place.
async fn let_in(client: &Client, held: Held, waiter: JoinHandle<Held>) {
    assert!(!waiter.is_finished() && !held.is_lost());
    client.queue("mail").put("x").await.unwrap();
    held.release().await.unwrap();
    let held = timeout(TIMEOUT, waiter).await.unwrap().unwrap();
    client.delete(held.key().clone()).await.unwrap();
    timeout(TIMEOUT, held.lost()).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn three_hundred_clients_at_one_address_share_a_lock_and_keep_views() {
    const CLIENTS: usize = 300;
    allow_open_files(2_000).unwrap();
    let cluster = cluster(1);
    let first = cluster.client().await;
    let held = first.lock("job").ttl(LONG).acquire().await.unwrap();
    let clients = join_all((0..CLIENTS).map(|_| cluster.client())).await;
    let take_turn = |client: &Client| {
        let lock = client.lock("job").ttl(LONG);
        let add = Txn::new().increment("count", 1);
        tokio::spawn(async move { lock.run(async |held| held.transaction(add).await).await })
    };
    let turns: Vec<_> = clients.iter().map(take_turn).collect();
    await_waits(&cluster, 1, CLIENTS + 1).await;
    let views: Vec<_> = clients.iter().map(|client| client.view("count")).collect();
    await_waits(&cluster, 1, 2 * CLIENTS + 1).await;
    held.release().await.unwrap();
    for turn in turns {
        let _ = timeout(TIMEOUT, turn).await.unwrap().unwrap().unwrap().unwrap();
    }
    let has_all = |view: &quorate_client::View| {
        view.try_get("count").is_ok_and(|it| it.is_some_and(|it| it.value == CLIENTS.to_string()))
    };
    wait_for("all views", TIMEOUT, async || views.iter().all(has_all).then_some(())).await;
    await_waits(&cluster, 1, CLIENTS).await;
}

#[tokio::test]
async fn a_waiter_needs_only_its_own_connection_and_a_refused_watch_names_the_limit() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nconnections_per_address = 2\n");
    let (client, other) = (cluster.client().await, cluster.client().await);
    let held = client.lock("job").ttl(LONG).acquire().await.unwrap();
    let waiter = wait_for_both(&other);
    await_waits(&cluster, 1, 3).await;
    let_in(&client, held, waiter).await;
    let watch = Watch::of(Watched::Key("k".into()));
    let error = client.with_deadline(MEDIUM).watch(watch).await.unwrap_err();
    assert!(error.to_string().contains("limits.connections_per_address"), "{error}");
}

#[tokio::test]
async fn waits_outlast_a_leader_that_is_killed() {
    let mut cluster = cluster(3);
    let (client, other) = (cluster.client().await, cluster.client().await);
    let held = client.lock("job").ttl(LONG).acquire().await.unwrap();
    let waiter = wait_for_both(&other);
    let leader = cluster.leader().await;
    await_waits(&cluster, leader, 3).await;
    cluster.kill(leader);
    let_in(&client, held, waiter).await;
}

#[tokio::test]
async fn an_idle_waiter_leaves_a_leader_that_is_frozen() {
    let cluster = cluster(3);
    let other = cluster.client().await;
    let waiter = tokio::spawn(async move { other.queue("mail").take().await });
    let leader = cluster.leader().await;
    await_waits(&cluster, leader, 1).await;
    cluster.pause(leader);
    let next = cluster.leader_of(&cluster.others(leader)).await;
    await_waits(&cluster, next, 1).await;
    cluster.client().await.queue("mail").put("x").await.unwrap();
    drop(timeout(TIMEOUT, waiter).await.unwrap().unwrap().unwrap());
}

#[tokio::test]
async fn a_relaying_follower_wakes_its_own_waiters() {
    let cluster = cluster(3);
    let client = cluster.client().await;
    let held = client.lock("job").ttl(LONG).acquire().await.unwrap();
    // A follower declines to relay while it catches up.
    let (follower, relayed) = wait_for("a follower that relays", TIMEOUT, async || {
        let follower = cluster.others(cluster.leader().await)[0];
        let builder = Client::builder().endpoints([cluster.endpoint(follower)]).relay(true);
        let relayed = builder.connect().await.ok()?;
        (relayed.connection().await.ok()?.node?.0 == follower).then_some((follower, relayed))
    })
    .await;
    let waiter = wait_for_both(&relayed);
    await_waits(&cluster, follower, 2).await;
    let_in(&client, held, waiter).await;
}

#[tokio::test]
async fn a_limit_on_waits_is_an_error_and_a_vanished_waiter_makes_room() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nwatches = 1\n");
    let client = cluster.client().await;
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), None).await;
    socket.ask(1, Op::Watch(WatchOp::Wait(Wait::Item { queue: "mail".into() }))).await.unwrap();
    let lock = client.lock("job").ttl(LONG);
    let errors =
        [lock.acquire().await.unwrap_err(), client.queue("mail").take().await.unwrap_err()];
    for error in errors {
        assert!(!error.may_retry() && error.to_string().contains("(limits.watches)"), "{error}");
    }
    client.put("round trip", "x").await.unwrap();
    assert_eq!(client.range(KeyRange::prefix("lock/")).await.unwrap().count, 0);
    drop(socket);
    await_waits(&cluster, 1, 0).await;
    lock.acquire().await.unwrap().release().await.unwrap();
}
