//! Running nodes find a wrong state by comparing, and damaged files by reading them again.

use std::os::unix::fs::FileExt;

use quorate_harness::raw::http;
use quorate_harness::wait_until;
use quorate_protocol::types::Payload;
use quorate_protocol::wire::client::{Admin, Status};
use quorate_state::kv::{CheckpointStore, StateMachine};
use quorate_store::checkpoint::SledCheckpoints;
use quorate_store::data_dir::DataDir;
use quorate_store::startup_check::StartupExaminer;
use rustix::process::Signal;

use super::*;
use crate::quorate;

const FILE: &str = "quarantine.toml";

async fn three_nodes() -> Cluster {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("balance", "right").await.unwrap();
    cluster.settled().await;
    cluster
}

/// Gives the stopped node 1 a valid checkpoint in which the put was executed with another value.
fn execute_wrongly(cluster: &Cluster) {
    let dir = cluster.data_dir(1);
    let data = DataDir::look(&dir).unwrap();
    let log = StartupExaminer::offline(&data).log(quorate_core::wal::Keep::ALL).unwrap().unwrap();
    let mut state = StateMachine::new();
    for mut entry in log.found().entries.clone() {
        if let Payload::Command(command) = &mut entry.payload
            && let Some(at) = command.windows(5).position(|it| it == b"right")
        {
            *command = [&command[..at], b"wrong", &command[at + 5..]].concat().into();
        }
        state.apply(&entry);
        if state.summary().keys > 0 {
            break;
        }
    }
    SledCheckpoints::open(&dir.join("state"), 1 << 20).unwrap().0.save(state, None).unwrap();
    drop(data);
    wait_until("free locks", || !quorate_store::locks::is_locked(&dir));
}

async fn alarm(cluster: &Cluster, id: u64, name: &str) -> Status {
    // The scrub needs two passes, with a pause before each.
    wait_for(name, 3 * TIMEOUT, async || cluster.status(id).await.filter(|it| it.has_alarm(name)))
        .await
}

fn stale_read(cluster: &Cluster) -> (u16, String) {
    http(cluster.endpoint(1), "GET /v1/kv/balance?consistency=stale", b"").unwrap()
}

