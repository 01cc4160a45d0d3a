//! The problems that a running node detects in itself, and how it reacts without an operator.

use std::fs;
use std::process::{Command, Stdio};

use quorate_harness::disk::Shim;
use quorate_harness::json::Gateway;
use quorate_harness::raw::http;
use quorate_harness::{
    Cluster, Running, Setup, TIMEOUT, free_addresses, split, wait_for, wait_until,
};
use serde_json::json;

use crate::members::bootstrap::start_without_waiting;
use crate::quorate;

/// Waits until `doctor` fails with this text, and checks that `status` has it too.
pub(super) fn await_problem(cluster: &Cluster, text: &str) -> String {
    let mut said = String::new();
    wait_until(text, || {
        let found = cluster.quorate(&["doctor"]);
        said = found.text();
        found.code != Some(0)
            && said.contains(text)
            && cluster.quorate(&["status"]).text().contains(text)
    });
    said
}

pub(super) fn await_no_problem(cluster: &Cluster) {
    wait_until("a cluster without a problem", || cluster.quorate(&["doctor"]).code == Some(0));
}

async fn await_other_leader(cluster: &Cluster, old: u64) {
    wait_for("another leader", TIMEOUT, async || (cluster.leader().await != old).then_some(()))
        .await;
}

pub(super) fn empty_directory(cluster: &Cluster, id: u64) {
    let emptied =
        Command::new("find").arg(cluster.data_dir(id)).args(["-mindepth", "1", "-delete"]).status();
    assert!(emptied.unwrap().success());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_without_its_directory_counts_in_no_quorum_until_the_files_are_back() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let lost = cluster.leader().await;
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    let away = cluster.dir.path().join("away");
    fs::rename(cluster.data_dir(lost), &away).unwrap();
    let said = await_problem(&cluster, &format!("n{lost} cannot use its data directory"));
    await_other_leader(&cluster, lost).await;
    assert_eq!(http(cluster.endpoint(lost), "GET /readyz", b"").unwrap().0, 503, "{said}");
    client.put("b", "2").await.unwrap();

    cluster.kill(lost % 3 + 1);
    assert_ne!(cluster.quorate(&split("--timeout-ms 3000 put c 3")).code, Some(0));
    fs::rename(&away, cluster.data_dir(lost)).unwrap();
    cluster.client().await.put("d", "4").await.unwrap();
    cluster.start_node(lost % 3 + 1);
    cluster.restart_all();
    assert_eq!(cluster.client().await.get("d").await.unwrap().entry.unwrap().value, "4");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_data_is_saved_from_memory_after_all_directories_were_emptied() {
    for size in [1, 3] {
        let mut cluster = Cluster::start(quorate(), size, "");
        let large = vec![7; 100_000];
        cluster.client().await.put("kept", large.clone()).await.unwrap();
        cluster.quorate(&["snapshot"]).success();
        cluster.ids().into_iter().for_each(|id| empty_directory(&cluster, id));
        let mut said = String::new();
        for id in cluster.ids() {
            said = await_problem(&cluster, &format!("n{id} cannot use its data directory"));
        }
        assert!(
            said.contains("--stale")
                && !said.contains("member replace")
                && !said.contains("quorate recover"),
            "{said}"
        );
        for refused in ["put lost 1", "snapshot"] {
            let found = cluster.quorate(&split(&format!("--timeout-ms 1500 {refused}")));
            assert_ne!(found.code, Some(0), "{refused}");
        }
        let file = cluster.dir.path().join("all.backup");
        cluster.quorate(&["backup", "save", "--stale", file.to_str().unwrap()]).success();
        for id in cluster.ids() {
            assert_eq!(cluster.stop(id), Some(0));
            cluster.wipe(id);
        }
        cluster.quorate(&["restore", file.to_str().unwrap()]).success();
        cluster.start_all();
        assert_eq!(cluster.client().await.get("kept").await.unwrap().entry.unwrap().value, large);
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn one_replaced_file_of_the_log_or_of_the_values_is_noticed() {
    for folder in ["log", "state/values"] {
        let cluster = Cluster::start(quorate(), 1, "");
        let client = cluster.client().await;
        for number in 0..20 {
            client.put(format!("large/{number}"), vec![7; 1 << 20]).await.unwrap();
        }
        cluster.quorate(&["snapshot"]).success();
        let files =
            fs::read_dir(cluster.data_dir(1).join(folder)).unwrap().map(|it| it.unwrap().path());
        let file = files
            .filter(|it| it.extension().is_some_and(|it| it == "wal") || folder != "log")
            .max()
            .unwrap();
        let copy = cluster.dir.path().join("copy");
        fs::copy(&file, &copy).unwrap();
        fs::rename(copy, &file).unwrap();
        await_problem(&cluster, &format!("{} was removed or replaced", file.display()));
    }
}

#[tokio::test]
async fn readers_of_the_history_do_not_end_a_node_that_has_lost_its_directory() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for number in 0..30 {
        client.put("a", vec![number; 1 << 20]).await.unwrap();
    }
    empty_directory(&cluster, 1);
    await_problem(&cluster, "cannot use its data directory");
    let node = Gateway::at(cluster.endpoint(1));
    let old = json!({"key": "YQ==", "revision": 5, "serializable": true});
    let watcher = Gateway::at(cluster.endpoint(1));
    let create = json!({"create_request": {"key": "YQ==", "start_revision": 5}}).to_string();
    // The watch waits for the files, and ends with the node.
    std::thread::spawn(move || watcher.send("POST", "/v3/watch", &create).is_ok());
    assert_eq!(node.post("/kv/range", &old).0, 503);
    assert_eq!(node.post("/kv/txn", &json!({"success": [{"request_range": old}]})).0, 503);
    assert_eq!(node.post("/maintenance/hashkv", &json!({})).0, 503);
    let file = cluster.dir.path().join("all.backup");
    cluster.quorate(&["backup", "save", "--stale", file.to_str().unwrap()]).success();
    assert!(cluster.is_running(1));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_configuration_that_would_not_come_back_is_reported_and_the_node_is_not_safe_to_stop() {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let good = fs::read_to_string(&cluster.config).unwrap();
    // The commands use a copy, as they would on another machine.
    let copy = cluster.dir.path().join("copy.toml");
    fs::write(&copy, &good).unwrap();
    let ask = |line: &str| {
        quorate_harness::run(Command::new(quorate()).arg("--config").arg(&copy).args(split(line)))
    };
    for (old, new, wanted) in [
        ("min_free_bytes", "min_fre_bytes", "quorate config check"),
        ("data_dir = \"n2\"", "data_dir = \"other\"", "has no identity.toml"),
        (cluster.name.as_str(), "other", "cluster.name was changed"),
        ("[storage]", "[storage]\nlog = \"sled\"", "keeps its log in segments"),
        ("[storage]", "[metrics]\naddress = \"192.0.2.1:7301\"\n[storage]", "cannot listen on"),
        ("[storage]", "[tls]\nmode = \"require\"\n[storage]", "must first be accept"),
        ("[storage]", "[tls]\nmode = \"accept\"\n[storage]", "needs certificates"),
    ] {
        fs::write(&cluster.config, good.replace(old, new)).unwrap();
        wait_until(wanted, || {
            let found = ask("status --safe-to-stop 2");
            found.code != Some(0) && found.text().contains(wanted)
        });
    }
    assert!(ask("doctor").text().contains("n2 would not come back after a restart"));
    fs::write(&cluster.config, good).unwrap();
    await_no_problem(&cluster);
}

#[tokio::test]
async fn listed_nodes_that_are_not_members_are_reported() {
    let cluster = Cluster::start_one_of(quorate(), 3, "");
    cluster.leader().await;
    await_problem(&cluster, "n1 has n2, n3 in its configuration");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_second_process_on_a_copy_of_a_disk_is_reported() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.settled().await;
    cluster.stop(3);
    let copy = cluster.copy_aside(3);
    cluster.start_node(3);
    let addresses = free_addresses(2);
    let mut command = cluster.command(&["node", "--id", "3"]);
    command.env("QUORATE_NODE_DATA_DIR", copy).stderr(Stdio::null());
    command.env("QUORATE_NODE_CLIENT", &addresses[0]).env("QUORATE_NODE_PEER", &addresses[1]);
    let twin = Running::start(&mut command);
    await_problem(&cluster, "two processes that claim to be n3");
    drop(twin);
    await_no_problem(&cluster);
}

#[tokio::test]
async fn a_leader_without_space_steps_aside_despite_its_priority() {
    let mut cluster = Setup::new(quorate(), 3).more("min_free_bytes = 0\n").prepare();
    cluster.edit_config("id = 1\n", "id = 1\npriority = 9\n");
    (2..=3).for_each(|id| cluster.start_node(id));
    let mut command =
        cluster.command(&split("--set storage.min_free_bytes=1000000000000000 node --id 1"));
    let _full = Running::start(command.stderr(fs::File::create(cluster.log_of(1)).unwrap()));
    wait_until("a transfer", || cluster.quorate(&split("leader transfer --to 1")).code == Some(0));
    cluster.client().await.put("a", "1").await.unwrap();
    assert_ne!(cluster.leader_of(&[2, 3]).await, 1);
    let reason = "because this node has an alarm or little disk space";
    wait_until(reason, || cluster.last_lines(1, usize::MAX).contains(reason));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_with_a_slow_disk_steps_aside() {
    let setup = Setup::new(quorate(), 3)
        .more("[log]\nslow_sync_ms = 400\n[raft]\nelection_timeout_ms = 2_000\n");
    let cluster = setup.disk_faults(Shim::compile().unwrap()).start();
    let slow = cluster.leader().await;
    let client = cluster.client().await;
    cluster.disk(slow).delay_us(450_000);
    wait_for("a handover", TIMEOUT, async || {
        client.increment("count", 1).await.unwrap();
        cluster.last_lines(slow, 100).contains("because this node has an alarm").then_some(())
    })
    .await;
    let status = wait_for("a status", TIMEOUT, async || cluster.status(slow).await).await;
    assert!(status.has_alarm("slow_disk"));
}

#[tokio::test]
async fn a_node_that_cannot_check_a_token_is_not_called_dead() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let token = cluster.dir.path().join("root.token");
    let token = token.to_str().unwrap();
    cluster.quorate(&["auth", "init", "--out", token]).success();
    let ask =
        |cluster: &Cluster, command| cluster.quorate(&["--token-file", token, command]).text();
    wait_until("the token on all nodes", || ask(&cluster, "status").contains("equal on 3"));
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.start_node(1);
    wait_until("the node's status", || ask(&cluster, "status").contains("1 of 3 voters up"));
    // Without the file `applied`, the node does not know how much of its log is committed.
    cluster.kill(1);
    fs::remove_file(cluster.data_dir(1).join("applied")).unwrap();
    cluster.start_node(1);
    wait_until("a sign of life", || ask(&cluster, "status").contains("1 of 3 nodes run"));
    let said = ask(&cluster, "doctor");
    assert!(said.contains(&format!("{} runs, but gives no status", cluster.endpoint(1))), "{said}");
    assert!(!said.contains("quorate recover"), "{said}");
}

#[tokio::test]
async fn doctor_does_not_advise_replacing_a_node_that_the_others_never_met() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("precious", "1").await.unwrap();
    cluster.settled().await;
    cluster.kill(3);
    wait_until("the usual advice", || {
        cluster.quorate(&["doctor"]).text().contains("member replace 3")
    });
    (1..=2).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.wipe(id));
    (1..=2).for_each(|id| start_without_waiting(&mut cluster, id));
    wait_until("a warning", || {
        let said = cluster.quorate(&["doctor"]).text();
        assert!(!said.contains("member replace"), "{said}");
        said.contains("only copy of the data")
    });
    wait_until("the same from status", || {
        cluster.quorate(&["status"]).text().contains("only copy")
    });
}
