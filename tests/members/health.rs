//! What `status`, `members`, `doctor` and the metrics say about a cluster's health.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use quorate_client::{NodeId, PeerStatus, StateHash};
use quorate_harness::disk::Shim;
use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, Running, Setup, TIMEOUT, split, wait_for, wait_until};
use serde_json::Value;

use crate::quorate;

/// Repeats a command until it prints `expected`. Returns its exit code and output.
fn says(cluster: &Cluster, command: &str, expected: &str) -> (Option<i32>, String) {
    let mut last = (None, String::new());
    wait_until(expected, || {
        let new = cluster.quorate(&split(command)).code_and_text();
        if new != last {
            eprintln!("{command}: {}", new.1);
        }
        last = new;
        last.1.contains(expected)
    });
    last
}

fn json(text: &str) -> Value {
    serde_json::from_str(text.lines().next().unwrap()).unwrap()
}

fn metrics(cluster: &Cluster, id: u64) -> String {
    let mut stream = TcpStream::connect(cluster.endpoint(id)).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

/// Waits until all three nodes are healthy. Returns the leader, then the followers.
async fn roles(cluster: &Cluster) -> [u64; 3] {
    says(cluster, "status", "3 of 3 voters up, may lose 1");
    let leader = cluster.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn standbys_and_nodes_that_are_only_in_the_file_do_not_count() {
    let mut cluster = Cluster::start_one_of(quorate(), 4, "");
    for id in [2, 3] {
        let (peer, client) = cluster.addresses_of(id);
        says(
            &cluster,
            &format!("member add {id} --standby --peer {peer} --client {client}"),
            "added",
        );
        cluster.start_node(id);
    }
    let (code, text) = says(&cluster, "doctor", "n1 has n4 in its configuration");
    assert!(code == Some(1) && text.contains("is not in the member list"), "{text}");
    says(&cluster, "status", "standby");
    says(&cluster, "status", "1 of 1 voters up, may lose 0");
    says(&cluster, "member promote 2", "2 voters");
    says(&cluster, "member promote 3", "3 voters");
    says(&cluster, "status", "3 of 3 voters up, may lose 1");
    cluster.kill(3);
    let (_, text) = says(&cluster, "status", "may lose");
    assert!(text.contains("the next failure stops writes"), "{text}");
    says(&cluster, "members", "a quorum is 2 of 3, may lose 0\n! n3 does not answer");
    let listed = cluster.quorate(&["members"]).success();
    assert!(listed.lines().last().unwrap().starts_with("3 voters: "), "{listed}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_on_an_older_copy_is_named_under_any_leader_and_the_advice_brings_it_back() {
    // Only the leader that got the acknowledgements can notice, so no election may come between.
    let mut cluster = Cluster::start(quorate(), 3, "[raft]\nelection_timeout_ms = 3000\n");
    let [leader, old, _] = roles(&cluster).await;
    cluster.kill(old);
    let copy = cluster.copy_aside(old);
    cluster.start_node(old);
    cluster.quorate(&split("put key later")).success();
    let written = cluster.status(leader).await.unwrap().last_index;
    let row = async |cluster: &Cluster| {
        cluster.status(leader).await?.peers.into_iter().find(|peer| peer.id == old)
    };
    let has_stored = async || row(&cluster).await.filter(|it| it.match_index >= written);
    wait_for("an acknowledgement", TIMEOUT, has_stored).await;
    cluster.kill(old);
    cluster.put_back(old, &copy);
    cluster.start_node(old);

    let (_, status) = says(&cluster, "status", &format!("! n{old} has a log that went back"));
    assert!(status.contains("2 of 3 voters up") && status.contains("went_back"), "{status}");
    assert_eq!(row(&cluster).await.unwrap().match_index, 0);
    let (code, doctor) = says(&cluster, "doctor", "older copy");
    assert!(code == Some(1) && !doctor.contains("MTU"), "{doctor}");
    let advice = format!("member replace {old}");
    let log = cluster.log(leader);
    assert!(log.contains(&format!("the log of node {old} went back")), "{log}");
    assert!(doctor.contains(&advice) && log.contains(&advice), "{doctor}");

    wait_until("the record", || cluster.data_dir(old).join("outlived").exists());
    cluster.kill(leader);
    cluster.start_node(leader);
    cluster.leader_of(&cluster.others(old)).await;
    says(&cluster, "status", "2 of 3 voters up, may lose 0");
    says(&cluster, "doctor", "older copy");
    cluster.kill(old);
    cluster.start_node(old);
    assert_eq!(cluster.exit_code(old, TIMEOUT).await, 65);
    assert!(cluster.last_lines(old, 1).contains(&advice));
    let replaced = cluster.quorate(&split(&format!("{advice} --yes"))).success();
    let start = replaced.lines().find_map(|line| line.split_once("directory: quorate ")).unwrap().1;
    cluster.wipe(old);
    let _node = Running::start(cluster.command(&split(start)).stderr(Stdio::null()));
    says(&cluster, "status", "3 of 3 voters up, may lose 1");
    says(&cluster, "doctor", "nothing is wrong");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_voter_that_answers_heartbeats_and_stores_nothing_does_not_count() {
    let cluster = Setup::new(quorate(), 3).proxies(1).start();
    let [leader, other, starved] = roles(&cluster).await;
    for from in [leader, other] {
        let way = Way::nodes(from, starved);
        cluster.net().change(way, |rules| rules.hold = ["AppendEntries".to_owned()].into());
    }
    cluster.client().await.put("key", "value").await.unwrap();
    let (code, text) = says(&cluster, "doctor", "2 of 3 voters up, may lose 0");
    assert!(code == Some(1) && text.contains("MTU"), "{text}");
    let text = metrics(&cluster, cluster.leader().await);
    assert!(text.contains("\nquorate_cluster_may_lose 0\n"), "{text}");
    assert!(
        text.contains(&format!("member_up{{member=\"{starved}\",role=\"voter\"}} 0")),
        "{text}"
    );
    assert!(!metrics(&cluster, starved).contains("may_lose"), "only a leader knows");
    let text = cluster.quorate(&split(&format!("member remove {other} --yes"))).text();
    assert!(text.contains("fewer than a quorum"), "{text}");
    cluster.net().heal();
    says(&cluster, "status", "3 of 3 voters up, may lose 1");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_whose_followers_disks_hang_is_not_reported_healthy() {
    let cluster = Setup::new(quorate(), 3).disk_faults(Shim::compile().unwrap()).start();
    let [_, followers @ ..] = roles(&cluster).await;
    followers.iter().for_each(|id| cluster.disk(*id).stall(true));
    assert_ne!(cluster.quorate(&split("--timeout-ms 1000 put key value")).code, Some(0));
    let (code, text) = says(&cluster, "status", "1 of 3 voters up");
    assert!(code == Some(69) && text.contains("waits for its disk"), "{text}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn doctor_names_recover_only_where_the_quorum_is_lost() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let [_, first, second] = roles(&cluster).await;
    let (_, text) = says(&cluster, "doctor --json", "\"ok\":true");
    assert_eq!(json(&text)["health"]["may_lose"], 1);
    cluster.kill(first);
    let (_, text) = says(&cluster, "doctor", &format!("quorate member replace {first}"));
    assert!(!text.contains("recover"), "{text}");
    cluster.kill(second);
    let (code, text) = says(&cluster, "doctor --json", "quorate recover");
    assert!(code == Some(69) && !text.contains("member replace"), "{text}");
    assert_eq!(json(&text)["health"]["verdict"], "no_quorum");
    let text = cluster
        .quorate(&split(&format!("doctor --json {}", cluster.data_dir(first).display())))
        .text();
    assert_eq!(json(&text)["node"], first);
}

#[tokio::test]
async fn two_clusters_are_named_before_anything_else() {
    let one = Cluster::start(quorate(), 1, "");
    let other = Setup::new(quorate(), 1).named(&one.name).start();
    for command in ["status", "doctor"] {
        let command = format!("--endpoints {},{} {command}", one.endpoint(1), other.endpoint(1));
        let (code, text) = says(&one, &command, "TWO CLUSTERS");
        assert!(code == Some(1) && text.starts_with("TWO CLUSTERS"), "{text}");
        assert!(!text.contains("may lose"), "{text}");
    }
}

#[tokio::test]
async fn a_program_can_name_the_parts_of_a_status() {
    let cluster = Cluster::start(quorate(), 1, "");
    let status = cluster.client().await.status().await.unwrap();
    let peers: &[PeerStatus] = &status.peers;
    let hash: &StateHash = &status.state_hash;
    assert!(peers.is_empty());
    assert_eq!(hash.index, status.applied_index);
    assert_eq!(status.members[0].id, NodeId(1));
}
