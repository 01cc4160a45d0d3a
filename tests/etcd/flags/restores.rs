//! Restores of a cluster that has grown as kubeadm grows it, by the steps in
//! docs/from-etcd/flags.md.

use std::collections::BTreeSet;
use std::fs;
use std::process::Stdio;

use quorate_harness::raw::http;
use quorate_harness::{Finished, Running, free_addresses, run, wait_until};
use serde_json::{Value, json};

use super::{Machine, members, value_at};
use crate::etcd::{Gateway, b64, quorate};

/// One member's machine. Its flags list only itself and the members before it.
struct Host {
    machine: Machine,
    name: String,
    client: String,
    peer: String,
    listed: String,
    flags: String,
    node: Option<Running>,
}

impl Host {
    fn after(earlier: &[Self], scheme: &str) -> Self {
        let [client, peer] = free_addresses(2).try_into().unwrap();
        // The order of the names differs from that of the ids.
        let name = format!("cp{}", 9 - earlier.len());
        let mut machine = Machine::new();
        if let Some(first) = earlier.first() {
            machine.token.clone_from(&first.machine.token);
        }
        let mut flags = machine.flags("http", &client, &peer);
        if scheme == "https" {
            flags = flags.replace("peer-urls http:", "peer-urls https:") + " --peer-auto-tls";
        }
        let peer = format!("{scheme}://{peer}");
        let (listed, state) = match earlier.last() {
            Some(last) => (format!("{},{name}={peer}", last.listed), "existing"),
            None => (format!("{name}={peer}"), "new"),
        };
        let flags = format!(
            "--name {name} --data-dir data {flags} --initial-cluster {listed} --initial-cluster-state {state}"
        );
        Self { machine, name, client, peer, listed, flags, node: None }
    }

    fn gateway(&self) -> Gateway {
        Gateway::at(&self.client)
    }

    fn saved(&self) -> String {
        fs::read_to_string(self.machine.path("data/config.toml")).unwrap()
    }

    /// Waits until the saved file lists this many members.
    fn wait_until_saved(&self, count: usize) {
        let listed = || self.saved().lines().nth(1).unwrap().matches(" at 127.").count();
        wait_until("saved members", || listed() == count);
    }

    fn backup(&self, options: &str) -> String {
        self.machine.quorate(&format!("backup save all.backup --config data {options}")).success();
        self.machine.path("all.backup").display().to_string()
    }

    fn shell(&self, script: &str, backup: &str, members: &str) -> Finished {
        let path = format!("{}:/usr/bin:/bin", quorate().parent().unwrap().display());
        let env = [("PATH", &*path), ("backup", backup), ("members", members)];
        let mut shell = self.machine.command("/bin/sh".into(), "-ec");
        run(shell.arg(script).envs(env).env("flags", &self.flags))
    }
}

/// The manual's steps with the saved file, and with the flags.
fn manual() -> [String; 2] {
    let page = include_str!("../../../docs/from-etcd/flags.md");
    let (_, page) = page.split_once("## Restore a backup").unwrap();
    let blocks: Vec<&str> = page.split("```").filter_map(|it| it.strip_prefix("sh\n")).collect();
    [0, 1].map(|at| blocks[at].replace("/var/lib/etcd", "data"))
}

fn start(hosts: &mut [Host]) {
    for host in &mut *hosts {
        host.node = Some(host.machine.start(&host.name, &host.flags));
    }
    for host in hosts {
        host.machine.wait_until_ready(&host.name, host.node.as_mut().unwrap());
    }
}

fn kill(hosts: &mut [Host]) {
    hosts.iter_mut().for_each(|host| host.node = None);
}

/// Adds and starts a learner, and returns the request that names it.
fn add(hosts: &mut Vec<Host>, scheme: &str) -> Value {
    let mut new = [Host::after(hosts, scheme)];
    let request = json!({"peerURLs": [new[0].peer], "isLearner": true});
    let added = hosts[0].gateway().ok("/cluster/member/add", &request);
    start(&mut new);
    hosts.extend(new);
    json!({"ID": added["member"]["ID"]})
}

fn grown(size: usize, scheme: &str) -> Vec<Host> {
    let mut hosts = vec![Host::after(&[], scheme)];
    start(&mut hosts);
    let first = hosts[0].gateway();
    while hosts.len() < size {
        let learner = add(&mut hosts, scheme);
        wait_until("promotion", || first.post("/cluster/member/promote", &learner).0 == 200);
    }
    first.ok("/kv/put", &json!({"key": b64("key"), "value": b64("saved")}));
    hosts.iter().for_each(|host| host.wait_until_saved(size));
    hosts
}

/// Runs a script on each host, starts them with their old flags, and checks that they are one cluster.
fn restore(hosts: &mut [Host], script: &str, backup: &str) {
    let listed = &hosts.last().unwrap().listed;
    let outputs: Vec<_> =
        hosts.iter().map(|it| it.shell(script, backup, listed).success()).collect();
    start(hosts);
    assert_eq!(value_at(&hosts[0].gateway()), b64("saved"));
    hosts[0].gateway().ok("/kv/put", &json!({"key": b64("key"), "value": b64("later")}));
    let lines = outputs.iter().flat_map(|output| output.lines());
    let printed: BTreeSet<_> = lines.filter(|line| line.starts_with("the members")).collect();
    for host in &*hosts {
        assert_eq!(value_at(&host.gateway()), b64("later"));
        assert_eq!(members(&host.gateway()).len(), hosts.len());
        let (_, peer) = host.peer.split_once("://").unwrap();
        assert!(printed.len() == 1 && printed.iter().all(|it| it.contains(peer)), "{outputs:?}");
        host.wait_until_saved(hosts.len());
    }
}

