//! Bounded logs on real processes: checkpoints, trimming, snapshots for lagging followers, and
//! recovery from them.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_client::Client;
use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::Status;

use crate::quorate;

mod memory;

/// A checkpoint after at most a thousand entries, a short tail and small files. No entries are kept
/// for absent nodes.
const SMALL: &str = "
segment_bytes = 1_048_576
[raft]
snapshot_entries = 1_000
trailing_entries = 100
catch_up_bytes = 0
";

/// Checkpoints have a low priority. After each, a node may wait nineteen times as long as it took.
const CHECKPOINT_TIME: Duration = Duration::from_secs(300);

/// Enough for [`all_trimmed`]. A slow node also makes checkpoints by time, so the last one may be
/// anywhere in the last thousand entries.
const VERSIONS: u32 = 23;

/// Writes `count` values of a kilobyte over a hundred keys.
async fn write(client: &Client, count: u32) {
    write_over(client, 0..count, 100).await;
}

/// Writes a 1 KB value for each number, spread over `keys` keys.
async fn write_over(client: &Client, numbers: Range<u32>, keys: u32) {
    let value = vec![b'v'; 1_000];
    for from in numbers.clone().step_by(200) {
        let writes = (from..numbers.end.min(from + 200))
            .map(|number| client.put(format!("key/{}", number % keys), value.clone()));
        for written in join_all(writes).await {
            written.unwrap();
        }
    }
}

/// Waits until every running node has dropped the first thousand entries.
async fn all_trimmed(cluster: &Cluster) {
    for id in cluster.ids().into_iter().filter(|id| cluster.is_started(*id)) {
        let trimmed = async || cluster.status(id).await.filter(|it| it.first_index > 1_000);
        wait_for("trimmed log", CHECKPOINT_TIME, trimmed).await;
    }
}

/// Writes each of a hundred keys [`VERSIONS`] times, and waits for trimmed logs.
async fn fill(cluster: &Cluster) {
    write(&cluster.client().await, VERSIONS * 100).await;
    all_trimmed(cluster).await;
}

