//! Kills and pauses real processes under load. No acknowledged write may be lost or doubled, and no
//! read may be stale.

use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_harness::load::Load;
use quorate_harness::ops::{get, put};
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{Consistency, Get, Op, Success};
use rustix::process::Signal;

use crate::{STEADY, quorate};

/// The deadline of a call that may get no answer.
const BRIEF: Option<Duration> = Some(Duration::from_secs(3));

/// How many times the leader is killed; QUORATE_KILLS=100 for the long run.
fn kills() -> u32 {
    std::env::var("QUORATE_KILLS").ok().and_then(|text| text.parse().ok()).unwrap_or(4)
}

#[tokio::test]
async fn failover_loses_and_doubles_no_write() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let load = Load::start(8, &cluster.endpoints()).await;
    load.next_ack().await;
    let mut longest = Duration::ZERO;
    for _ in 0..kills() {
        let leader = cluster.leader().await;
        cluster.kill(leader);
        longest = longest.max(load.next_ack().await);
        cluster.start_node(leader);
    }
    let client = cluster.client().await;
    let (acked, unknown) = load.finish(&client).await;
    let (index, hash) = cluster.settled().await;
    println!(
        "{} kills: {acked} writes acknowledged, {unknown} unknown, 0 lost, 0 doubled; longest \
         outage {} ms; state {hash} at {index} on all",
        kills(),
        longest.as_millis()
    );
    assert!(longest < Duration::from_secs(15), "an outage lasted thirty election timeouts");
}

/// A client that is pinned to one node and ignores leader hints.
async fn pinned(cluster: &Cluster, node: u64) -> Client {
    let builder = Client::builder().endpoint(&cluster.addresses[&node]).pinned(true);
    builder.sessionless(true).deadline(TIMEOUT).connect().await.unwrap()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_paused_leader_acknowledges_nothing_and_serves_no_stale_read() {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("key", "before").await.unwrap();
    let old = cluster.leader().await;
    let old_client = pinned(&cluster, old).await;
    cluster.signal(old, Signal::STOP);
    let others: Vec<String> =
        cluster.addresses.iter().filter(|(id, _)| **id != old).map(|(_, a)| a.clone()).collect();
    let rest = Client::builder().endpoints(others).deadline(TIMEOUT);
    let rest = rest.connect().await.unwrap();
    rest.call(put("key", "after"), None).await.unwrap();
    // These requests wait in the paused leader's socket until it resumes.
    let address = &cluster.addresses[&old];
    let before = unread_bytes(address);
    let read = old_client.submit(get("key"), BRIEF);
    let write = old_client.submit(put("key", "from the past"), BRIEF);
    let arrived = async || (unread_bytes(address) > before).then_some(());
    wait_for("request in its socket", TIMEOUT, arrived).await;
    cluster.signal(old, Signal::CONT);
    match read.await {
        Ok(Success::Get { entry, .. }) => assert_eq!(entry.unwrap().value, "after"),
        Ok(other) => panic!("{other:?}"),
        Err(_) => {}
    }
    assert!(write.await.is_err(), "the old leader acknowledged a write");
    let now = rest.call(get("key"), None).await.unwrap();
    let Success::Get { entry: Some(entry), .. } = now else { panic!("{now:?}") };
    assert_eq!(entry.value, "after");
    cluster.settled().await;
}

/// Whether the leader answers a read while its followers are paused.
async fn answers_alone(lease_reads: bool, consistency: Consistency) -> bool {
    let more = format!("[raft]\nelection_timeout_ms = 4_000\nlease_reads = {lease_reads}\n");
    let cluster = Cluster::start(quorate(), 3, &more);
    let leader = cluster.leader().await;
    let client = pinned(&cluster, leader).await;
    // The followers confirm this read, which begins a read lease.
    client.call(get("key"), None).await.unwrap();
    let read = Op::Get(Get { key: "key".into(), consistency, ..Get::default() });
    for id in cluster.ids().into_iter().filter(|id| *id != leader) {
        cluster.pause(id);
    }
    let is_answered = client.call(read.clone(), BRIEF).await.is_ok();
    let is_refused = async || client.call(read.clone(), BRIEF).await.err();
    wait_for("end of the read lease", TIMEOUT, is_refused).await;
    is_answered
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_answers_alone_only_a_lease_read_with_lease_reads_on_and_not_for_ever() {
    let answered = tokio::join!(
        answers_alone(true, Consistency::Lease),
        answers_alone(true, Consistency::Linearizable),
        answers_alone(false, Consistency::Lease),
    );
    assert_eq!(answered, (true, false, false));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_paused_follower_comes_back_without_disturbing_the_leader() {
    let cluster = Cluster::start(quorate(), 3, STEADY);
    let leader = cluster.leader().await;
    let term = wait_for("a status", TIMEOUT, async || cluster.status(leader).await).await.term;
    let follower = *cluster.addresses.keys().find(|id| **id != leader).unwrap();
    cluster.signal(follower, Signal::STOP);
    let client = cluster.client().await;
    let paused = Instant::now();
    // Longer than the longest election timeout.
    while paused.elapsed() < Duration::from_millis(6_500) {
        tokio::time::sleep(Duration::from_millis(50)).await;
        client.call(put("key", "while it sleeps"), None).await.unwrap();
    }
    cluster.signal(follower, Signal::CONT);
    cluster.settled().await;
    let after = wait_for("a status", TIMEOUT, async || cluster.status(leader).await).await;
    assert_eq!((after.role.as_str(), after.term), ("leader", term), "the leader was disturbed");
    // A follower serves linearizable reads at an index from its leader, and stale reads on its own.
    let asked = pinned(&cluster, follower).await;
    client.call(put("key", "now"), None).await.unwrap();
    let read = asked.call(get("key"), None).await.unwrap();
    let Success::Get { entry: Some(entry), .. } = read else { panic!("{read:?}") };
    assert_eq!(entry.value, "now");
    client.call(put("key", "while it sleeps"), None).await.unwrap();
    assert!(asked.get_stale("key").await.unwrap().entry.is_some());
}

#[tokio::test]
async fn a_leader_without_a_quorum_refuses_and_the_cluster_comes_back() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("key", "with a quorum").await.unwrap();
    let leader = cluster.leader().await;
    let others: Vec<u64> = cluster.addresses.keys().copied().filter(|id| *id != leader).collect();
    let client = pinned(&cluster, leader).await;
    for other in &others {
        cluster.kill(*other);
    }
    let stepped_down = wait_for("step-down", TIMEOUT, async || {
        let status = cluster.status(leader).await?;
        (status.role != "leader").then_some(status)
    });
    stepped_down.await;
    // The exact error depends on timing. The read below shows that the write was not executed.
    assert!(client.call(put("key", "alone"), BRIEF).await.is_err());
    for other in &others {
        cluster.start_node(*other);
    }
    cluster.leader().await;
    let client = cluster.client().await;
    let now = client.call(get("key"), None).await.unwrap();
    let Success::Get { entry: Some(entry), .. } = now else { panic!("{now:?}") };
    assert_eq!(entry.value, "with a quorum");
}

#[tokio::test]
async fn all_nodes_killed_at_once_come_back_with_everything() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let client = cluster.client().await;
    for number in 0..50u32 {
        client.put(format!("key/{number}"), format!("{number}")).await.unwrap();
    }
    let (_, before) = cluster.settled().await;
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.start_node(id);
    }
    cluster.leader().await;
    for number in 0..50u32 {
        let read = client.get(format!("key/{number}")).await.unwrap();
        assert_eq!(read.entry.unwrap().value, format!("{number}"));
    }
    let (_, after) = cluster.settled().await;
    assert_ne!(before, after, "the state went on: a new term's entries count");
}

