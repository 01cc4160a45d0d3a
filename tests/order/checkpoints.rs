//! Nothing relies on a checkpoint or a snapshot before it is durable.

use quorate_harness::disk::Calls;
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use quorate_protocol::wire::client::Admin;

use super::{KEY, NEW, OLD, Three, builder, one, one_with, pause, status};

/// The size of a value that goes to a file.
const LARGE: usize = 150_000;

/// Makes a checkpoint of all that the node has applied, and waits until its log is trimmed.
pub(super) async fn checkpoint(cluster: &Cluster, node: u64) {
    let applied = status(cluster, node).await.applied_index;
    cluster.ask(node, Admin::Snapshot);
    await_trim(cluster, node, applied).await;
}

async fn await_trim(cluster: &Cluster, node: u64, index: u64) {
    let trimmed = async || cluster.status(node).await.filter(|it| it.first_index > index);
    wait_for("trimmed log", TIMEOUT, trimmed).await;
}

#[tokio::test]
async fn the_log_is_not_trimmed_before_the_checkpoint_is_durable() {
    let (cluster, client) = one().await;
    // The first checkpoint has the whole state, and the second only the changes.
    for _ in 0..2 {
        let index = client.put(KEY, NEW).await.unwrap().index;
        cluster.disk(1).hold(Calls::Syncs, "/db");
        cluster.ask(1, Admin::Snapshot);
        cluster.disk(1).await_held_call().await;
        pause().await;
        let held = status(&cluster, 1).await;
        assert!(held.snapshot_index < index, "the checkpoint counts before its sync");
        assert!(held.first_index <= index, "the log was trimmed before the checkpoint's sync");
        cluster.disk(1).release();
        await_trim(&cluster, 1, index).await;
    }
}

#[tokio::test]
async fn a_checkpoint_names_no_large_value_before_its_file_is_durable() {
    // Values go to files once the history reaches a quarter of this.
    let (mut cluster, client) = one_with("history_bytes = 1_048_576\n").await;
    cluster.disk(1).track_writes();
    wait_for("file of values", TIMEOUT, async || {
        client.put("first", vec![1; LARGE]).await.unwrap();
        checkpoint(&cluster, 1).await;
        cluster.data_dir(1).join("state/values").exists().then_some(())
    })
    .await;
    client.put("second", vec![2; LARGE]).await.unwrap();
    cluster.disk(1).hold(Calls::Syncs, "/values/");
    cluster.ask(1, Admin::Snapshot);
    cluster.disk(1).await_held_call().await;
    pause().await;

    cluster.kill(1);
    assert!(cluster.disk(1).lose_unsynced() > 0);
    cluster.disk(1).release();
    cluster.start_node(1);
    let restarted =
        async || Some(cluster.log(1)).filter(|it| it.matches("serves clients").count() > 1);
    let log = wait_for("second start", TIMEOUT, restarted).await;
    assert!(!log.contains("It was moved to"), "a power cut has damaged the checkpoint");
    for (key, byte) in [("first", 1), ("second", 2)] {
        assert_eq!(client.get(key).await.unwrap().entry.unwrap().value, vec![byte; LARGE]);
    }
}

#[tokio::test]
async fn a_snapshot_is_neither_acknowledged_nor_shown_before_it_is_durable() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, third, client } = &three;
    let reader = builder(cluster, *follower).connect().await.unwrap();
    let shown = async || reader.get_stale(KEY).await.unwrap().entry.unwrap().value;
    cluster.net().split(&[*follower], &[*leader, *third]);
    let index = client.put(KEY, NEW).await.unwrap().index;
    checkpoint(cluster, *leader).await;
    cluster.disk(*follower).hold(Calls::Syncs, "/db");
    cluster.net().heal();
    cluster.disk(*follower).await_held_call().await;
    three.barrier(*follower).await;
    assert!(three.acknowledged(*follower).await < index, "acknowledged before the snapshot's sync");
    assert_eq!(shown().await, OLD, "shown before the snapshot's sync");
    cluster.disk(*follower).release();
    let is_acknowledged = async || (three.acknowledged(*follower).await >= index).then_some(());
    wait_for("acknowledgement", TIMEOUT, is_acknowledged).await;
    assert_eq!(shown().await, NEW);
}
