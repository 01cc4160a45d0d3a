//! All pages of a list come from one revision, and a watch that follows the list misses nothing.

use std::io::{BufRead, BufReader};

use quorate_client::KeyValue;
use serde_json::Value;
use tokio::time::timeout;

use super::commands::{command, output};
use super::wait_queues::http;
use super::*;

/// How many keys the prefix `k/` has at every revision.
const KEYS: usize = 103;

/// Starts a node with pages of five keys. Each revision writes its number to the first and the last
/// key, and moves a key between the two ends.
async fn busy(history_bytes: usize) -> (Cluster, Client) {
    let more = format!("history_bytes = {history_bytes}\n[limits]\nrange_page_entries = 5\n");
    let cluster = Cluster::start(quorate(), 1, &more);
    let client = cluster.client().await;
    let fill = (3..KEYS).fold(Txn::new(), |fill, number| fill.put(format!("k/m{number}"), "x"));
    let fill = fill.put("k/a", "2").put("k/b", "x").put("k/z", "2");
    assert_eq!(client.transaction(fill).await.unwrap().revision, 2);
    let forth = Txn::new().if_exists("k/b").delete("k/b").put("k/y", "x");
    let moved = forth.otherwise().delete("k/y").put("k/b", "x");
    let step = Txn::new().increment("k/a", 1).increment("k/z", 1).transaction(moved);
    let writer = client.clone();
    tokio::spawn(async move { while writer.transaction(step.clone()).await.is_ok() {} });
    (cluster, client)
}

/// Checks that all entries come from one revision, and returns it.
fn revision_of(entries: &[Value]) -> u64 {
    assert_eq!(entries.len(), KEYS);
    assert_eq!(entries[0]["value"], entries[KEYS - 1]["value"]);
    entries[0]["value"].as_str().unwrap().parse().unwrap()
}

fn revision_in<'a>(entries: impl Iterator<Item = &'a KeyValue>) -> u64 {
    revision_of(
        &entries.map(|entry| serde_json::json!({"value": entry.text()})).collect::<Vec<_>>(),
    )
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn commands_list_one_revision(cluster: &Cluster) {
    let range = |more: &[&str]| {
        json(&output(cluster, &[&["range", "--prefix", "k/", "-o", "json"], more].concat()))
    };
    for more in [&[][..], &["--reverse"], &["--consistency", "stale"]] {
        let list = range(more);
        assert_eq!(list["revision"], revision_of(list["entries"].as_array().unwrap()));
        assert_eq!(list["more"], false);
    }
    let part = range(&["--limit", "72", "--reverse", "--keys"]);
    assert_eq!(part["entries"].as_array().unwrap().len(), 72);
    assert_eq!(part["entries"][0]["key"], "k/z");
    assert_eq!(part["entries"][0]["mod_revision"], part["revision"]);
    assert_eq!(part["more"], true);
    revision_of(&output(cluster, &["export"]).lines().map(json).collect::<Vec<_>>());

    let words = ["watch", "--prefix", "k/", "--present", "-o", "jsonl"];
    let mut watch = Running::start(command(cluster, &words).stdout(Stdio::piped()));
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let lines: Vec<Value> = lines.take(KEYS + 1).map(|line| json(&line.unwrap())).collect();
    assert_eq!(lines[KEYS]["revision"], revision_of(&lines[..KEYS]) + 1);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lists_are_of_one_revision_beside_writes_however_short_the_history() {
    for history_bytes in [1, 4 << 20] {
        let (cluster, client) = busy(history_bytes).await;
        let programs = async {
            revision_in(client.store().scan("k/").all().await.unwrap().iter());
            let mut following = client.store().follow("k/").await.unwrap();
            let revision = revision_in(following.entries().values());
            assert_eq!(following.changed().await.unwrap()[0].entry.mod_revision, revision + 1);
            let view = client.view("k/");
            view.ready().await.unwrap();
            assert_eq!(revision_in(view.entries().values()), view.revision());
        };
        timeout(TIMEOUT, programs).await.unwrap();
        tokio::task::spawn_blocking(move || commands_list_one_revision(&cluster)).await.unwrap();
    }
}

#[tokio::test]
async fn a_scan_that_outlasts_the_history_fails_as_compacted() {
    for history_bytes in [0, 4 << 20] {
        let (_cluster, client) = busy(history_bytes).await;
        let mut scan = client.store().scan("k/");
        let first = scan.next().await.unwrap().unwrap();
        assert_eq!(scan.revision(), first.mod_revision);
        let newer = client.put("other", "x").await.unwrap().revision;
        if history_bytes > 0 {
            client.compact(newer).await.unwrap();
        }
        std::assert_matches!(scan.all().await, Err(Error::Compacted { .. }));
    }
}

#[tokio::test]
async fn pages_over_http_are_of_the_revision_that_is_asked_for() {
    let (cluster, client) = busy(4 << 20).await;
    let page = |after: &str| {
        let url = format!(
            "http://{}/v1/kv?prefix=k/&limit=60&revision=2&after={after}",
            cluster.endpoint(1)
        );
        json(&http().get(url).call().unwrap().body_mut().read_to_string().unwrap())
    };
    let mut entries = page("")["entries"].as_array().unwrap().clone();
    client.put("k/n", "later").await.unwrap();
    let second = page(entries[59]["key"].as_str().unwrap());
    entries.extend_from_slice(second["entries"].as_array().unwrap());
    assert_eq!(second["revision"], revision_of(&entries));
    assert!(page("l")["entries"].as_array().unwrap().is_empty());
    client.compact(client.put("other", "x").await.unwrap().revision).await.unwrap();
    assert_eq!(page("")["code"], "compacted");
}
