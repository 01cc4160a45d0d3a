//! Nodes inside a program (`quorate-node`): starting and stopping them, their clients, and their
//! errors. The modules cover fatal errors, observing and managing a cluster, work for one copy
//! only, and what the program keeps for itself.

use std::assert_matches;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pollster::block_on;
use quorate_client::{Client, Error, Grant, Role};
use quorate_harness::{Cluster, Setup, TIMEOUT, free_addresses, run, wait_for};
use quorate_node::{Config, Ended, ErrorKind, Node, Verdict};
use tempfile::TempDir;

mod failures;
mod managing;
mod observing;
mod one_copy;
mod process;

fn quorate() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_quorate"))
}

async fn start_all(configs: &[Config]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for config in configs {
        nodes.push(Node::start(config.clone()).await.unwrap());
    }
    for node in &nodes {
        node.ready_within(TIMEOUT).await.unwrap();
    }
    nodes
}

/// Waits until all nodes name the same leader, and returns its place among them.
async fn leader_among(nodes: &[Node]) -> usize {
    let agreed = async || {
        let place = nodes.iter().position(Node::is_leader)?;
        let leader = Some(nodes[place].id());
        nodes.iter().all(|node| node.leadership().leader == leader).then_some(place)
    };
    wait_for("leader", TIMEOUT, agreed).await
}

async fn refusal(config: Config) -> (ErrorKind, String) {
    let error = Node::start(config).await.unwrap_err();
    (error.kind(), error.to_string())
}

/// Uses the parts of a client that need tasks and timers.
async fn use_a_node() {
    let node = Node::start(Config::temporary().unwrap()).await.unwrap();
    node.ready().await.unwrap();
    let client = node.client().await.unwrap();
    let store = client.store();
    let mut watch = store.watch("job/").await.unwrap();
    let lock = client.lock("job");
    let held = lock.acquire().await.unwrap();
    assert!(lock.acquire_within(Duration::from_millis(20)).await.unwrap().is_none());
    held.release().await.unwrap();
    lock.run(async |_| store.put("job/1", "done").await.unwrap()).await.unwrap();
    while !watch.next().await.unwrap().events.iter().any(|event| event.entry.key == "job/1") {}
    node.client_builder().connect_now().await.unwrap().close().await.unwrap();
    assert_eq!(node.stop().await, Ended::Stopped);
    assert_eq!(node.ready().await.unwrap_err().kind(), ErrorKind::Ended);
}

#[tokio::test]
async fn a_node_works_under_tokio() {
    tokio::spawn(async { Node::start(Config::temporary()?).await?.ready().await })
        .await
        .unwrap()
        .unwrap();
    use_a_node().await;
}

#[test]
fn a_node_works_under_actix_and_leaves_its_system_running() {
    actix_rt::System::new().block_on(async {
        let arbiter = actix_rt::Arbiter::new();
        use_a_node().await;
        assert!(arbiter.alive());
    });
}

#[test]
fn a_node_works_without_a_runtime() {
    block_on(use_a_node());
}

#[tokio::test]
async fn temporary_nodes_are_separate_stores() {
    let configs: Vec<Config> = (0..8).map(|_| Config::temporary().unwrap()).collect();
    for node in start_all(&configs).await {
        assert_eq!(node.client().await.unwrap().store().increment("count", 1).await.unwrap(), 1);
    }
}

#[tokio::test]
async fn a_lone_node_restarts_with_its_data_its_port_and_its_clients() {
    let dir = TempDir::new().unwrap();
    let config = Config::alone(dir.path().join("new dir/with 'quotes'"));
    let node = Node::start(config.clone()).await.unwrap();
    let store = node.client().await.unwrap().store();
    store.increment("count", 1).await.unwrap();
    drop(node);
    let _node = Node::start(config).await.unwrap();
    assert_eq!(store.increment("count", 1).await.unwrap(), 2);
}

#[tokio::test]
async fn a_lone_node_whose_port_is_taken_lists_its_new_address() {
    let config = Config::temporary().unwrap();
    let old_address = Node::start(config.clone()).await.unwrap().address().to_owned();
    let _taken = TcpListener::bind(&old_address).unwrap();
    let node = Node::start(config).await.unwrap();
    let members = node.client().await.unwrap().members().await.unwrap();
    assert_ne!(node.address(), old_address);
    assert_eq!(members[0].client, node.address());
}

