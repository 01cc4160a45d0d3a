//! The memory that clients cause: what it costs, who is refused, and which connections are closed.

mod costs;
mod kept;
mod shedding;
mod stalled_readers;

use futures_util::future::{join_all, select_all};
use quorate_harness::grpc::{Call, Grpc, RANGE, WATCH, all_keys};
use quorate_harness::memory_hogs::{Hog, WATCHED, answered, creation};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use serde_json::Value;

use crate::quorate;

const MIB: u64 = 1 << 20;

fn setup(mebibytes: u64) -> Setup {
    let memory = format!("[runtime]\nmemory_bytes = {}\n", mebibytes * MIB);
    Setup::new(quorate(), 1).more(&memory)
}

async fn started(setup: Setup) -> (Cluster, Grpc) {
    let cluster = setup.start();
    cluster.leader().await;
    let node = Grpc::at(cluster.endpoint(1)).await;
    (cluster, node)
}

/// Asks for this many streams with a watch each, and returns those that the node grants.
async fn streams(node: &Grpc, count: usize) -> Vec<Call> {
    let mut all = Vec::new();
    for first in (0..count).step_by(250) {
        let open = |_| node.open(WATCH).offering(creation(WATCHED).into());
        all.extend(answered((first..count.min(first + 250)).map(open).collect()).await);
    }
    all
}

/// The node's row in `quorate top --json`.
fn account(cluster: &Cluster) -> Value {
    let top = cluster.quorate(&["top", "--json"]).success();
    serde_json::from_str::<Value>(&top).unwrap()["memory"][0].clone()
}

fn bytes(account: &Value, part: &str) -> u64 {
    account[format!("{part}_bytes")].as_u64().unwrap()
}

/// Fills the store to about this size.
async fn fill(node: &Grpc, mebibytes: u64) {
    for key in 0..mebibytes * 2 {
        node.put(&format!("k/{key}"), 512 << 10).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn ten_thousand_streams_fit_in_an_empty_node_of_256_mib_and_top_shows_them() {
    let (cluster, node) = started(setup(256)).await;
    let all = streams(&node, 10_000).await;
    assert_eq!(all.len(), 10_000);
    let row = account(&cluster);
    assert!((120 * MIB..130 * MIB).contains(&bytes(&row, "streams")), "{row}");
    assert_eq!(bytes(&row, "largest"), bytes(&row, "streams"));
    let text = cluster.quorate(&["top"]).success();
    assert!(text.contains("MEMORY, MIB") && text.contains("STREAMS"), "{text}");
    drop(all);
    let is_free = async || (bytes(&account(&cluster), "streams") == 0).then_some(());
    wait_for("free memory", TIMEOUT, is_free).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn leaked_streams_beside_a_nearly_full_store_are_refused_and_others_go_on() {
    let (cluster, node) = started(setup(256)).await;
    fill(&node, 70).await;
    let leaked = streams(&node, 11_500).await;
    assert!((4_000..8_000).contains(&leaked.len()), "{}", leaked.len());
    let (code, text) = node.watch("a").await.err().unwrap();
    assert!([8, 14].contains(&code) && text.contains("runtime.memory_bytes"), "{code} {text}");
    let other = Grpc::at(cluster.endpoint(1)).await;
    for round in 0..5 {
        other.put(WATCHED, 1_000).await.unwrap();
        other.put(&format!("new/{round}"), 1_000).await.unwrap();
    }
    wait_for("another client's watch", TIMEOUT, async || other.watch("a").await.ok()).await;
    let row = account(&cluster);
    assert!(bytes(&row, "used") < 230 * MIB, "{row}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn watches_count_with_their_keys() {
    let (cluster, _) = started(setup(256)).await;
    let _hoard = Hog::LongWatches.hoard(cluster.endpoint(1), "", 20).await;
    let is_full = async || {
        let row = account(&cluster);
        (bytes(&row, "streams") > bytes(&row, "allowance") / 10 * 9).then_some(row)
    };
    let row = wait_for("a full pool", TIMEOUT, is_full).await;
    assert!(bytes(&row, "used") < 200 * MIB, "{row}");
}

#[tokio::test]
#[cfg(target_os = "linux")]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lists_count_with_their_keys() {
    // The counting allocator may keep freed pages. With less memory, those or a slow checkpoint would
    // leave no room for even one list.
    let (cluster, node) = started(setup(512).count_heap()).await;
    let key = |number| format!("{:.<4000}", format!("k/{number}"));
    for first in (0..15_000).step_by(100) {
        join_all((first..first + 100).map(async |it| node.put(&key(it), 1).await.unwrap())).await;
    }
    let before = cluster.heap(1).live;
    let mut unread = Vec::new();
    for _ in 0..6 {
        let lister = Grpc::at(cluster.endpoint(1)).await;
        unread.push(lister.start(RANGE, &all_keys()));
    }
    select_all(unread.iter_mut().map(|list| &mut list.head)).await.0.unwrap();
    // Each list has a copy of 57 MiB of keys.
    let row = account(&cluster);
    assert!(bytes(&row, "replies") > 50 * MIB, "{row}");
    assert!(cluster.heap(1).peak < before + (100 << 20));
    drop(unread);
    assert_eq!(node.everything().await.unwrap().kvs.len(), 15_000);
}

#[test]
fn config_check_warns_of_limits_that_cannot_fit() {
    let cluster = setup(256).prepare();
    assert_eq!(cluster.quorate(&["config", "check"]).err.matches("add up").count(), 0);
    cluster.edit_config("[runtime]", "[limits]\nwatches = 30_000\n[runtime]");
    let checked = cluster.quorate(&["config", "check"]);
    assert_eq!(checked.code, Some(0));
    assert!(
        checked.err.contains("it has 256 MiB") && checked.err.contains("lower limits.watches"),
        "{}",
        checked.err
    );
    assert!(cluster.quorate(&["config", "check", "--json"]).success().contains("limits.watches"));
    cluster.edit_config("watches = 30_000", "watches = 3_000");
    assert_eq!(cluster.quorate(&["config", "check"]).err.matches("add up").count(), 0);
}
