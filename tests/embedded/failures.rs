//! A fatal error ends the node, and the program goes on.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use quorate_client::Store;
use quorate_harness::disk::{Disk, Shim};
use quorate_harness::{Setup, wait_until};
use quorate_node::{Config, Ended, ErrorKind, Node};
use tempfile::TempDir;

use crate::process::{own_process, passes};
use crate::{PATIENCE, quorate, refusal, start_all};

/// Runs `scenario` in a process whose disk it can break. Then checks in this process that the data
/// has every increment of `count` that was acknowledged there.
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

/// Increments `count` until the node ends, and calls `fault` on the way. Returns how many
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
    tokio::time::timeout(PATIENCE, ended).await.unwrap();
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
async fn assert_halted(node: &Node, config: Config, mut connection: TcpStream) {
    connection.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    connection.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    let answer = connection.read(&mut [0; 4096]).map_err(|error| error.kind());
    assert_eq!(answer, Err(std::io::ErrorKind::WouldBlock), "the node is not silent");
    wait_until("closed port", || TcpStream::connect(node.address()).is_err());
    assert_eq!(node.ready().await.unwrap_err().kind(), ErrorKind::Ended);
    assert_eq!(node.stop().await, node.ended().await);
    assert_eq!(refusal(config).await.0, ErrorKind::DataInUse);
    let other = Node::start(Config::temporary().unwrap()).await.unwrap();
    other.client().await.unwrap().put("the program", "goes on").await.unwrap();
}

/// Runs a lone node into a fault, and returns why it ended and how many increments it acknowledged.
async fn halt(config: Config, fault: impl FnOnce()) -> (Ended, i64) {
    let node = Node::start(config.clone()).await.unwrap();
    let store = node.client().await.unwrap().store();
    let connection = open_connection(&node);
    let count = write_until_the_end(&node, &store, fault).await;
    assert_halted(&node, config, connection).await;
    (node.ended().await, count)
}

#[tokio::test]
async fn a_failing_sync_ends_the_node_and_is_not_acknowledged() {
    with_failing_disk(async |disk, dir| {
        let (ended, count) = halt(Config::alone(dir), || disk.fail_syncs(i64::MAX)).await;
        assert!(matches!(&ended, Ended::Disk(why) if why.contains("Input/output")), "{ended:?}");
        assert_eq!(count, 1);
        count
    })
    .await;
}

#[tokio::test]
async fn a_full_disk_ends_the_node_and_loses_nothing() {
    with_failing_disk(async |disk, dir| {
        let (ended, count) = halt(Config::alone(dir), || disk.space(Some(1 << 20))).await;
        assert!(matches!(&ended, Ended::Disk(why) if why.contains("No space left")), "{ended:?}");
        count
    })
    .await;
}

/// A logger that panics once, at the next message with the chosen words. The node logs on its own
/// threads, so that is a panic inside the node.
struct Trap(Mutex<Option<&'static str>>);

static TRAP: Trap = Trap(Mutex::new(None));

impl Trap {
    fn set(&'static self, words: &'static str) {
        log::set_logger(self).unwrap();
        log::set_max_level(log::LevelFilter::Trace);
        *self.0.lock().unwrap() = Some(words);
    }
}

impl log::Log for Trap {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let text = record.args().to_string();
        let is_sprung = self.0.lock().unwrap().take_if(|words| text.contains(*words)).is_some();
        assert!(!is_sprung, "the trap");
    }

    fn flush(&self) {}
}

async fn panics_at(words: &'static str, config: Config) {
    if let Some(command) = own_process() {
        return drop(passes(command));
    }
    let (ended, _) = halt(config, || TRAP.set(words)).await;
    assert!(matches!(&ended, Ended::Broken(why) if why.contains("the trap")), "{ended:?}");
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
    panics_at("checkpoint:", config).await;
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
async fn the_client_of_a_leader_that_fails_goes_on_with_the_other_members() {
    let Some(mut command) = own_process() else {
        let disk = Disk::of_this_process().unwrap();
        let config = Config::load(disk.root().join("../config.toml")).unwrap();
        let nodes = start_all(&[1, 2, 3].map(|id| config.clone().node(id))).await;
        let client = nodes[0].client().await.unwrap();
        let leads = async || (client.status().await.ok()?.leader?.id.0 == 1).then_some(());
        quorate_harness::wait_for("lead of node 1", PATIENCE, leads).await;
        for count in 1..=100 {
            if count == 50 {
                disk.fail_syncs(i64::MAX);
            }
            assert_eq!(client.store().increment("count", 1).await.unwrap(), count);
        }
        return assert!(matches!(nodes[0].ended().await, Ended::Disk(_)));
    };
    let cluster = Setup::new(quorate(), 3).prepare();
    cluster.edit_config("id = 1\n", "id = 1\npriority = 1\n");
    std::fs::create_dir_all(cluster.data_dir(1)).unwrap();
    let shim = Shim::compile().unwrap();
    let disk = Disk::new(&cluster.dir.path().join("faults"), &cluster.data_dir(1));
    shim.load_into(&mut command, &disk);
    passes(command);
}
