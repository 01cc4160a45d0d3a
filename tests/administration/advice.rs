//! `doctor` names the cause, and its advice works: these tests run the commands that it prints.

use std::process::Stdio;

use quorate_harness::{Cluster, Finished, Running, TIMEOUT, run, split, wait_for, wait_until};

use super::self_checks::{await_no_problem, await_problem, empty_directory};
use crate::members::bootstrap::start_without_waiting;
use crate::quorate;

/// Three nodes that all have one key, and have all met.
async fn with_key() -> Cluster {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("precious", "1").await.unwrap();
    cluster.settled().await;
    let have_met = async || {
        let statuses = cluster.statuses().await;
        (statuses.len() == 3 && statuses.iter().all(|it| it.never_met.is_empty())).then_some(())
    };
    wait_for("acquaintance", TIMEOUT, have_met).await;
    cluster
}

/// Makes empty nodes join at that node, as on a deployment.
fn join_at(cluster: &Cluster, id: u64) {
    cluster
        .edit_config("[cluster]\n", &format!("[cluster]\njoin = [\"{}\"]\n", cluster.endpoint(id)));
}

fn lose_disks(cluster: &mut Cluster, ids: &[u64]) {
    ids.iter().for_each(|id| cluster.kill(*id));
    ids.iter().for_each(|id| cluster.wipe(*id));
}

/// Waits through an election: the node that has lost its disk may have been the leader.
fn init_tokens(cluster: &Cluster, file: &str) {
    cluster.quorate(&["--timeout-ms", "60000", "auth", "init", "--out", file]).success();
}

/// Waits until `doctor` prints all these texts.
fn await_diagnosis(cluster: &Cluster, texts: &[&str]) -> Finished {
    let mut found = None;
    wait_until(&texts.join(" and "), || {
        let said = found.insert(cluster.quorate(&["doctor"])).text();
        eprintln!("{said}");
        texts.iter().all(|text| said.contains(text))
    });
    found.unwrap()
}

/// Runs the last command in `said` that begins with these words. `DIRECTORY` is that of node 3.
fn obey(cluster: &Cluster, said: &str, beginning: &str) -> String {
    let place = said.rfind(&format!("quorate {beginning}")).unwrap_or_else(|| panic!("{said}"));
    let clause = said[place..].split([',', ';', '\n']).next().unwrap();
    let clause = clause.split(". ").next().unwrap().split(" with ").next().unwrap();
    let mut command = cluster.command(&[]);
    for word in &split(clause)[1..] {
        match *word {
            "FILE" => command.arg(cluster.dir.path().join("rescued.backup")),
            "SPARE_FILE" => command.arg(cluster.dir.path().join("spare.backup")),
            "DIRECTORY" => command.arg(cluster.data_dir(3)),
            word => command.arg(word),
        };
    }
    run(command.args(beginning.starts_with("member").then_some("--yes"))).success()
}

fn stop_all(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| assert_eq!(cluster.stop(id), Some(0)));
}

