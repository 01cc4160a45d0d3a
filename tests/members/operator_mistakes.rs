//! An operator's slip does not end the quorum, and a change without an answer is not called undone.

use quorate_harness::json::Gateway;
use quorate_harness::{Cluster, Finished, Setup, TIMEOUT, free_addresses, split, wait_until};
use quorate_store::data_dir::DataDir;
use serde_json::json;

use crate::etcd::members::{assert_refused, member};
use crate::quorate;

/// Keeps the leader in place on a busy machine.
const STEADY: &str = "[raft]\nelection_timeout_ms = 2000\n";

fn run(cluster: &Cluster, words: &str) -> Finished {
    cluster.quorate(&split(words))
}

#[track_caller]
fn assert_unknown(output: &Finished) {
    assert_eq!(output.code, Some(64), "{}", output.err);
    assert!(!output.err.to_lowercase().contains("nothing was"), "{}", output.err);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wrong_id_in_a_move_is_refused_by_each_protocol() {
    let mut cluster = Cluster::start(quorate(), 3, STEADY);
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    let stopped = follower % 3 + 1;
    let new = &free_addresses(1)[0];
    cluster.settled().await;
    cluster.stop(stopped);
    run(&cluster, "put key before").success();
    let node = Gateway::at(cluster.endpoint(follower));
    for id in [follower, leader] {
        let output = run(&cluster, &format!("member set {id} --peer {new}"));
        assert!(output.code == Some(2) && output.err.contains("no quorum"), "{}", output.err);
        let update = json!({"ID": member(&node, id)["ID"], "peerURLs": [format!("http://{new}")]});
        assert_refused(&node, "/cluster/member/update", &update, "not enough started members");
    }
    assert!(!run(&cluster, "members").out.contains(new));
    run(&cluster, "put key after").success();

    // With all voters up, a leader can move once it has handed over.
    cluster.start_node(stopped);
    let set = format!("member set {leader} --peer {new}");
    wait_until("the advice", || run(&cluster, &set).err.contains("`quorate leader transfer`"));
    run(&cluster, "leader transfer").success();
    wait_until("the move", || run(&cluster, &set).code == Some(0));
    run(&cluster, "put key moved").success();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_forced_move_is_done_or_unknown() {
    let mut cluster = Cluster::start(quorate(), 2, STEADY);
    let follower = cluster.leader().await % 2 + 1;
    let (old, _) = cluster.addresses_of(follower);
    let set = format!("member set {follower} --peer");
    let alias = old.replace("127.0.0.1", "localhost");
    assert_eq!(run(&cluster, &format!("{set} {alias}")).code, Some(2));
    assert!(run(&cluster, &format!("{set} {alias} --force")).success().contains(&alias));
    run(&cluster, &format!("{set} {old}")).success();

    let new = &free_addresses(1)[0];
    assert_unknown(&run(&cluster, &format!("--timeout-ms 3000 {set} {new} --force")));
    // The change completes once the node listens there.
    cluster.stop(follower);
    cluster.edit_config(&old, new);
    cluster.start_node(follower);
    cluster.leader().await;
    run(&cluster, "put key moved").success();
    assert!(run(&cluster, "members").success().contains(new));
}

#[tokio::test]
async fn a_removal_that_outlasts_its_leader_is_not_called_refused() {
    let mut cluster = Cluster::start(quorate(), 3, STEADY);
    let leader = cluster.leader().await;
    let removed = leader % 3 + 1;
    let stopped = removed % 3 + 1;
    cluster.settled().await;
    cluster.stop(stopped);
    let mut remove = cluster.command(&split(&format!("member remove {removed} --force --yes")));
    let removing = std::thread::spawn(move || quorate_harness::run(&mut remove));
    wait_until("the end of the quorum", || {
        cluster.last_lines(leader, 100).contains("stepped down")
    });
    cluster.start_node(stopped);
    let output = removing.join().unwrap();
    assert_unknown(&output);
    assert!(output.err.contains("`quorate members`"), "{}", output.err);
    wait_until("the removal", || run(&cluster, "members").out.contains("2 voters"));
}

#[tokio::test]
async fn a_quota_is_unknown_only_if_it_was_sent() {
    let mut cluster = Cluster::start(quorate(), 2, STEADY);
    let leader = cluster.leader().await;
    let set = format!("--endpoints {} quota set a/ 1MB", cluster.endpoint(leader));
    wait_until("a quota", || run(&cluster, &set).code == Some(0));
    cluster.pause(leader % 2 + 1);
    assert_unknown(&run(&cluster, &format!("--timeout-ms 1500 {set}")));
    cluster.kill(leader);
    let unsent = run(&cluster, &format!("--timeout-ms 200 {set}"));
    assert!(unsent.code == Some(69) && unsent.err.contains("Nothing was done"), "{}", unsent.err);
}

#[tokio::test]
async fn a_forced_move_needs_valid_addresses_and_an_operator() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let status = |query: &str, token: &str| {
        let request = ureq::put(format!("http://{}/v1/members/force?{query}", cluster.endpoint(1)));
        let request = request.header("authorization", format!("Bearer {}", token.trim()));
        let request = request.config().proxy(None).http_status_as_error(false).build();
        request.send_empty().unwrap().status().as_u16()
    };
    let file = cluster.dir.path().join("token").display().to_string();
    run(&cluster, &format!("auth init --out {file}")).success();
    let admin = std::fs::read_to_string(&file).unwrap();
    for query in ["", "id=2", "id=1&peer=127.0.0.1", "id=1&client=", "id=1&other=1"] {
        assert_eq!(status(query, &admin), 400, "{query}");
    }
    let writer =
        run(&cluster, &format!("--token-file {file} token create w --role writer")).success();
    assert_eq!(["", &writer, &admin].map(|token| status("id=1", token)), [401, 403, 200]);
    wait_until("the audit", || cluster.last_lines(1, 100).contains("move_member 1 --force"));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_whose_cluster_does_not_answer_gives_up_and_bootstraps_none() {
    let mut cluster = Setup::new(quorate(), 1).prepare();
    let join = format!("[cluster]\njoin = [\"{}\"]\n", free_addresses(1)[0]);
    cluster.edit_config("[cluster]\n", &join);
    cluster.start_node(1);
    assert_ne!(cluster.exit_code(1, 2 * TIMEOUT).await, 0);
    let last = cluster.last_lines(1, 1);
    assert!(last.contains("node 1 cannot join") && !last.contains("retrying"), "{last}");
    assert!(DataDir::is_new(&cluster.data_dir(1)));
}