#[tokio::test]
async fn a_stopping_node_answers_requests_in_flight_and_exits_with_0() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let load = Load::start(4, &cluster.endpoints()).await;
    load.next_ack().await;
    assert_eq!(cluster.stop(leader), Some(0));
    load.next_ack().await;
    cluster.start_node(leader);
    let client = cluster.client().await;
    load.finish(&client).await;
    cluster.settled().await;
}

/// The unread bytes in the sockets on this port, from the kernel's table (proc_net_tcp(5)).
fn unread_bytes(address: &str) -> u64 {
    let port: u16 = address.rsplit(':').next().unwrap().parse().unwrap();
    let local = format!(":{port:04X}");
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let of_port = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let of_port = of_port.filter(|row| row[1].ends_with(&local) && row[3] == "01");
    of_port.map(|row| u64::from_str_radix(row[4].split_once(':').unwrap().1, 16).unwrap()).sum()
}

#[tokio::test]
async fn a_client_that_is_given_one_address_outlives_that_node_unless_it_must_not_learn() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let builder = || Client::builder().endpoint(cluster.endpoint(leader));
    let learning = builder().deadline(TIMEOUT).start().unwrap();
    let keeping = builder().learn_members(false).connect().await.unwrap();
    learning.put("a", "1").await.unwrap();
    let is_undisturbed = cluster.leader().await == leader;
    cluster.kill(leader);
    learning.put("a", "2").await.unwrap();
    let get = Op::Get(Get { key: "a".into(), ..Get::default() });
    let found = keeping.call(get, Some(Duration::from_secs(2))).await;
    // After an election, a redirect may have given this client the address of another node.
    assert!(found.is_err() || !is_undisturbed, "{found:?}");
}
