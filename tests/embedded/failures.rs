//! A fatal error ends the node. The program goes on, and can start the node again.

use std::assert_matches;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_client::{Admin, NodeId, Op, Put, Safety, Store};
use quorate_harness::disk::{Disk, Shim};
use quorate_harness::{Setup, wait_for, wait_until};
use quorate_node::{Config, Ended, ErrorKind, Leadership, Node};
use quorate_sync::Published;
use tempfile::TempDir;

use crate::process::{held, own_process, passes, wait_for_at_most};
use crate::{TIMEOUT, quorate, refusal, start_all};

/// Runs `scenario` in a child process, whose disk the scenario can break. Then checks in this
/// process that the data has every increment of `count` that the child acknowledged.
async fn with_failing_disk(scenario: impl AsyncFnOnce(&Disk, &Path) -> i64) {
    let Some(mut command) = own_process() else {
        let disk = Disk::of_this_process().unwrap();
        return println!("acknowledged {} ", scenario(&disk, disk.root()).await);
    };
    let dir = TempDir::new().unwrap();
    let data = dir.path().canonicalize().unwrap().join("data");
    let shim = Shim::compile().unwrap();
    shim.load_into(&mut command, &Disk::new(&dir.path().join("faults"), &data));
    let out = passes(command).out;
    let (_, rest) = out.split_once("acknowledged ").unwrap();
    let acknowledged: i64 = rest.split(' ').next().unwrap().parse().unwrap();
    let node = Node::start(Config::alone(data)).await.unwrap();
    let stored = node.client().await.unwrap().store().increment("count", 0).await.unwrap();
    // The write that was in flight may have reached the disk.
    assert!([acknowledged, acknowledged + 1].contains(&stored), "{acknowledged}, {stored}");
}

/// Increments `count` until the node ends, and calls `fault` partway through. Returns how many
/// increments were acknowledged.
async fn write_until_the_end(node: &Node, store: &Store, fault: impl FnOnce()) -> i64 {
    let mut count = store.increment("count", 1).await.unwrap();
    fault();
    let writing = async {
        while store.put("ballast", [7; 20_000]).await.is_ok()
            && let Ok(sum) = store.increment("count", 1).await
        {
            count = sum;
        }
        std::future::pending().await
    };
    let ended = async { tokio::select!(ended = node.ended() => ended, never = writing => never) };
    tokio::time::timeout(TIMEOUT, ended).await.unwrap();
    count
}

/// A connection on which the node has answered.
fn open_connection(node: &Node) -> TcpStream {
    let mut connection = TcpStream::connect(node.address()).unwrap();
    connection.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    assert!(connection.read(&mut [0; 4096]).unwrap() > 0);
    connection
}