#[tokio::test]
async fn each_node_of_a_cluster_restarts_and_no_write_is_lost() {
    let configs = Config::temporary_cluster(3).unwrap();
    let mut nodes = start_all(&configs).await;
    let store = nodes[0].client().await.unwrap().store();
    for (place, count) in (0..3).zip(1..) {
        assert_eq!(nodes[place].stop().await, Ended::Stopped);
        assert_eq!(store.increment("count", 1).await.unwrap(), count);
        nodes[place] = Node::start(configs[place].clone()).await.unwrap();
        nodes[place].ready_within(TIMEOUT).await.unwrap();
    }
}

#[tokio::test]
async fn a_node_without_a_majority_says_so_and_can_be_stopped() {
    let configs = Config::temporary_cluster(3).unwrap();
    let node = Node::start(configs[0].clone()).await.unwrap();
    let error = node.ready_within(Duration::from_millis(100)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotReady);
    assert!(error.to_string().contains("waiting for nodes 2, 3"), "{error}");
    let (ready, stopped) = tokio::join!(node.ready(), node.stop());
    assert_eq!((ready.unwrap_err().kind(), stopped), (ErrorKind::Ended, Ended::Stopped));
}

#[tokio::test]
async fn a_stop_ends_the_connections_of_waiting_clients() {
    let node = Node::start(Config::temporary().unwrap()).await.unwrap();
    let mut idle = TcpStream::connect(node.address()).unwrap();
    let client = node.client_builder().deadline(TIMEOUT).start().unwrap();
    let _watch = client.store().watch("").await.unwrap();
    node.stop().await;
    assert!(!matches!(std::io::Read::read(&mut idle, &mut [0]), Ok(1)));
    assert!(client.with_deadline(Duration::from_millis(500)).get("key").await.is_err());
}

#[tokio::test]
async fn a_wrong_configuration_is_refused_before_anything_is_written() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    let (kind, text) = refusal(Config::alone(&data).set("limits.value_byte", 5)).await;
    assert!(kind == ErrorKind::Config && text.contains("`limits.value_bytes`?"), "{text}");
    let (kind, text) = refusal(Config::alone(&data).node(2)).await;
    assert!(kind == ErrorKind::Config && text.contains("has no node 2"), "{text}");
    let (kind, text) = refusal(Config::alone(&data).set("tls.mode", "require")).await;
    assert!(kind == ErrorKind::Config && text.contains("needs certificates"), "{text}");
    assert!(!data.exists());
    let text = Config::load(dir.path().join("absent.toml")).unwrap_err().to_string();
    assert!(text.contains("absent.toml") && text.contains("cannot be read"), "{text}");
    assert_eq!(Config::temporary_cluster(0).unwrap_err().kind(), ErrorKind::Config);
    let cluster = Setup::new(quorate(), 3).prepare();
    let (_, text) = refusal(Config::load(&cluster.config).unwrap()).await;
    assert!(text.contains("more than one node") && text.contains("Config::node"), "{text}");
}

#[tokio::test]
async fn a_failed_start_names_its_cause_and_frees_everything() {
    let mut cluster = Setup::new(quorate(), 1).prepare();
    let config = Config::load(&cluster.config).unwrap();
    let taken = TcpListener::bind(cluster.endpoint(1)).unwrap();
    assert_eq!(refusal(config.clone()).await.0, ErrorKind::AddressInUse);
    drop(taken);
    let node = Node::start(config.clone()).await.unwrap();
    let (kind, text) = refusal(config.clone()).await;
    assert!(kind == ErrorKind::DataInUse && text.contains("in this program"), "{text}");
    let store = node.client().await.unwrap().store();
    for _ in 0..100 {
        store.put("key", [7; 100]).await.unwrap();
    }
    node.stop().await;
    assert_eq!(refusal(Config::alone(cluster.data_dir(1))).await.0, ErrorKind::WrongData);
    let (path, place) = cluster.rot(1);
    quorate_harness::cluster::flip(&path, place + 1);
    assert_eq!(refusal(config).await.0, ErrorKind::Damaged);
}