fn refusal(host: &Host, backup: &str) -> String {
    let refused = host.shell(&manual()[0], backup, "");
    assert!(refused.code == Some(78) && !host.machine.path("data").exists(), "{refused:?}");
    refused.err
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_grown_cluster_is_restored_as_one_by_the_manuals_steps() {
    let mut hosts = grown(3, "http");
    let backup = hosts[0].backup("");
    let machine = &hosts[0].machine;
    let archive = machine.path("archive").display().to_string();
    let mut follow = machine.command(quorate().into(), "backup follow archive --config data");
    let follower = Running::start(follow.stdout(Stdio::null()).stderr(Stdio::null()));
    wait_until("a base", || machine.quorate("backup show archive").code == Some(0));
    drop(follower);
    let [with_file, with_flags] = manual();
    for (script, backup) in [
        (with_file.clone(), &archive),
        (format!("rm -r data data.old\n{with_flags}"), &backup),
        // These files were saved by restored nodes, like those of a cluster that moved from etcd.
        (with_file, &backup),
    ] {
        kill(&mut hosts);
        restore(&mut hosts, &script, backup);
    }
    wait_until("health", || hosts[2].machine.quorate("doctor --config data").code == Some(0));
}

/// The manual's steps use GNU's `mv -T`.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn files_without_the_other_members_are_refused_and_the_printed_command_replaces_them() {
    let mut hosts = grown(2, "http");
    let snapshot = hosts[0].backup("--format etcd");
    kill(&mut hosts);
    let mut advice = String::new();
    for host in &hosts {
        // Without the list's origin and the peers, and without the rest of the directory.
        let saved = host.saved();
        let is_new = |line: &str| ["# The", "# --", "peers"].iter().any(|it| line.starts_with(it));
        let lines: Vec<_> = saved.lines().filter(|line| !is_new(line)).collect();
        host.shell("rm -r data/*", "", "").success();
        fs::write(host.machine.path("data/config.toml"), lines.join("\n")).unwrap();
        advice = refusal(host, &snapshot);
    }
    let command = advice.lines().find(|line| line.starts_with("  quorate")).unwrap();
    let command = command.replace("FLAGS", "$flags").replace("MEMBERS", "$members");
    restore(
        &mut hosts,
        &format!("{command}\nquorate restore $backup --config restore.toml"),
        &snapshot,
    );
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_restore_leaves_out_learners_and_removed_members() {
    let mut hosts = grown(3, "http");
    add(&mut hosts, "http");
    let first = hosts[0].gateway();
    let third = json!({"ID": members(&first)[2]["ID"]});
    hosts[2].node = None;
    wait_until("removal", || first.post("/cluster/member/remove", &third).0 == 200);
    hosts[..2].iter().for_each(|host| host.wait_until_saved(2));
    let backup = hosts[0].backup("");
    kill(&mut hosts);
    assert!(refusal(&hosts[2], &backup).contains("before the members changed"));
    assert!(refusal(&hosts[3], &backup).contains("cluster.join"));
    restore(&mut hosts[..2], &manual()[0], &backup);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn one_member_is_restored_alone_on_request_and_doctor_finds_a_second_such_cluster() {
    let mut hosts = grown(2, "https");
    let backup = hosts[0].backup("");
    kill(&mut hosts);
    let script = format!("{} --single-node", manual()[0].trim());
    restore(&mut hosts[1..], &script, &backup);
    wait_until("health", || hosts[1].machine.quorate("doctor --config data").code == Some(0));
    restore(&mut hosts[..1], &script, &backup);
    let [one, two] = [&hosts[0].client, &hosts[1].client];
    for (host, options) in [
        (1, "--config data".to_owned()),
        (0, format!("--config data --set cluster.join={two}")),
        (0, format!("--endpoints {one},{two}")),
    ] {
        let doctor = hosts[host].machine.quorate(&format!("doctor {options}"));
        assert!(doctor.code == Some(1) && doctor.out.starts_with("TWO CLUSTERS"), "{doctor:?}");
    }
}

#[test]
fn a_member_that_once_joined_does_not_start_until_its_interrupted_restore_is_repeated() {
    let mut hosts = grown(2, "http");
    let backup = hosts[0].backup("");
    kill(&mut hosts);
    for host in &hosts {
        host.shell("mv data data.old; mkdir data; touch data/restoring", "", "").success();
        let refused = run(host.machine.etcd(&host.flags));
        assert!(refused.code == Some(65) && refused.err.contains("interrupted"), "{refused:?}");
    }
    restore(&mut hosts, "quorate restore $backup --config data.old", &backup);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_member_that_is_restored_alone_fails_its_probe_and_the_majority_passes() {
    let mut hosts = grown(3, "http");
    let backup = hosts[0].backup("");
    kill(&mut hosts[..1]);
    hosts[0].shell(&format!("{} --single-node", manual()[0].trim()), &backup, "").success();
    hosts[0].node = Some(hosts[0].machine.start(&hosts[0].name, &hosts[0].flags));
    let health = |host: &Host| http(&host.client, "GET /health", b"").unwrap_or_default();
    wait_until("a failed probe", || health(&hosts[0]).1.contains("different clusters"));
    for host in &hosts {
        let doctor = || host.machine.quorate("doctor --config data").out;
        wait_until("both stores", || doctor().matches("store 1").count() >= 2);
    }
    hosts[1..].iter().for_each(|host| wait_until("health", || health(host).0 == 200));
}
