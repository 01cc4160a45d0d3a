//! Nodes that have no store: they describe themselves, and send every other request on.

use quorate_client::Client;
use quorate_harness::json::Gateway;
use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, Setup, TIMEOUT, split, wait_for, wait_until};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Admin, Op, Status};
use quorate_raft::Random;

use crate::members::bootstrap::start_without_waiting;
use crate::quorate;

mod routes;

/// The node that has no store.
const EMPTY: u64 = 3;
/// It exists in every cluster here.
const KEY: &str = "tenant-a";
const STALE_READ: &str = "/v1/kv/tenant-a?consistency=stale";

/// A checkpoint trims the log, if that has more than one segment.
const SHORT_LOG: &str = "
segment_bytes = 1_048_576
[raft]
trailing_entries = 5
catch_up_bytes = 0
";

fn setup(config: &str) -> Setup {
    Setup::new(quorate(), 3).more(config).proxies(1)
}

/// Writes `KEY`, and this many further values of 32 KiB that cannot be compressed.
async fn filled(cluster: Cluster, values: u64) -> Cluster {
    cluster.leader().await;
    let client = cluster.client().await;
    client.put(KEY, "here").await.unwrap();
    let mut random = Random::new(1);
    for number in 0..values {
        let words = (0..4_096).flat_map(|_| random.below(u64::MAX).to_le_bytes());
        client.put(format!("large/{number}"), words.collect::<Vec<u8>>()).await.unwrap();
    }
    cluster
}

/// Returns the admin token, which the cluster's clients and joining nodes use from here on.
fn require_tokens(cluster: &mut Cluster) -> String {
    let token = cluster.quorate(&["auth", "init"]).trimmed().success();
    std::fs::write(cluster.dir.path().join("join.token"), &token).unwrap();
    cluster.show(&token);
    token
}

/// Takes the node's disk away, and configures it to join at its next start.
async fn wipe(cluster: &mut Cluster) {
    cluster.settled().await;
    cluster.kill(EMPTY);
    cluster.wipe(EMPTY);
    let join = format!("[cluster]\njoin = [\"{}\"]\n", cluster.addresses[&1]);
    cluster.edit_config("[cluster]\n", &join);
    cluster.leader().await;
}

/// Adds the node again as a new member, without starting it.
async fn replace(cluster: &mut Cluster) {
    wipe(cluster).await;
    let (id, (peer, client)) = (NodeId(EMPTY), cluster.addresses_of(EMPTY));
    let operator = cluster.client().await;
    let add = Admin::AddMember { id, peer, client, standby: false };
    for change in [Admin::RemoveMember { id, force: true }, add] {
        operator.call(Op::Admin(change), None).await.unwrap();
    }
}

fn start_behind_slow_links(cluster: &mut Cluster, bytes_per_second: u64) {
    for other in cluster.others(EMPTY) {
        let way = Way::nodes(other, EMPTY);
        cluster.net().change(way, |rules| rules.bytes_per_second = Some(bytes_per_second));
    }
    cluster.start_node(EMPTY);
}

async fn status_when(cluster: &Cluster, holds: impl Fn(&Status) -> bool) -> Status {
    wait_for("the status", TIMEOUT, async || cluster.status(EMPTY).await.filter(&holds)).await
}

fn http(cluster: &Cluster, token: Option<&str>) -> Gateway {
    let node = Gateway::at(&cluster.addresses[&EMPTY]);
    token.map_or(node.clone(), |token| node.with("authorization", &format!("Bearer {token}")))
}

#[track_caller]
fn assert_sends_on(node: &Gateway) {
    for path in [STALE_READ, "/v1/top", "/v1/backup?consistency=stale"] {
        let (status, body) = node.get(path);
        assert_eq!(status, 503, "{path}: {body}");
    }
}