#[tokio::test]
async fn a_start_that_waits_to_join_can_be_cancelled() {
    let dir = TempDir::new().unwrap();
    let config = Config::alone(dir.path());
    let joining = Node::start(config.clone().set("cluster.join", &free_addresses(1)[0]));
    assert!(tokio::time::timeout(Duration::from_millis(200), joining).await.is_err());
    Node::start(config).await.unwrap().ready().await.unwrap();
}

#[tokio::test]
async fn a_node_joins_a_cluster_of_binaries_and_hears_that_it_was_removed() {
    let cluster = Cluster::start(quorate(), 3, "");
    let client = cluster.client().await;
    client.put("before", "joining").await.unwrap();
    let [address, peer] = &free_addresses(2)[..] else { unreachable!() };
    cluster.quorate(&["member", "add", "4", "--client", address, "--peer", peer]).success();
    let dir = TempDir::new().unwrap();
    let toml = format!(
        "[cluster]\nname = '{}'\njoin = ['{}']\n[[node]]\nid = 4\nclient = '{address}'\n\
         peer = '{peer}'\ndata_dir = '{}'",
        cluster.name,
        cluster.endpoint(1),
        dir.path().display()
    );
    let node = Node::start(Config::parse(&toml).unwrap()).await.unwrap();
    node.ready_within(TIMEOUT).await.unwrap();
    let store = node.client().await.unwrap().store();
    assert_eq!(store.get("before").await.unwrap().unwrap().value, "joining");
    cluster.quorate(&["member", "remove", "4", "--yes"]).success();
    assert_eq!(tokio::time::timeout(TIMEOUT, node.ended()).await.unwrap(), Ended::Removed);
    store.put("after", "removal").await.unwrap();
}

#[tokio::test]
async fn a_node_that_returns_with_an_empty_directory_hears_that_it_is_refused() {
    let cluster = Setup::new(quorate(), 3).prepare();
    let configs = [1, 2, 3].map(|id| Config::load(&cluster.config).unwrap().node(id));
    let mut nodes = start_all(&configs).await;
    nodes.pop();
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    let node = Node::start(configs[2].clone()).await.unwrap();
    let error = node.ready_within(TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("member replace 3"), "{error}");
    assert_matches!(node.ended().await, Ended::Refused(_));
}

#[tokio::test]
async fn the_client_uses_the_tls_of_its_node_and_the_token_of_the_program() {
    let more = "[tls]\nmode = 'require'\nclient_certificates = true\n";
    let cluster = Setup::new(quorate(), 1).more(more).prepare();
    let command = |words: &[&str]| {
        run(Command::new(quorate()).arg("--config").arg(&cluster.config).args(words)).success()
    };
    command(&["certs", "init"]);
    command(&["certs", "node", "1"]);
    let node = Node::start(Config::load(&cluster.config).unwrap()).await.unwrap();
    node.client().await.unwrap().put("key", "open").await.unwrap();
    let plain = Client::builder().endpoint(node.address()).deadline(Duration::from_millis(300));
    assert!(plain.connect().await.is_err());
    let token = cluster.dir.path().join("root.token");
    command(&["auth", "init", "--out", token.to_str().unwrap()]);
    let refused = node.client().await.unwrap().put("key", "anonymous").await;
    assert_matches!(refused, Err(Error::NotExecuted { .. }));
    let backup = cluster.dir.path().join("all.backup");
    let refused = node.client().await.unwrap().save_backup(&backup).await.unwrap_err();
    assert!(refused.to_string().contains("unauthenticated"), "{refused}");
    let client = node.client_builder().token_file(token).connect().await.unwrap();
    let writer = client.create_token("app", Grant::of(Role::Writer), None).await.unwrap();
    let writer = node.client_builder().token(writer).connect().await.unwrap();
    let refused = writer.save_backup(&backup).await.unwrap_err();
    assert!(refused.to_string().contains("permission_denied") && !backup.exists(), "{refused}");
    assert_eq!(client.save_backup(&backup).await.unwrap().keys, 1);
    assert_eq!(node.health().await.unwrap().verdict, Verdict::Healthy);
    assert!(node.metrics().await.unwrap().contains("quorate_"));
    assert_eq!(client.store().get("key").await.unwrap().unwrap().value, "open");
    assert_eq!(node.stop().await, Ended::Stopped);
}
