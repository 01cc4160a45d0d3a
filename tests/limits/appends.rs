//! Small writes to large values, at real nodes.

use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_client::Client;
use quorate_harness::{Cluster, Setup};

use crate::quorate;
use crate::released::upgrades::Version::Released;

const LONG: usize = 1_000_000;
const LINES: usize = 1_000;

fn line(number: usize) -> String {
    format!("line {number:04}\n")
}

/// Returns the revision before the appends.
async fn append_lines(client: &Client, count: usize) -> u64 {
    let first = client.put("journal", vec![b'-'; LONG]).await.unwrap().revision;
    try_join_all((0..count).map(|number| client.append("journal", line(number)))).await.unwrap();
    first
}

async fn journal_at(cluster: &Cluster, id: u64, revision: u64) -> Bytes {
    let endpoint = ["--endpoints", cluster.endpoint(id)];
    let get = ["get", "journal", "--revision", &revision.to_string()];
    cluster.quorate(&[&endpoint[..], &get].concat()).success().into()
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn short_appends_to_a_long_value_need_little_memory_and_keep_every_old_version() {
    let mut cluster = Setup::new(quorate(), 3).count_heap().start();
    cluster.settled().await;
    let before = [1, 2, 3].map(|id| cluster.heap(id));
    let first = append_lines(&cluster.client().await, LINES).await;
    cluster.settled().await;
    (1..).zip(before).for_each(|(id, before)| cluster.assert_heap_grew_less(id, before, 20));

    let whole = journal_at(&cluster, 1, first + LINES as u64).await;
    // The first restart replays the log, and the second loads a checkpoint.
    for _ in 0..2 {
        cluster.restart_all();
        cluster.settled().await;
        for (id, lines) in [(1, 0), (2, 1), (3, 777)] {
            let old = journal_at(&cluster, id, first + lines as u64).await;
            let length = LONG + lines * line(0).len();
            assert!(old.trim_ascii_end() == whole[..length].trim_ascii_end(), "{lines} lines");
        }
        cluster.quorate(&["snapshot"]).success();
    }
}

#[tokio::test]
#[ignore = "needs the binary that tests/released/build makes"]
async fn a_log_of_appends_that_the_release_wrote_replays_in_little_memory_to_the_same_state() {
    let mut cluster = Setup::new(quorate(), 1).count_heap().prepare();
    cluster.start_node_with(1, &Released.binary());
    let first = append_lines(&cluster.client().await, 200).await;
    let value = journal_at(&cluster, 1, first + 200).await;
    let old = journal_at(&cluster, 1, first + 190).await;
    cluster.kill(1);
    cluster.start_node(1);
    cluster.settled().await;
    assert!(cluster.heap(1).peak < 100 << 20, "{:?}", cluster.heap(1));
    assert!(journal_at(&cluster, 1, first + 200).await == value);
    assert!(journal_at(&cluster, 1, first + 190).await == old);
}