async fn assert_healed(cluster: &Cluster) {
    alarm(cluster, 1, "state_replaced").await;
    cluster.settled().await;
    wait_until("the right value", || stale_read(cluster).1.contains("right"));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wrong_leader_only_warns_until_a_majority_outvotes_it() {
    let mut cluster = three_nodes().await;
    stop(&mut cluster);
    execute_wrongly(&cluster);
    (1..=2).for_each(|id| cluster.start_node(id));
    while cluster.leader().await != 1 {
        cluster.quorate(&["leader", "transfer", "--to", "1"]);
    }
    for id in 1..=2 {
        assert!(!alarm(&cluster, id, "states_differ").await.has_alarm("state_wrong"));
    }
    cluster.client().await.put("during", "the warning").await.unwrap();
    assert!(stale_read(&cluster).1.contains("wrong"));

    cluster.start_node(3);
    assert_healed(&cluster).await;
    let events = cluster.quorate(&["events"]).success();
    let kept = events.split_once("has kept its wrong state as ").expect(&events).1;
    let kept = kept.lines().next().unwrap().trim().trim_end_matches('.');
    assert!(cluster.quorate(&["export", "--from", kept]).success().contains("wrong"));
    let (_, said) = cluster.quorate(&["doctor"]).code_and_text();
    assert!(said.contains("n1 had a wrong state") && !said.contains("nothing is wrong"), "{said}");
    std::fs::remove_file(cluster.data_dir(1).join(FILE)).unwrap();
    let is_calm = |it: &Status| it.alarms.iter().all(|alarm| !alarm.starts_with("state"));
    wait_for("no alarm", TIMEOUT, async || {
        cluster.statuses().await.iter().all(is_calm).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_is_wrong_twice_serves_nothing_until_an_operator_allows_it() {
    let mut cluster = three_nodes().await;
    for expected in ["state_replaced", "state_wrong"] {
        cluster.stop(1);
        execute_wrongly(&cluster);
        cluster.start_node(1);
        alarm(&cluster, 1, expected).await;
    }
    let (code, said) = cluster.quorate(&["doctor"]).code_and_text();
    assert!(code != Some(0) && said.contains("for the second time"), "{said}");
    stop(&mut cluster);
    let dir = cluster.data_dir(1);
    let saved = cluster.dir.path().join("saved");
    let (dir_name, saved) = (dir.to_str().unwrap(), saved.to_str().unwrap());
    let (code, said) = cluster.quorate(&["doctor", dir_name]).code_and_text();
    assert!(code == Some(76) && said.contains("state is wrong"), "{said}");
    let said = cluster.quorate(&["recover", "--from", dir_name, "--out", saved, "--force"]).err;
    assert!(said.contains("state is wrong"), "{said}");

    cluster.start_node(1);
    alarm(&cluster, 1, "state_wrong").await;
    assert_eq!(stale_read(&cluster).0, 503);
    for (request, body) in [
        ("GET /readyz", ""),
        ("GET /v1/top", ""),
        ("GET /v1/backup?consistency=stale", ""),
        ("POST /v3/kv/range", r#"{"key":"YmFsYW5jZQ==","serializable":true}"#),
    ] {
        let answer = http(cluster.endpoint(1), request, body.as_bytes()).unwrap();
        assert_eq!(answer.0, 503, "{request}: {}", answer.1);
    }
    cluster.start_node(2);
    let client = cluster.client().await;
    client.put("with", "its vote").await.unwrap();
    assert_eq!(client.get("balance").await.unwrap().entry.unwrap().value, "right");
    let said = |words: &[&str]| cluster.quorate(words).code_and_text().1;
    wait_until("a status in which writes go on", || !said(&["status"]).contains("writes wait"));
    wait_until("a refused transfer", || {
        said(&["leader", "transfer", "--to", "1"]).contains("cannot lead")
    });
    std::fs::remove_file(dir.join(FILE)).unwrap();
    cluster.start_node(3);
    assert_healed(&cluster).await;
}

/// Flips a bit of `text` without replacing the file, which the node would notice at once.
pub(super) fn rot(path: &Path, text: &str) {
    let bytes = std::fs::read(path).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    for (place, _) in bytes.windows(text.len()).enumerate().filter(|(_, it)| *it == text.as_bytes())
    {
        file.write_all_at(&[bytes[place] ^ 1], place as u64).unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_scrub_repairs_a_value_file_before_a_restart_needs_it() {
    let Stopped { mut cluster, dir, .. } = Stopped::new(1, "segments").await;
    cluster.start_node(1);
    cluster.leader().await;
    let values = dir.join("state/values");
    let names: Vec<PathBuf> = files(&values).into_keys().collect();
    names.iter().for_each(|name| rot(&values.join(name), "<004>"));
    alarm(&cluster, 1, "values_damaged").await;
    let damaged = |name: &PathBuf| {
        std::fs::read(values.join(name)).is_ok_and(|it| it.windows(5).any(|it| it == b"=004>"))
    };
    let names: Vec<PathBuf> = names.into_iter().filter(damaged).collect();
    wait_until("new files", || names.iter().all(|name| !values.join(name).exists()));
    cluster.restart_all();
    assert_eq!(keys(&cluster).await.len(), KEYS);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_damaged_checkpoint_is_replaced_and_its_alarm_ends() {
    let mut stopped = Stopped::new(1, "segments").await;
    stopped.cluster.start_node(1);
    stopped.cluster.leader().await;
    rot(&stopped.dir.join("state/db"), "<041>");
    alarm(&stopped.cluster, 1, "damage_found").await;
    let (code, said) = stopped.cluster.quorate(&["doctor"]).code_and_text();
    assert!(code != Some(0) && said.contains("quorate backup save FILE"), "{said}");
    stopped.cluster.quorate(&["backup", "save", &stopped.backup()]).success();
    assert_eq!(stopped.restored_keys().await.len(), KEYS);
    let cluster = &mut stopped.cluster;
    wait_for("no alarm", 3 * TIMEOUT, async || {
        cluster.status(1).await.filter(|it| !it.has_alarm("damage_found"))
    })
    .await;
    cluster.restart_all();
    assert_eq!(keys(cluster).await.len(), KEYS);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_is_stopped_replaces_its_damaged_checkpoint_first() {
    let Stopped { mut cluster, dir, .. } = Stopped::new(1, "segments").await;
    cluster.start_node(1);
    cluster.leader().await;
    rot(&dir.join("state/db"), "<041>");
    alarm(&cluster, 1, "damage_found").await;
    cluster.signal(1, Signal::TERM);
    assert_eq!(cluster.exit_code(1, TIMEOUT).await, 0);
    cluster.start_node(1);
    assert_eq!(keys(&cluster).await.len(), KEYS);
}

/// Flips a bit of each of `texts` in a record that only the leader's disk has, and starts a follower
/// that needs it. Returns the cluster, once that has caught up, and the leader.
async fn follower_needs_a_damaged_record(texts: &[&str]) -> (Cluster, u64) {
    let settings = "segment_bytes = 1_048_576\n[raft]\nsnapshot_bytes = 1_048_576\n";
    let mut cluster = Cluster::start(quorate(), 3, settings);
    cluster.settled().await;
    cluster.kill(3);
    cluster.client().await.put("balance", "right").await.unwrap();
    // After a restart, the entries that a checkpoint covers are only on disk.
    for id in 1..=2 {
        let has_all = |it: &Status| it.keys == 1 && it.snapshot_index == it.last_index;
        wait_for("a checkpoint", TIMEOUT, async || {
            cluster.ask(id, Admin::Snapshot);
            cluster.status(id).await.filter(has_all)
        })
        .await;
    }
    (1..=2).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.start_node(id));
    let leader = cluster.leader().await;
    let log = cluster.data_dir(leader).join("log");
    for text in texts {
        files(&log).into_keys().for_each(|name| rot(&log.join(name), text));
    }
    cluster.start_node(3);
    cluster.settled().await;
    (cluster, leader)
}

#[tokio::test]
async fn a_leader_corrects_a_bit_in_the_record_that_it_reads_for_a_follower() {
    let (cluster, leader) = follower_needs_a_damaged_record(&["balance"]).await;
    wait_until("the report", || cluster.log(leader).contains("has a flipped bit at byte"));
    assert!(!cluster.log(leader).contains("gets a snapshot instead"));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_drops_its_damaged_segment_without_any_write_and_can_restart() {
    let (mut cluster, leader) = follower_needs_a_damaged_record(&["balance", "lance"]).await;
    let segment = cluster.data_dir(leader).join("log/00000000000000000001.wal");
    wait_until("the trim", || !segment.exists());
    wait_for("no alarm", TIMEOUT, async || {
        cluster.status(leader).await.filter(|it| !it.has_alarm("cannot_restart"))
    })
    .await;
    cluster.restart_all();
    cluster.settled().await;
    assert!(stale_read(&cluster).1.contains("right"));
}