/// The last steps of a rebuild. Afterwards the cluster has the key.
async fn restore_as_told(cluster: &mut Cluster, said: &str) {
    cluster.ids().into_iter().for_each(|id| drop(cluster.move_aside(id)));
    obey(cluster, said, "restore");
    cluster.start_all();
    assert!(cluster.client().await.get("precious").await.unwrap().entry.is_some());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_only_copy_in_memory_is_saved_before_any_node_is_stopped() {
    let mut cluster = with_key().await;
    join_at(&cluster, 3);
    lose_disks(&mut cluster, &[1, 2]);
    empty_directory(&cluster, 3);
    await_problem(&cluster, "n3 cannot use its data directory");
    (1..=2).for_each(|id| cluster.start_node(id));
    let doctor = await_diagnosis(&cluster, &["n1 is a voter, but", "n2 is a voter, but"]);
    let (said, status) = (doctor.text(), cluster.quorate(&["status"]).text());
    assert!(doctor.err.starts_with("quorate: n3 cannot use"), "{said}");
    assert!(status.split("\n! ").nth(1).unwrap().starts_with("n3 cannot use"), "{status}");
    for wrong in ["TWO CLUSTERS", "member replace", "quorate recover", "not running", "upgrade"] {
        assert!(!said.contains(wrong) && !status.contains(wrong), "{said}{status}");
    }
    obey(&cluster, &said, "backup save");
    obey(&cluster, &said, "backup verify");
    stop_all(&mut cluster);
    restore_as_told(&mut cluster, &said).await;
}

#[tokio::test]
async fn two_lost_disks_are_no_second_cluster_and_the_third_is_recovered() {
    let mut cluster = with_key().await;
    join_at(&cluster, 3);
    lose_disks(&mut cluster, &[1, 2]);
    (1..=2).for_each(|id| cluster.start_node(id));
    let texts = ["n1 is a voter, but", "n2 is a voter, but", "1 of 3 voters up", "directory of n3"];
    let (code, said) = await_diagnosis(&cluster, &texts).code_and_text();
    assert!(code == Some(69) && !said.contains("TWO") && !said.contains("replace"), "{said}");
    stop_all(&mut cluster);
    obey(&cluster, &said, "recover");
    restore_as_told(&mut cluster, &said).await;
}

#[tokio::test]
async fn a_copy_in_memory_is_saved_first_even_if_a_directory_is_as_new() {
    let mut cluster = with_key().await;
    // The leader's directory has all that node 2 has applied.
    let leads = async || {
        drop(cluster.quorate(&split("leader transfer --to 3")));
        (cluster.leader().await == 3).then_some(())
    };
    wait_for("node 3 as the leader", TIMEOUT, leads).await;
    lose_disks(&mut cluster, &[1]);
    empty_directory(&cluster, 2);
    let texts = ["n2 cannot use", "directory of n3", "still has its directory (n1)"];
    let said = await_diagnosis(&cluster, &texts).text();
    let (before, _) = said.split_once("stop all nodes").unwrap();
    assert!(before.ends_with("--stale SPARE_FILE, and keep that file. Only then "), "{said}");
    obey(&cluster, &said, "backup save");
    (2..=3).for_each(|id| cluster.kill(id));
    obey(&cluster, &said, "recover");
}

#[tokio::test]
async fn a_missing_or_unknown_token_is_named_first_and_empty_nodes_do_not_hide_it() {
    let mut cluster = with_key().await;
    join_at(&cluster, 3);
    lose_disks(&mut cluster, &[1]);
    cluster.start_node(1);
    await_diagnosis(&cluster, &["n1 is a voter, but"]);
    let [root, unknown] = ["root.token", "unknown.token"].map(|it| cluster.dir.path().join(it));
    let (root, unknown) = (root.to_str().unwrap(), unknown.to_str().unwrap());
    init_tokens(&cluster, root);
    wait_until("the token on both nodes", || {
        cluster.quorate(&["--token-file", root, "status"]).out.contains("equal on 2")
    });
    let other = Cluster::start(quorate(), 1, "");
    init_tokens(&other, unknown);
    cluster.kill(2);
    let first = format!("the token is missing, or unknown to {}.", cluster.endpoint(3));
    let has_no_advice =
        |said: &str| ["recover", "restore", "peer addresses"].iter().all(|it| !said.contains(it));
    let ask = |command| cluster.quorate(&["--token-file", unknown, command]);
    wait_until("the token in status", || {
        ask("status").out.split("\n! ").nth(1).is_some_and(|it| it.starts_with(&first))
    });
    wait_until("the token in doctor, and no other advice", || {
        let said = ask("doctor").err;
        eprintln!("{said}");
        said.starts_with(&format!("quorate: {first}")) && has_no_advice(&said)
    });
    for command in ["status", "doctor"] {
        wait_until("the refusal of a missing token", || {
            let (code, said) = cluster.quorate(&[command]).code_and_text();
            code == Some(77) && said.contains("Do not stop or empty") && has_no_advice(&said)
        });
    }
}

#[tokio::test]
async fn a_wiped_voter_is_no_learner_and_its_status_is_no_admission() {
    let mut cluster = with_key().await;
    join_at(&cluster, 3);
    lose_disks(&mut cluster, &[1]);
    cluster.start_node(1);
    await_diagnosis(&cluster, &["n1 is a voter, but", ": empty, term"]);
    assert!(!cluster.quorate(&["status"]).out.contains("learner"));
    let token = cluster.dir.path().join("root.token");
    init_tokens(&cluster, token.to_str().unwrap());
    for command in ["doctor", "status"] {
        wait_until("a refusal", || cluster.quorate(&[command]).code == Some(77));
    }
}

#[tokio::test]
async fn nodes_without_data_count_nothing_and_are_sent_to_a_backup() {
    let mut cluster = with_key().await;
    join_at(&cluster, 3);
    lose_disks(&mut cluster, &[1, 2]);
    cluster.start_node(1);
    await_diagnosis(&cluster, &["n1 is a voter, but"]);
    lose_disks(&mut cluster, &[3]);
    await_diagnosis(&cluster, &["have no data", "backup or archive"]);
    wait_until("a status without counts", || {
        let said = cluster.quorate(&["status"]).out;
        said.contains("the members are unknown\n") && said.contains("\ndata  unknown")
    });
    cluster.kill(1);
    await_diagnosis(&cluster, &["If none runs", "backup or archive"]);
}

#[tokio::test]
async fn a_split_comes_after_a_copy_in_memory_and_is_described_once() {
    let mut cluster = with_key().await;
    lose_disks(&mut cluster, &[1, 2]);
    empty_directory(&cluster, 3);
    await_problem(&cluster, "n3 cannot use its data directory");
    // Node 3 is silent for a while, and the others bootstrap a new store.
    cluster.pause(3);
    (1..=2).for_each(|id| start_without_waiting(&mut cluster, id));
    let put = ["--endpoints", cluster.endpoint(1), "put", "new", "1"];
    wait_until("a new store", || cluster.quorate(&put).code == Some(0));
    cluster.resume(3);
    let said = await_diagnosis(&cluster, &["TWO CLUSTERS", "n3 cannot use"]).text();
    for text in [&said, &cluster.quorate(&["status"]).text()] {
        assert!(text.starts_with("n3 cannot use"), "{text}");
        assert_eq!(text.matches("TWO CLUSTERS").count(), 1, "{text}");
    }
    obey(&cluster, &said, "--endpoints");
    let file = cluster.dir.path().join("rescued.backup");
    let keys = cluster.quorate(&["export", "--from", file.to_str().unwrap()]).success();
    assert!(keys.contains("precious"), "{keys}");
}

#[tokio::test]
async fn a_wiped_standby_is_not_blamed_on_the_network() {
    let mut cluster = Cluster::start_one_of(quorate(), 2, "");
    cluster.leader().await;
    let (peer, client) = cluster.addresses_of(2);
    let add = format!("member add 2 --standby --peer {peer} --client {client}");
    cluster.quorate(&split(&add)).success();
    cluster.start_node(2);
    await_no_problem(&cluster);
    cluster.settled().await;
    lose_disks(&mut cluster, &[2]);
    cluster.start_node(2);
    let said = await_diagnosis(&cluster, &["n2 is a standby, but its data directory is"]).text();
    assert!(!said.contains("network") && !said.contains("MTU"), "{said}");
    assert!(said.contains("stop it, and run quorate member replace 2"), "{said}");
    cluster.kill(2);
    obey(&cluster, &said, "member replace");
    cluster.wipe(2);
    cluster.start_node(2);
    await_no_problem(&cluster);
}

#[tokio::test]
async fn a_voter_that_a_restore_left_empty_gets_one_warning_and_is_replaced() {
    let mut cluster = with_key().await;
    join_at(&cluster, 1);
    let file = cluster.dir.path().join("rescued.backup");
    cluster.quorate(&["backup", "save", file.to_str().unwrap()]).success();
    lose_disks(&mut cluster, &[1, 2, 3]);
    cluster.quorate(&["restore", file.to_str().unwrap()]).success();
    cluster.wipe(3);
    cluster.start_all();
    let began = std::time::Instant::now();
    let count = |id| cluster.log(id).matches("a voter without a log").count() as u64;
    wait_until("the warning", || count(1) + count(2) > 0);
    // Each run of doctor takes several of the leader's heartbeats.
    let said = await_diagnosis(&cluster, &["n3 is a voter, but", "member replace 3"]).text();
    assert!(count(1).max(count(2)) <= 1 + began.elapsed().as_secs() / 60);
    cluster.kill(3);
    obey(&cluster, &said, "member replace");
    cluster.wipe(3);
    cluster.start_node(3);
    await_no_problem(&cluster);
}

#[tokio::test]
async fn a_half_applied_setting_is_a_warning_and_a_lasting_difference_is_a_problem() {
    let mut cluster = with_key().await;
    let changed = "[raft]\nelection_timeout_ms = 1700\n[limits]\nvalue_bytes = 1000\n[storage]";
    cluster.edit_config("[storage]", changed);
    let pending =
        "needs a restart, because its configuration has changed: limits.value_bytes, raft";
    await_diagnosis(&cluster, &[&format!("n1 {pending}"), &format!("n3 {pending}")]);
    cluster.kill(3);
    cluster.start_node(3);
    let bytes = "limits.value_bytes is 1572864 on n1, n2, but 1000 on n3";
    let timeout = "raft.election_timeout_ms is 500 on n1, n2, but 1700 on n3";
    let warnings = [bytes, timeout].map(|text| format!("warning: {text}"));
    let said = await_diagnosis(&cluster, &[&warnings[0], &warnings[1]]).text();
    assert!(!said.contains("n3 needs a restart") && !said.contains("nothing is wrong"), "{said}");
    await_no_problem(&cluster);

    // No restart would end this difference.
    cluster.edit_config(changed, "[storage]");
    cluster.kill(3);
    let flags = "--set raft.election_timeout_ms=1700 --set limits.value_bytes=1000 node --id 3";
    let odd = Running::start(cluster.command(&split(flags)).stderr(Stdio::null()));
    assert!(await_problem(&cluster, timeout).contains(bytes));
    drop(odd);
    cluster.start_node(3);
    await_no_problem(&cluster);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn neither_a_cured_outage_nor_planned_changes_of_leader_leave_a_warning() {
    let mut cluster = Cluster::start(quorate(), 3, "[raft]\nelection_timeout_ms = 2000\n");
    for _ in 0..5 {
        let to = cluster.leader().await % 3 + 1;
        let transfer = format!("leader transfer --to {to}");
        wait_until("a transfer", || cluster.quorate(&split(&transfer)).code == Some(0));
    }
    (2..=3).for_each(|id| cluster.kill(id));
    let has_no_leader = async || cluster.status(1).await.filter(|it| it.leader.is_none());
    wait_for("the outage", TIMEOUT, has_no_leader).await;
    std::thread::scope(|scope| {
        let put = || quorate_harness::raw::http(cluster.endpoint(1), "PUT /v1/kv/a", b"1");
        (0..4).for_each(|_| drop(scope.spawn(move || assert_ne!(put().unwrap().0, 200))));
    });
    (2..=3).for_each(|id| cluster.start_node(id));
    let said = await_diagnosis(&cluster, &["nothing is wrong"]).text();
    assert!(said.contains("failed (QuorateRequestsFailing), but that has stopped"), "{said}");
}

#[tokio::test]
async fn an_archiver_that_runs_and_does_not_report_gets_a_warning_before_the_alarm() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    let mut follow = cluster.command(&split("backup follow --within 1m"));
    let archiver =
        Running::start(follow.arg(cluster.dir.path().join("archive")).stderr(Stdio::null()));
    wait_until("the archive", || cluster.quorate(&["status"]).text().contains("\narchive "));
    assert!(!cluster.quorate(&["doctor"]).text().contains("no full backup"));
    let pid = rustix::process::Pid::from_child(&archiver);
    rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    await_diagnosis(&cluster, &["has not reported for", "If quorate backup follow runs"]);
}
