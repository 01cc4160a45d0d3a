//! Data stored by released versions must open without loss: data directories with either log
//! backend, and backups. `tests/released/README.md` describes the archives.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_etcd::messages::{RangeRequest, RangeResponse};
use quorate_harness::grpc::{Grpc, RANGE, all_keys};
use quorate_harness::json::b64;
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, Setup};
use quorate_protocol::hex::hex;
use quorate_protocol::wire::client::{Append, LeaseOp, Op, Success};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use crate::quorate;

mod etcd_flags;
mod etcd_load;
mod level_4;
mod queues;
mod status;
mod tokens;
pub(crate) mod upgrades;
mod version_0_2_0;
mod version_0_3_0;
mod version_0_4_0;

/// Describes one archived cluster.
struct Stored {
    /// The log backend, which is also the directory's name in the archive.
    log: &'static str,
    /// The last entry of each node's log, and the hash of the state there.
    ends: [(u64, &'static str); 3],
    /// The index in the reply to a session's last write, `append once x`.
    written_at: u64,
}

const SEGMENTS: Stored = Stored {
    log: "segments",
    ends: [(497, "60fd6051b46b7ef3"), (499, "fc875c42debe8eef"), (499, "fc875c42debe8eef")],
    written_at: 495,
};
const SLED: Stored = Stored { log: "sled", ends: [(497, "1aa0f10827e3ca86"); 3], written_at: 496 };

const KEYS: u64 = 356;
const REVISION: u64 = 491;
const SESSION: u64 = 3;
const LAST_WRITE: u64 = 490;

/// Extracts a directory or file from the archive into `to`.
fn unpack(version: &str, name: &str, to: &Path) {
    unpack_all(version, &[name], to);
}

fn unpack_all(version: &str, names: &[&str], to: &Path) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let archives = ["gz", "xz"].map(|kind| folder.join(format!("{version}.tar.{kind}")));
    let archive = archives.iter().find(|archive| archive.exists()).unwrap();
    let mut tar = Command::new("tar");
    let done = tar.arg("-xf").arg(archive).arg("-C").arg(to).args(names).status().unwrap();
    assert!(done.success(), "tar: {done}");
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Prepares a cluster on copies of the archived data, without starting it. The log has the members'
/// old addresses, so the configuration overrides them.
fn on_copies(version: &str, name: &str, folder: &str) -> Cluster {
    let log = if folder == "sled" { "sled" } else { "segments" };
    let cluster =
        Setup::new(quorate(), 3).named(name).more(&format!("log = \"{log}\"\n")).prepare();
    let mut text = std::fs::read_to_string(&cluster.config).unwrap();
    for id in cluster.ids() {
        let others = cluster.ids().into_iter().filter(|other| *other != id);
        let dial = others.map(|other| format!("{other} = \"{}\"", cluster.addresses_of(other).0));
        let dial = dial.collect::<Vec<_>>().join(", ");
        let dir = format!("data_dir = \"n{id}\"\n");
        text = text.replace(&dir, &format!("{dir}dial = {{ {dial} }}\n"));
    }
    std::fs::write(&cluster.config, text).unwrap();
    let copies = TempDir::new_in(cluster.dir.path()).unwrap();
    unpack(version, folder, copies.path());
    for id in cluster.ids() {
        let copy = copies.path().join(folder).join(format!("n{id}"));
        std::fs::rename(copy, cluster.data_dir(id)).unwrap();
    }
    cluster
}

/// The number and the digest of all keys at a revision; 0 is the newest. They are read by gRPC,
/// because so much JSON takes many seconds.
async fn digest(address: &str, revision: i64) -> Value {
    let node = Grpc::at(address).await;
    let call = node.start(RANGE, &RangeRequest { revision, ..all_keys() });
    let keys = call.only::<RangeResponse>().await.unwrap().kvs;
    let mut digest = Sha256::new();
    for it in &keys {
        let numbers = format!("{} {} {}", it.create_revision, it.mod_revision, it.version);
        digest.update(format!("{} {} {numbers}\n", b64(&it.key), b64(&it.value)));
    }
    json!({"count": keys.len(), "sha256": hex(&digest.finalize())})
}

/// All keys and values that were stored, as `quorate export` prints them.
fn keys() -> String {
    let dir = TempDir::new().unwrap();
    unpack("0.1.0", "keys.jsonl", dir.path());
    std::fs::read_to_string(dir.path().join("keys.jsonl")).unwrap()
}

/// Checks by hash that each node rebuilds the original state from its checkpoint and log.
fn each_node_holds_the_state(cluster: &Cluster, stored: &Stored) {
    let copies = TempDir::new().unwrap();
    unpack("0.1.0", stored.log, copies.path());
    for (id, (index, hash)) in cluster.ids().into_iter().zip(stored.ends) {
        let dir = copies.path().join(stored.log).join(format!("n{id}"));
        let backup = copies.path().join(format!("n{id}.backup"));
        // The cluster has gone on since.
        let words = ["--json", "recover", "--force", "--from", path(&dir), "--out", path(&backup)];
        let said = cluster.quorate(&words).success();
        let said: Value = serde_json::from_str(said.lines().next().unwrap()).unwrap();
        assert_eq!((&said["index"], &said["hash"]), (&index.into(), &hash.into()));
        assert_eq!((&said["revision"], &said["keys"]), (&REVISION.into(), &KEYS.into()));
    }
}

/// Resends the session's last write. It must get its original reply and not be executed again.
async fn retry(cluster: &Cluster, stored: &Stored) {
    let leader = cluster.leader().await;
    let (mut socket, session) =
        Socket::in_session(&cluster.addresses[&leader], Some(SESSION)).await;
    assert_eq!(session, SESSION);
    let append = Append { key: "once".into(), value: "x".into() };
    let reply = socket.ask(LAST_WRITE, Op::Append(append)).await.unwrap();
    let revision = REVISION;
    let index = stored.written_at;
    let length = 1;
    assert_eq!(reply, Success::Append { revision, index, length });
}

/// Updates the membership with the nodes' current addresses.
async fn move_members(cluster: &Cluster, options: &[&str]) {
    for id in cluster.ids() {
        let leader = cluster.leader().await;
        let (peer, client) = cluster.addresses_of(id);
        let leader = &cluster.addresses[&leader];
        let id = id.to_string();
        let set = ["member", "set", &id, "--peer", &peer, "--client", &client];
        cluster.quorate(&[&["--endpoints", leader][..], options, &set].concat()).success();
    }
}

async fn a_cluster_goes_on_with(stored: &Stored) {
    let mut cluster = on_copies("0.1.0", "bb", stored.log);
    each_node_holds_the_state(&cluster, stored);
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    retry(&cluster, stored).await;
    move_members(&cluster, &[]).await;
    assert_eq!(cluster.quorate(&["export"]).success(), keys());
    let client = cluster.client().await;
    assert_eq!(client.get("once").await.unwrap().revision, REVISION);
    assert_eq!(client.put("written/now", "more").await.unwrap().revision, REVISION + 1);
    cluster.settled().await;
    cluster.restart_all();
    retry(&cluster, stored).await;
    let client = cluster.client().await;
    let kept = client.get("written/now").await.unwrap();
    assert_eq!((kept.entry.unwrap().value, kept.revision), ("more".into(), REVISION + 1));
    assert!(client.delete("written/now").await.unwrap().deleted);
    assert_eq!(cluster.quorate(&["export"]).success(), keys());
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_cluster_goes_on_with_what_0_1_0_stored() {
    a_cluster_goes_on_with(&SEGMENTS).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_cluster_whose_log_is_in_sled_goes_on_with_what_0_1_0_stored() {
    a_cluster_goes_on_with(&SLED).await;
}

#[tokio::test]
async fn a_store_without_times_records_them_from_now_on() {
    let mut cluster = on_copies("0.1.0", "bb", SEGMENTS.log);
    cluster.start_all();
    cluster.client().await.put("timed", "value").await.unwrap();
    cluster.settled().await;
    let history = cluster.quorate(&["--json", "history", "timed"]).success();
    let history: Value = serde_json::from_str(&history).unwrap();
    assert!(history["changes"][0]["time"].is_string(), "{history}");
}

/// Extracts a backup from the archive into `dir` and returns its path.
fn backup(stored: &Stored, dir: &TempDir) -> PathBuf {
    let name = format!("{}.backup", stored.log);
    unpack("0.1.0", &name, dir.path());
    dir.path().join(name)
}

#[tokio::test]
async fn a_new_cluster_begins_with_a_backup_of_0_1_0() {
    let dir = TempDir::new().unwrap();
    for stored in [SEGMENTS, SLED] {
        let file = backup(&stored, &dir);
        let mut cluster = Setup::new(quorate(), 1).prepare();
        let said = cluster.quorate(&["--json", "backup", "verify", path(&file)]).success();
        let said: Value = serde_json::from_str(&said).unwrap();
        assert_eq!((&said["verified"], &said["keys"]), (&true.into(), &KEYS.into()));
        assert_eq!(said["revision"], REVISION);
        cluster.quorate(&["restore", path(&file)]).success();
        cluster.start_node(1);
        cluster.leader().await;
        assert_eq!(cluster.quorate(&["export"]).success(), keys(), "{}", stored.log);
        let client = cluster.client().await;
        assert!(client.put("written/now", "more").await.unwrap().revision > REVISION);
    }
}

/// The missing member cannot come back with version 0.1.0: the others would refuse it.
#[tokio::test]
async fn a_store_of_0_1_0_gets_its_number_and_leases_while_a_member_is_down() {
    let mut cluster = on_copies("0.1.0", "bb", "segments");
    cluster.start_node(1);
    cluster.start_node(2);
    let leader = cluster.leader_of(&[1, 2]).await;
    let (mut socket, session) = Socket::in_session(cluster.endpoint(leader), None).await;
    assert!(session >= 1 << 52, "session {session} has no random number");
    let grant = Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms: 1_000 });
    socket.ask(1, grant).await.unwrap();
    assert_ne!(cluster.status(leader).await.unwrap().store, 0);
}