/// Lets the node get its store, after which it tells tokens apart.
async fn assert_serves_in_the_end(cluster: &Cluster, token: &str) {
    cluster.net().heal();
    status_when(cluster, |it| !it.lacks_store()).await;
    assert_eq!(http(cluster, Some(token)).get(STALE_READ), (200, "here".into()));
    for path in [STALE_READ, "/v1/status", "/metrics"] {
        assert_eq!(http(cluster, None).get(path).0, 401, "{path}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_waits_for_its_snapshot_only_describes_itself_on_every_route() {
    let mut cluster = filled(setup("").start(), 40).await;
    let token = require_tokens(&mut cluster);
    replace(&mut cluster).await;
    start_behind_slow_links(&mut cluster, 2_000);
    let is_sending = |it: &Status| it.peers.iter().any(|peer| peer.state.starts_with("snapshot"));
    let sender = async || cluster.statuses().await.into_iter().find(is_sending);
    wait_for("the snapshot", TIMEOUT, sender).await;
    for token in [None, Some(token.as_str()), Some("wrong")] {
        routes::walk(&cluster.addresses[&EMPTY], token).await;
    }
    assert_serves_in_the_end(&cluster, &token).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_log_from_before_the_first_token_is_no_store_even_after_a_restart() {
    // Only a bootstrap member that starts late gets the log from its beginning, and not a snapshot.
    let mut cluster = setup("[raft]\nbatch_bytes = 65_536\n").prepare();
    cluster.others(EMPTY).into_iter().for_each(|id| start_without_waiting(&mut cluster, id));
    let mut cluster = filled(cluster, 120).await;
    let token = require_tokens(&mut cluster);
    start_behind_slow_links(&mut cluster, 50_000);
    status_when(&cluster, |it| it.keys > 0).await;
    for other in cluster.others(EMPTY) {
        cluster.net().change(Way::nodes(other, EMPTY), |rules| rules.clogged = true);
    }
    assert_sends_on(&http(&cluster, None));
    cluster.kill(EMPTY);
    cluster.start_node(EMPTY);
    let status = status_when(&cluster, |_| true).await;
    assert!(status.lacks_store() && !status.is_blank(), "{status:?}");
    assert_sends_on(&http(&cluster, None));
    assert_serves_in_the_end(&cluster, &token).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_has_lost_its_checkpoint_is_not_open() {
    let mut cluster = filled(setup(SHORT_LOG).start(), 0).await;
    let token = require_tokens(&mut cluster);
    let with_token = cluster.data_dir(EMPTY).join("log/00000000000000000001.wal");
    assert!(with_token.exists());
    let client = cluster.client().await;
    for _ in 0..25 {
        client.put("filler", vec![b'v'; 100_000]).await.unwrap();
    }
    cluster.settled().await;
    let here = Client::builder().endpoint(&cluster.addresses[&EMPTY]).pinned(true).token(&token);
    let here = here.deadline(TIMEOUT).connect().await.unwrap();
    wait_for("a log without the token", TIMEOUT, async || {
        here.call(Op::Admin(Admin::Snapshot), None).await.unwrap();
        (!with_token.exists()).then_some(())
    })
    .await;
    cluster.kill(EMPTY);
    cluster.lose_checkpoint(EMPTY);
    cluster.net().split(&[EMPTY], &cluster.others(EMPTY));
    cluster.start_node(EMPTY);
    assert!(status_when(&cluster, |_| true).await.lacks_store());
    assert_sends_on(&http(&cluster, None));
    assert_serves_in_the_end(&cluster, &token).await;
}

#[tokio::test]
async fn a_wiped_node_denies_no_key_and_its_clients_read_elsewhere() {
    let mut cluster = filled(setup("").start(), 0).await;
    wipe(&mut cluster).await;
    cluster.start_node(EMPTY);
    assert!(status_when(&cluster, |_| true).await.is_blank());
    assert_sends_on(&http(&cluster, None));
    assert_eq!(http(&cluster, None).get("/metrics").0, 200);
    let members = cluster.quorate(&["--endpoints", &cluster.addresses[&EMPTY], "members"]);
    assert!(!members.out.contains("0 voters"), "{}", members.text());
    let endpoints = [EMPTY, 2].map(|id| cluster.addresses[&id].clone());
    for is_sessionless in [true, false] {
        let client = Client::builder().endpoints(endpoints.clone()).sessionless(is_sessionless);
        let client = client.deadline(TIMEOUT).connect().await.unwrap();
        assert_eq!(client.get_stale(KEY).await.unwrap().entry.unwrap().value, "here");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn commands_neither_wait_for_a_wiped_node_nor_trust_it_nor_replace_it_twice() {
    let mut cluster = filled(setup("").start(), 0).await;
    wipe(&mut cluster).await;
    cluster.start_node(EMPTY);
    status_when(&cluster, Status::is_blank).await;
    let typed = |cluster: &Cluster, line: &str| cluster.quorate(&split(line)).code_and_text();
    wait_until("checkpoints of the other nodes", || {
        let (code, said) = typed(&cluster, "--timeout-ms 1000 snapshot");
        code == Some(0) && said.contains("has no store")
    });
    let only_there = format!("--endpoints {}", cluster.addresses[&EMPTY]);
    for line in [
        "members",
        "member replace 3 --yes",
        "member add 4 --peer 127.0.0.1:1 --client 127.0.0.1:2",
    ] {
        let (code, said) = typed(&cluster, &format!("--timeout-ms 30000 {only_there} {line}"));
        assert!(code == Some(69) && said.contains("know no members"), "{line}: {said}");
    }

    wait_for("the refusal of its disk", TIMEOUT, async || {
        let leader = cluster.leader_of(&[1, 2]).await;
        cluster.status(leader).await.filter(|status| !status.conflicts.is_empty())
    })
    .await;
    cluster.kill(EMPTY);
    let (code, said) = typed(&cluster, "--timeout-ms 60000 member replace 3 --yes");
    assert!(code == Some(0) && !said.contains("has lost its disk"), "{said}");
    let (_, said) = typed(&cluster, "--timeout-ms 1000 doctor");
    assert!(!said.contains("without the disk"), "{said}");
}