/// Checks what holds after every fatal error.
async fn assert_halted(node: &Node, mut connection: TcpStream) {
    drop(connection.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    let answer = connection.read(&mut [0; 4096]).map_err(|error| error.kind());
    let is_closed = matches!(answer, Ok(0) | Err(std::io::ErrorKind::ConnectionReset));
    assert!(is_closed, "the node has answered, or kept the connection: {answer:?}");
    wait_until("closed port", || TcpStream::connect(node.address()).is_err());
    assert_eq!(node.leadership(), Leadership::default());
    assert_eq!(node.health().await.unwrap_err().kind(), ErrorKind::Ended);
    assert_eq!(node.ready().await.unwrap_err().kind(), ErrorKind::Ended);
    assert_eq!(node.stop().await, node.ended().await);
    let other = Node::start(Config::temporary().unwrap()).await.unwrap();
    other.client().await.unwrap().put("the program", "goes on").await.unwrap();
}

/// Runs a single node until `fault` ends it. Returns why it ended, and how many increments it
/// acknowledged.
async fn halt(config: Config, fault: impl FnOnce()) -> (Ended, i64) {
    let node = Node::start(config).await.unwrap();
    let store = node.client().await.unwrap().store();
    let connection = open_connection(&node);
    let count = write_until_the_end(&node, &store, fault).await;
    assert_halted(&node, connection).await;
    (node.ended().await, count)
}

/// Restarts a node that has failed, and checks that it has all the increments that it acknowledged.
async fn assert_restarts(config: Config, acknowledged: i64) {
    let node = Node::start(config).await.unwrap();
    let stored = node.client().await.unwrap().store().increment("count", 0).await.unwrap();
    assert!([acknowledged, acknowledged + 1].contains(&stored), "{acknowledged}, {stored}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_failing_sync_ends_the_node_and_is_not_acknowledged() {
    with_failing_disk(async |disk, dir| {
        let (ended, count) = halt(Config::alone(dir), || disk.fail_syncs(i64::MAX)).await;
        assert_matches!(&ended, Ended::Disk(why) if why.contains("Input/output"));
        assert_eq!(count, 1);
        let (kind, text) = refusal(Config::alone(dir)).await;
        assert!(kind == ErrorKind::Disk && text.contains("Input/output"), "{text}");
        disk.heal();
        assert_restarts(Config::alone(dir), count).await;
        count
    })
    .await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_full_disk_ends_the_node_and_loses_nothing() {
    with_failing_disk(async |disk, dir| {
        let (ended, count) = halt(Config::alone(dir), || disk.space(Some(1 << 20))).await;
        assert_matches!(&ended, Ended::Disk(why) if why.contains("No space left"));
        disk.heal();
        assert_restarts(Config::alone(dir), count).await;
        count
    })
    .await;
}

fn log_has(dir: &Path, text: &str) -> bool {
    let files = std::fs::read_dir(dir.join("log")).unwrap().flatten();
    let mut contents = files.map(|file| std::fs::read(file.path()).unwrap());
    contents.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

/// Opens a watch of etcd's API and a download of a backup, and reads neither.
fn open_streams(node: &Node) -> [TcpStream; 2] {
    let watch = r#"{"create_request": {"key": "YmFsbGFzdA=="}}"#;
    [("POST /v3/watch", watch), ("GET /v1/backup", "")].map(|(line, body)| {
        let mut connection = open_connection(node);
        let headers = format!("Host: localhost\r\nContent-Length: {}", body.len());
        write!(connection, "{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").unwrap();
        connection
    })
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn failures_and_restarts_of_a_busy_node_leave_no_thread_or_descriptor() {
    with_failing_disk(async |disk, dir| {
        let fail_and_heal = async |config: Config, round: u32| {
            let fault = || match round % 3 {
                0 => disk.fail_syncs(i64::MAX),
                1 => disk.fail_writes(i64::MAX),
                _ => disk.space(Some(3 << 20)),
            };
            let node = Node::start(config.set("raft.snapshot_bytes", 1 << 20)).await.unwrap();
            // A client with a session would resend its last write once the node is restarted.
            let store = node.client_builder().sessionless(true).start().unwrap().store();
            let _watch = store.watch("").await.unwrap();
            let _streams = open_streams(&node);
            let count = write_until_the_end(&node, &store, fault).await;
            disk.heal();
            count
        };
        let before = held();
        let mut counts = [0; 2];
        let in_sled = Config::alone(dir.join("second")).set("storage.log", "sled");
        for round in 0..6 {
            for (config, count) in
                [Config::alone(dir), in_sled.clone()].into_iter().zip(&mut counts)
            {
                let earlier = std::mem::replace(count, fail_and_heal(config, round).await);
                assert!(*count > earlier, "an acknowledged increment is lost");
            }
        }
        wait_for_at_most(&before).await;
        counts[0]
    })
    .await;
}

/// A logger that panics once, at the next message with the chosen words. The node logs on its own
/// threads, so that is a panic inside the node.
struct Trap(LazyLock<Published<Option<&'static str>>>);

static TRAP: Trap = Trap(LazyLock::new(Published::default));

impl Trap {
    fn set(&'static self, words: &'static str) {
        log::set_logger(self).unwrap();
        log::set_max_level(log::LevelFilter::Trace);
        self.0.set(Some(words));
    }
}

impl log::Log for Trap {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let text = record.args().to_string();
        let is_sprung = self.0.update(|set| set.take_if(|words| text.contains(*words))).is_some();
        assert!(!is_sprung, "the trap");
    }

    fn flush(&self) {}
}

async fn panics_at(words: &'static str, config: Config) {
    if let Some(command) = own_process() {
        return drop(passes(command));
    }
    let (ended, count) = halt(config.clone(), || TRAP.set(words)).await;
    assert_matches!(&ended, Ended::Broken(why) if why.contains("the trap"));
    assert_restarts(config, count).await;
    // This would wait for ever if a thread had stopped inside the hook.
    std::panic::set_hook(std::panic::take_hook());
}

#[tokio::test]
async fn a_panic_on_the_log_thread_ends_the_node() {
    panics_at("staged", Config::temporary().unwrap()).await;
}

#[tokio::test]
async fn a_panic_in_the_state_machine_ends_the_node() {
    panics_at("applied", Config::temporary().unwrap()).await;
}

#[tokio::test]
async fn a_panic_on_the_checkpoint_thread_ends_the_node() {
    let config = Config::temporary().unwrap().set("raft.snapshot_bytes", 1 << 20);
    // Emptying a small cache would be most of this thread's work, at a low priority.
    panics_at("checkpoint:", config.set("storage.sled_cache_bytes", 64 << 20)).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_failed_node_whose_disk_hangs_is_reported_and_keeps_its_directory_until_it_answers() {
    with_failing_disk(async |disk, dir| {
        let node = Node::start(Config::alone(dir)).await.unwrap();
        let client = node.client_builder().sessionless(true).start().unwrap();
        client.increment("count", 1).await.unwrap();
        let connection = open_connection(&node);
        disk.stall(true);
        drop(client.submit(Op::Put(Put { key: "held up".into(), ..Put::default() }), None));
        wait_for("write", TIMEOUT, async || log_has(dir, "held up").then_some(())).await;
        TRAP.set("node: stopping");
        let ended = tokio::time::timeout(TIMEOUT, node.stop()).await.unwrap();
        assert_matches!(ended, Ended::Broken(_));
        assert_eq!(refusal(Config::alone(dir)).await.0, ErrorKind::DataInUse);
        disk.heal();
        assert_halted(&node, connection).await;
        wait_until("free directory", || !quorate_store::locks::is_locked(dir));
        assert_restarts(Config::alone(dir), 1).await;
        1
    })
    .await;
}

#[tokio::test]
async fn a_removed_node_lets_go_although_a_checkpoint_waits_for_space() {
    let mut configs = Config::temporary_cluster(3).unwrap();
    configs[2] = configs[2].clone().set("storage.min_free_bytes", 1_u64 << 40);
    let nodes = start_all(&configs).await;
    let own = nodes[2].client_builder().pinned(true).connect().await.unwrap();
    // A node that has applied nothing needs no checkpoint, and answers at once.
    let has_applied = async || (own.status().await.ok()?.applied_index > 0).then_some(());
    wait_for("applied entry", TIMEOUT, has_applied).await;
    own.call(Op::Admin(Admin::Snapshot), Some(Duration::from_secs(1))).await.unwrap_err();
    let client = nodes[0].client().await.unwrap().with_deadline(TIMEOUT);
    client.remove_member(NodeId(3), Safety::Forced).await.unwrap();
    assert_eq!(tokio::time::timeout(TIMEOUT, nodes[2].ended()).await.unwrap(), Ended::Removed);
    let refused = Node::start(configs[2].clone()).await.err().map(|error| error.kind());
    assert_ne!(refused, Some(ErrorKind::DataInUse));
}

#[tokio::test]
async fn a_panic_during_the_start_is_an_error() {
    if let Some(command) = own_process() {
        return drop(passes(command));
    }
    TRAP.set("log: new");
    let (kind, text) = refusal(Config::temporary().unwrap()).await;
    assert!(kind == ErrorKind::Internal && text.contains("the trap"), "{text}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn the_client_of_a_leader_that_fails_goes_on_with_the_other_members() {
    let Some(mut command) = own_process() else {
        let disk = Disk::of_this_process().unwrap();
        let config = Config::load(disk.root().join("../config.toml")).unwrap();
        let nodes = start_all(&[1, 2, 3].map(|id| config.clone().node(id))).await;
        let client = nodes[0].client().await.unwrap();
        let leads = async || (client.status().await.ok()?.leader?.id.0 == 1).then_some(());
        wait_for("lead of node 1", TIMEOUT, leads).await;
        for count in 1..=100 {
            if count == 50 {
                disk.fail_syncs(i64::MAX);
            }
            assert_eq!(client.store().increment("count", 1).await.unwrap(), count);
        }
        assert_matches!(nodes[0].ended().await, Ended::Disk(_));
        disk.heal();
        let again = start_all(&[config.node(1)]).await;
        let own = again[0].client_builder().pinned(true).start().unwrap();
        let has_all =
            async || own.get_stale("count").await.ok()?.entry.filter(|it| it.value == "100");
        return drop(wait_for("the last increment on node 1", TIMEOUT, has_all).await);
    };
    let cluster = Setup::new(quorate(), 3).prepare();
    cluster.edit_config("id = 1\n", "id = 1\npriority = 1\n");
    std::fs::create_dir_all(cluster.data_dir(1)).unwrap();
    let shim = Shim::compile().unwrap();
    let disk = Disk::new(&cluster.dir.path().join("faults"), &cluster.data_dir(1));
    shim.load_into(&mut command, &disk);
    passes(command);
}