async fn status_of(cluster: &Cluster, id: u64) -> Status {
    wait_for("status", TIMEOUT, async || cluster.status(id).await).await
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_log_is_trimmed_after_checkpoints_and_a_restart_loses_nothing() {
    let mut cluster = Cluster::start(quorate(), 3, SMALL);
    cluster.leader().await;
    let client = cluster.client().await;
    write(&client, 6_000).await;
    all_trimmed(&cluster).await;
    // A slow checkpoint postpones the next one, to at most four times as many entries.
    let short = wait_for("short logs", CHECKPOINT_TIME, async || {
        let statuses = cluster.statuses().await;
        let short = statuses.iter().all(|status| status.log_bytes < 6 << 20);
        (short && statuses.len() == 3).then_some(statuses)
    });
    for status in short.await {
        assert!(status.snapshot_index >= status.first_index - 1, "{status:?}");
        assert!(status.snapshot_bytes > 0);
    }
    let (last, before) = cluster.settled().await;
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.start_node(id);
    }
    // The nodes may agree before the new leader's first entry is applied, so wait for that entry.
    let after = wait_for("the new term's entry", TIMEOUT, async || {
        let (index, hash) = cluster.settled().await;
        (index > last).then_some(hash)
    });
    let after = after.await;
    assert_ne!(before, after, "a new term's entry counts");
    let again = cluster.client().await;
    for key in 0..100 {
        assert_eq!(again.get(format!("key/{key}")).await.unwrap().entry.unwrap().version, 60);
    }
    let log = cluster.log(1);
    assert!(log.contains("checkpoint: 100 keys"), "it did not load the checkpoint");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_that_was_away_too_long_catches_up_from_a_snapshot() {
    let mut cluster = Cluster::start(quorate(), 3, SMALL);
    let leader = cluster.leader().await;
    let away = (1..=3).find(|id| *id != leader).unwrap();
    let client = cluster.client().await;
    write(&client, 200).await;
    cluster.kill(away);
    fill(&cluster).await;
    cluster.start_node(away);
    cluster.settled().await;
    let status = status_of(&cluster, away).await;
    assert!(status.first_index > 1_000, "its log begins after the snapshot: {status:?}");
    // The installed snapshot survives a restart.
    cluster.kill(away);
    write(&client, 50).await;
    cluster.start_node(away);
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_is_not_ready_while_its_snapshot_is_on_the_way() {
    let mut cluster = Setup::new(quorate(), 3).more(SMALL).proxies(1).start();
    let leader = cluster.leader().await;
    let away = leader % 3 + 1;
    cluster.kill(away);
    write_over(&cluster.client().await, 0..2_500, 2_500).await;
    all_trimmed(&cluster).await;
    for id in (1..=3).filter(|id| *id != away) {
        cluster.net().change(Way::nodes(id, away), |rules| rules.bytes_per_second = Some(500_000));
    }
    cluster.start_node(away);
    wait_for("an offer", TIMEOUT, async || {
        cluster.last_lines(away, 100).contains("records from node").then_some(())
    })
    .await;
    let ready = async || cluster.status(away).await.filter(|status| status.not_ready.is_none());
    assert_eq!(wait_for("a ready node", Duration::from_secs(120), ready).await.keys, 2_500);
}

/// Keeps a follower away while 8 MB are written over `keys` keys; the leader keeps only 1 MB in
/// memory. Restarts the follower with `min_free_bytes`, and returns its log output once it has
/// caught up.
async fn log_after_an_absence(home: &str, keys: u32, min_free_bytes: u64) -> String {
    let small = SMALL.replace("catch_up_bytes = 0", "memory_bytes = 1_048_576");
    let mut cluster =
        Cluster::start(quorate(), 3, &format!("log = \"{home}\"\nmin_free_bytes = 0\n{small}"));
    let leader = cluster.leader().await;
    let away = (1..=3).find(|id| *id != leader).unwrap();
    let client = cluster.client().await;
    write_over(&client, 0..4_000, keys).await;
    let (left_at, _) = cluster.settled().await;
    cluster.kill(away);
    write_over(&client, 4_000..12_000, keys).await;
    wait_for("a checkpoint", CHECKPOINT_TIME, async || {
        let status = cluster.status(leader).await?;
        (status.snapshot_index > 11_000).then_some(())
    })
    .await;
    let kept = status_of(&cluster, leader).await;
    assert!(
        kept.first_index < left_at + 100,
        "the checkpoint holds it, and node {away} lacks it: {kept:?}"
    );
    cluster.edit_config("min_free_bytes = 0", &format!("min_free_bytes = {min_free_bytes}"));
    cluster.start_node(away);
    cluster.settled().await;
    if min_free_bytes == 0 {
        // All nodes now have the entries, so the logs can be trimmed.
        all_trimmed(&cluster).await;
    }
    cluster.log(away)
}

const INSTALLED: &str = "installed the snapshot";

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_gets_evicted_entries_from_the_leaders_disk() {
    assert!(!log_after_an_absence("segments", 12_000, 0).await.contains(INSTALLED));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_gets_evicted_entries_from_the_leaders_sled_log() {
    assert!(!log_after_an_absence("sled", 12_000, 0).await.contains(INSTALLED));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_gets_a_snapshot_if_that_is_smaller_than_the_missing_log() {
    let log = log_after_an_absence("segments", 100, 0).await;
    assert_eq!(log.matches(INSTALLED).count(), 1, "{log}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_without_room_for_the_state_gets_the_log() {
    let log = log_after_an_absence("segments", 100, 1 << 60).await;
    assert!(log.contains("too little space on the disk for the state"), "{log}");
    assert!(!log.contains(INSTALLED), "{log}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_damaged_checkpoint_is_moved_aside_and_the_state_comes_from_the_leader() {
    let mut cluster = Cluster::start(quorate(), 3, SMALL);
    let leader = cluster.leader().await;
    let victim = (1..=3).find(|id| *id != leader).unwrap();
    fill(&cluster).await;
    cluster.kill(victim);
    let state = cluster.dir.path().join(format!("n{victim}/state"));
    let db = state.join("db");
    let mut bytes = std::fs::read(&db).unwrap();
    bytes.iter_mut().step_by(97).for_each(|byte| *byte ^= 0x5a);
    std::fs::write(&db, bytes).unwrap();
    // While alone, the node reports that its state is missing. It then gets the state from the
    // others.
    let others = [1, 2, 3].into_iter().filter(|id| *id != victim);
    others.clone().for_each(|id| cluster.kill(id));
    cluster.start_node(victim);
    let alarms = async |expected: &[&str]| {
        let status = cluster.status(victim).await?;
        (status.alarms == expected).then_some(())
    };
    wait_for("alarm", TIMEOUT, async || alarms(&["lacks_state"]).await).await;
    others.for_each(|id| cluster.start_node(id));
    cluster.settled().await;
    wait_for("end of the alarm", TIMEOUT, async || {
        cluster.status(victim).await.filter(|it| it.alarms.is_empty())
    })
    .await;
    // sled either reports the damage or opens the database as empty. The node detects both.
    let log = cluster.log(victim);
    assert!(log.contains("gets the state from its leader"), "{log}");
    assert!(state.with_file_name("state.damaged-1").exists());
    let installed = log.contains("installed the snapshot");
    assert!(installed, "{log}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_whose_log_is_gone_does_not_start_from_its_checkpoint() {
    let mut cluster = Cluster::start(quorate(), 1, SMALL);
    cluster.leader().await;
    fill(&cluster).await;
    cluster.kill(1);
    let log = cluster.dir.path().join("n1/log");
    // The node's vote was in the log, so it could now vote twice in one term.
    let refused = |what: &str| {
        let node = Command::new(quorate())
            .args(["node", "--id", "1", "--config"])
            .arg(&cluster.config)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&node.stderr);
        assert_eq!(node.status.code(), Some(76), "{what}: {text}");
        assert!(text.contains("replace this node"), "{what}: {text}");
    };
    // The same holds for a node that joined: its log started empty, but the files existed.
    let identity = cluster.dir.path().join("n1/identity.toml");
    let began = std::fs::read_to_string(&identity).unwrap();
    let joined = began.replace("joined = false", "joined = true");
    assert_ne!(began, joined);
    std::fs::write(&identity, joined).unwrap();
    for file in std::fs::read_dir(&log).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    refused("a node that joined, without its log's files");
    std::fs::write(&identity, began).unwrap();
    refused("a node of the first start, without its log's files");
    std::fs::remove_dir_all(&log).unwrap();
    refused("without its log's directory");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_cluster_with_its_logs_in_sled_trims_them_and_survives_kills() {
    let mut cluster = Cluster::start(quorate(), 3, &format!("log = \"sled\"\n{SMALL}"));
    cluster.leader().await;
    fill(&cluster).await;
    cluster.settled().await;
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.start_node(id));
    has_everything(&cluster).await;
    // The log backend cannot be changed while a log exists.
    cluster.kill(1);
    let node = Command::new(quorate())
        .args(["node", "--id", "1", "--set", "storage.log=segments", "--config"])
        .arg(&cluster.config)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&node.stderr);
    assert_eq!(node.status.code(), Some(78), "{text}");
    assert!(text.contains("set it back to \"sled\""), "{text}");
}

/// A stopped cluster with checkpoints and trimmed logs.
async fn stopped(size: u64) -> Cluster {
    let mut cluster = Cluster::start(quorate(), size, SMALL);
    cluster.leader().await;
    fill(&cluster).await;
    cluster.settled().await;
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    cluster
}

async fn has_everything(cluster: &Cluster) {
    cluster.leader().await;
    let client = cluster.client().await;
    for key in 0..100 {
        assert_eq!(
            client.get(format!("key/{key}")).await.unwrap().entry.unwrap().version,
            u64::from(VERSIONS)
        );
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_interrupted_start_does_not_lose_the_clusters_state() {
    let mut cluster = stopped(1).await;
    let state = cluster.data_dir(1).join("state");
    File::create(state.join("snap.FFFFFFFFFFFFFFFF.generating")).unwrap();
    for _ in 0..2 {
        cluster.start_node(1);
        has_everything(&cluster).await;
        cluster.kill(1);
    }
    assert!(!cluster.data_dir(1).join("state.damaged-1").exists());
}

/// A defect could make all nodes mistake intact checkpoints for damaged ones.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_checkpoint_that_was_moved_aside_can_be_put_back_if_no_other_node_has_the_state() {
    for size in [1, 3] {
        let mut cluster = stopped(size).await;
        for id in cluster.ids() {
            let state = cluster.data_dir(id).join("state");
            let aside = cluster.data_dir(id).join("state.damaged-4");
            std::fs::rename(state, &aside).unwrap();
            File::create(aside.join("snap.FFFFFFFFFFFFFFFF.generating")).unwrap();
        }
        let dir = cluster.data_dir(1);
        let (code, said) = cluster.quorate(&["doctor", dir.to_str().unwrap()]).code_and_text();
        assert_eq!(
            (code, said.contains("state.damaged-4 holds the state")),
            (Some(76), true),
            "{said}"
        );
        let copy = cluster.copy_aside(1);
        let file = cluster.dir.path().join("rescued.backup");
        // The node that stopped last may have a longer log.
        let words = [
            "recover",
            "--force",
            "--from",
            copy.to_str().unwrap(),
            "--out",
            file.to_str().unwrap(),
        ];
        let (code, said) = cluster.quorate(&words).code_and_text();
        assert_eq!((code, said.contains("100 keys")), (Some(0), true), "{said}");
        for _ in 0..3 {
            cluster.start_all();
            has_everything(&cluster).await;
            cluster.settled().await;
            cluster.ids().into_iter().for_each(|id| cluster.kill(id));
        }
        assert_eq!(names(&dir, "state"), ["state"]);
    }
}

/// The names in a directory that start with `begin`.
fn names(dir: &Path, begin: &str) -> Vec<String> {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    let mut names: Vec<_> = names.filter(|name| name.starts_with(begin)).collect();
    names.sort();
    names
}

/// Changes a byte of a checkpoint's first piece.
fn spoil(state: &Path) {
    let db = sled::Config::new().path(state).segment_size(8 << 20).open().unwrap();
    let mut trees = db.tree_names().into_iter().filter(|name| name.starts_with(b"state-"));
    let tree = db.open_tree(trees.next().unwrap()).unwrap();
    let (key, mut piece) = tree.first().unwrap().unwrap();
    piece[100] ^= 1;
    tree.insert(key, piece).unwrap();
    db.flush().unwrap();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_cluster_of_one_keeps_a_damaged_state_and_its_log_until_it_is_repaired() {
    let mut cluster = stopped(1).await;
    let dir = cluster.data_dir(1);
    let whole = cluster.copy_aside(1);
    let segments = || names(&dir.join("log"), "0").into_iter().filter(|name| name.ends_with("wal"));
    let logged: Vec<_> = segments().collect();
    spoil(&dir.join("state"));
    for _ in 0..3 {
        cluster.start_node(1);
        assert_eq!(status_of(&cluster, 1).await.alarms, ["lacks_state"]);
        cluster.kill(1);
        assert_eq!(names(&dir, "state"), ["state", "state.damaged-1"]);
        assert!(segments().eq(logged.clone()));
    }
    std::fs::remove_dir_all(dir.join("state.damaged-1")).unwrap();
    std::fs::rename(whole.join("state"), dir.join("state.damaged-1")).unwrap();
    cluster.start_node(1);
    has_everything(&cluster).await;
}
