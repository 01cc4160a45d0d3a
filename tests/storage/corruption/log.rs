//! Damage in the log of a single node, which has no other node to ask.

use quorate_harness::cluster::flip;
use quorate_harness::wait_until;

use super::*;
use crate::quorate;

const KEYS: [&str; 3] = ["early", "large", "newest"];

fn value(key: &str) -> String {
    format!("<{key}>{}", "v".repeat(if key == "large" { 200_000 } else { 20 }))
}

/// A running node with the keys, and the only segment of its log.
async fn single_node() -> (Cluster, PathBuf) {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for key in KEYS {
        client.put(key, value(key)).await.unwrap();
    }
    let segment = cluster.data_dir(1).join("log/00000000000000000001.wal");
    (cluster, segment)
}

/// Flips a bit in each of the first `bytes` bytes of a key's value.
fn damage(segment: &Path, key: &str, bytes: usize) {
    let text = format!("<{key}>");
    let file = std::fs::read(segment).unwrap();
    let place = file.windows(text.len()).position(|it| it == text.as_bytes()).unwrap();
    (place..place + bytes).for_each(|place| flip(segment, place));
}

async fn assert_starts_with_all_keys(cluster: &mut Cluster) {
    cluster.start_node(1);
    let client = cluster.client().await;
    for key in KEYS {
        assert!(client.get(key).await.unwrap().entry.unwrap().value == value(key), "{key}");
    }
}

/// Checks that `doctor` accepts the stopped node, and `recover` saves all. Returns what `doctor` says.
fn examine(cluster: &Cluster) -> String {
    let (dir, saved) = (cluster.data_dir(1), cluster.dir.path().join("saved"));
    let (dir, saved) = (dir.to_str().unwrap(), saved.to_str().unwrap());
    let said = cluster.quorate(&["recover", "--from", dir, "--out", saved]).success();
    assert!(said.contains("3 keys"), "{said}");
    cluster.quorate(&["doctor", dir]).success()
}

#[tokio::test]
async fn flipped_bits_in_the_header_a_large_record_and_the_newest_write_cost_nothing() {
    let (mut cluster, segment) = single_node().await;
    cluster.kill(1);
    flip(&segment, 20);
    KEYS.iter().for_each(|key| damage(&segment, key, 1));
    let said = examine(&cluster);
    assert_eq!(said.matches("has a flipped bit").count(), 4, "{said}");
    assert_starts_with_all_keys(&mut cluster).await;
    cluster.kill(1);
    let said = cluster.quorate(&["doctor", cluster.data_dir(1).to_str().unwrap()]).success();
    assert!(said.contains("nothing is wrong"), "{said}");
}

#[tokio::test]
async fn a_start_passes_over_damage_that_its_checkpoint_covers_and_then_drops_the_file() {
    let (mut cluster, segment) = single_node().await;
    cluster.quorate(&["snapshot"]).success();
    assert_eq!(cluster.stop(1), Some(0));
    damage(&segment, "early", 20);
    let said = examine(&cluster);
    assert!(said.contains("The checkpoint covers that part"), "{said}");
    assert_starts_with_all_keys(&mut cluster).await;
    wait_until("the trim", || !segment.exists());
    cluster.kill(1);
    assert_starts_with_all_keys(&mut cluster).await;
}

/// The checkpoint has every write, but no file proves that.
#[tokio::test]
async fn recover_does_not_claim_that_writes_are_missing_if_it_knows_of_none() {
    let (mut cluster, segment) = single_node().await;
    cluster.quorate(&["snapshot"]).success();
    cluster.kill(1);
    let mut bytes = std::fs::read(&segment).unwrap();
    let newest = bytes.windows(8).position(|it| it == b"<newest>").unwrap();
    bytes[newest / 512 * 512..].fill(0);
    std::fs::write(&segment, bytes).unwrap();
    let (dir, saved) = (cluster.data_dir(1), cluster.dir.path().join("saved"));
    let words = ["recover", "--from", dir.to_str().unwrap(), "--out", saved.to_str().unwrap()];
    let (code, said) = cluster.quorate(&words).code_and_text();
    assert!(said.contains("3 keys") && !said.contains("are missing"), "{said}");
    assert!(code == Some(76) && said.contains("may be missing"), "{said}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_scrub_answers_damage_that_no_checkpoint_covers_with_a_checkpoint() {
    let (mut cluster, segment) = single_node().await;
    damage(&segment, "newest", 20);
    wait_for("the trim", 3 * TIMEOUT, async || (!segment.exists()).then_some(())).await;
    let events = cluster.quorate(&["events"]).success();
    assert!(events.contains("is damaged, and a checkpoint will replace it"), "{events}");
    wait_for("no alarm", TIMEOUT, async || {
        cluster.status(1).await.filter(|it| !it.has_alarm("cannot_restart"))
    })
    .await;
    cluster.kill(1);
    assert_starts_with_all_keys(&mut cluster).await;
}
