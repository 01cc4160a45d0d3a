//! etcd's own programs against three nodes: `etcdctl`, and the Go client in `go_client/`.
//!
//! They come from Debian's packages `etcd-client`, `golang-go` and `golang-etcd-server-dev`.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use quorate_harness::{Cluster, Finished, Running, Setup, free_addresses, run, run_with_input};
use serde_json::Value;

use crate::etcd::degraded_nodes::{faulty_cluster, follower_and_others, wait_for_refusal};
use crate::etcd::{Gateway, quorate, start, steady};

/// Where Debian installs the sources of Go libraries.
const GOPATH: &str = "/usr/share/gocode";

/// A stall of a busy machine must not cause an election: etcd's clients do not retry every call.
const CALM: &str = "[raft]\nelection_timeout_ms = 2_000\n";

/// A program that keeps running, and the lines that it prints.
struct Printing {
    running: Running,
    lines: Receiver<String>,
}

impl Printing {
    fn start(mut command: Command) -> Self {
        let mut child = Running::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut printed =
            BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let (sender, lines) = channel();
        std::thread::spawn(move || printed.try_for_each(|line| sender.send(line)));
        Self { running: child, lines }
    }

    /// The next lines, joined by spaces.
    #[track_caller]
    fn next(&self, count: usize) -> String {
        let mut lines = Vec::new();
        for _ in 0..count {
            lines.push(self.lines.recv_timeout(Duration::from_secs(180)).expect("another line"));
        }
        lines.join(" ")
    }
}

/// Restores a snapshot into a new cluster, and reads the key `saved` there.
fn saved_in(snapshot: &Path) -> String {
    let mut restored = Setup::new(quorate(), 1).prepare();
    restored.quorate(&["restore", snapshot.to_str().unwrap()]).success();
    restored.start_node(1);
    Gateway::at(restored.endpoint(1)).wait_until_healthy();
    restored.quorate(&["get", "saved"]).trimmed().success()
}

/// Builds `go_client/` into `dir`.
fn go_client(dir: &Path) -> PathBuf {
    let sources = format!("{GOPATH}/src/go.etcd.io/etcd/clientv3");
    assert!(Path::new(&sources).exists(), "this test needs etcd's Go client in {sources}");
    let program = dir.join("go_client");
    let mut build = Command::new("go");
    build.args(["build", "-o"]).arg(&program).envs([("GO111MODULE", "off"), ("GOPATH", GOPATH)]);
    build.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/etcd/go_client"));
    assert!(build.status().expect("this test needs go").success());
    program
}

#[tokio::test]
#[ignore = "needs Go and etcd's client for it"]
async fn the_go_client_has_no_failed_call_while_one_of_its_nodes_cannot_serve() {
    let dir = tempfile::tempdir().unwrap();
    let program = go_client(dir.path());
    for fault in ["hung disk", "cut off"] {
        let cluster = faulty_cluster();
        let (broken, others) = follower_and_others(&cluster).await;
        let mut command = Command::new(&program);
        // The proxies in front of the nodes do not carry HTTP/2.
        let address = |id: &u64| cluster.addresses_of(*id).1;
        command.arg("--elsewhere").arg(address(&broken)).args(others.iter().map(address));
        let client = Printing::start(command);
        assert_eq!(client.next(1), "break the first node");
        match fault {
            "hung disk" => cluster.disk(broken).stall(true),
            _ => cluster.net().split(&[broken], &others),
        }
        wait_for_refusal(&cluster, broken);
        writeln!(client.running.stdin.as_ref().unwrap(), "{fault}").unwrap();
        assert_eq!(client.next(1), "all passed", "{fault}");
        cluster.disk(broken).heal();
    }
}

#[tokio::test]
#[ignore = "needs Go and etcd's client for it"]
async fn the_go_client_works_through_a_failover() {
    let dir = tempfile::tempdir().unwrap();
    let program = go_client(dir.path());
    let mut cluster = start(3, CALM);
    let snapshot = cluster.dir.path().join("snapshot");
    let mut command = Command::new(program);
    command.arg(&snapshot).args(cluster.endpoints());
    let mut client = Printing::start(command);
    assert_eq!(client.next(1), "kill the leader");
    cluster.kill(cluster.leader().await);
    writeln!(client.running.stdin.as_ref().unwrap()).unwrap();
    assert_eq!(client.next(1), "all passed");
    assert!(client.running.wait().unwrap().success());
    assert_eq!(saved_in(&snapshot), "by Go");
}

/// `etcdctl`, with the addresses of some nodes.
struct Etcdctl {
    endpoints: String,
}

impl Etcdctl {
    fn of(cluster: &Cluster) -> Self {
        Command::new("etcdctl").arg("version").output().expect("this test needs etcdctl");
        Self { endpoints: cluster.endpoints().join(",") }
    }

    fn at(endpoint: &str) -> Self {
        Self { endpoints: endpoint.to_owned() }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("etcdctl");
        command.env("ETCDCTL_API", "3").args(["--endpoints", &self.endpoints]);
        command.args(["--dial-timeout=30s", "--command-timeout=30s"]).args(line.split(' '));
        command
    }

    fn run(&self, line: &str) -> Finished {
        run(self.command(line))
    }

    /// Runs a command that must succeed, and returns the words that it prints.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        words(&self.run(line).success())
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -w json"))).unwrap()
    }

    #[track_caller]
    fn assert_fails(&self, line: &str, reason: &str) {
        let Finished { code, err, .. } = self.run(line);
        assert!(code != Some(0) && err.contains(reason), "{line}: {code:?} {err}");
    }

    /// Grants a lease, and returns its id.
    fn grant(&self) -> String {
        self.ok("lease grant 600").split(' ').nth(1).unwrap().to_owned()
    }
}

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "needs etcdctl"]
fn etcdctl_reads_and_writes_keys_and_leases() {
    let cluster = start(1, "");
    let etcdctl = Etcdctl::of(&cluster);
    assert_eq!(etcdctl.json("put kv/a 1")["header"]["revision"], 2);
    assert_eq!(etcdctl.ok("put kv/a 2 --prev-kv"), "OK kv/a 1");
    let txn = b"value(\"kv/a\") = \"2\"\n\nput kv/b 3\n\nget kv/b\n\n";
    assert_eq!(words(&run_with_input(etcdctl.command("txn"), txn).success()), "SUCCESS OK");
    assert_eq!(etcdctl.ok("get --prefix kv/"), "kv/a 2 kv/b 3");
    assert_eq!(etcdctl.ok("get --prefix kv/ --rev 2"), "kv/a 1");
    assert_eq!(etcdctl.ok("del kv/a"), "1");
    assert_eq!(words(&run_with_input(etcdctl.command("txn"), txn).success()), "FAILURE kv/b 3");
    etcdctl.ok("compaction 3");
    etcdctl.assert_fails("get kv/a --rev 2", "has been compacted");

    let lease = etcdctl.grant();
    etcdctl.ok(&format!("put leased 1 --lease {lease}"));
    assert!(etcdctl.ok(&format!("lease keep-alive --once {lease}")).ends_with("TTL(600)"));
    assert!(etcdctl.ok(&format!("lease timetolive --keys {lease}")).ends_with("keys([leased])"));
    assert_eq!(etcdctl.ok("lease list"), format!("found 1 leases {lease}"));
    etcdctl.ok(&format!("lease revoke {lease}"));
    assert_eq!(etcdctl.ok("get leased"), "");
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_keeps_its_watch_lock_and_election_through_a_failover() {
    let mut cluster = start(3, CALM);
    let etcdctl = Etcdctl::of(&cluster);
    let start = |line| Printing::start(etcdctl.command(line));
    let watch = start("watch step --rev 1");
    etcdctl.ok("put step before");
    assert_eq!(watch.next(3), "PUT step before");
    let holders = ["lock job --ttl 60", "elect chief first"].map(start);
    let keys = holders.each_ref().map(|holder| holder.next(1));
    let [waiter, candidate] = ["lock job --ttl 60", "elect chief second"].map(start);
    for name in ["job/", "chief/"] {
        let count = || etcdctl.json(&format!("get --prefix {name}"))["count"] == 2;
        quorate_harness::wait_until("a waiter", count);
    }

    cluster.kill(cluster.leader().await);
    cluster.leader().await;
    etcdctl.ok("put step after");
    assert_eq!(watch.next(3), "PUT step after");
    for (key, next) in keys.iter().zip([&waiter, &candidate]) {
        assert!(next.lines.try_recv().is_err(), "{key} has not left yet");
        let (name, lease) = key.split_once('/').unwrap();
        etcdctl.ok(&format!("lease revoke {lease}"));
        assert_eq!(next.next(1), etcdctl.ok(&format!("get --prefix {name}/ --keys-only")));
    }
    assert_eq!(candidate.next(1), "second");
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_manages_members_snapshots_and_users() {
    let cluster = steady::start("");
    let etcdctl = Etcdctl::of(&cluster);
    let leader = cluster.leader().await;
    let successor = leader % 3 + 1;
    Etcdctl::at(cluster.endpoint(leader))
        .ok(&format!("move-leader 1000000{successor}0000000{successor}"));
    assert_eq!(cluster.leader().await, successor);
    etcdctl.ok("endpoint health --cluster");
    let statuses = etcdctl.json("endpoint status --cluster");
    assert_eq!(statuses.as_array().unwrap().len(), 3);
    let status = &Etcdctl::at(cluster.endpoint(successor)).json("endpoint status")[0]["Status"];
    assert_eq!(status["leader"], status["header"]["member_id"]);

    let at_leader = Etcdctl::at(cluster.endpoint(successor));
    let members = || at_leader.json("member list")["members"].as_array().unwrap().len();
    at_leader.ok(&format!("member add n4 --learner --peer-urls http://{}", free_addresses(1)[0]));
    assert_eq!(members(), 4);
    at_leader.ok("member remove 1000000400000004");
    assert_eq!(members(), 3);

    etcdctl.ok("put saved by-etcdctl");
    let snapshot = cluster.dir.path().join("snapshot");
    Etcdctl::at(cluster.endpoint(leader)).ok(&format!("snapshot save {}", snapshot.display()));
    assert_eq!(saved_in(&snapshot), "by-etcdctl");

    let setup = "user add root:secret, user grant-role root root, user add ann:secret, role add app, \
        role grant-permission app readwrite app/ --prefix, user grant-role ann app, auth enable";
    setup.split(", ").for_each(|line| drop(etcdctl.ok(line)));
    etcdctl.assert_fails("put app/a 1", "user name is empty");
    etcdctl.ok("--user ann:secret put app/a 1");
    etcdctl.assert_fails("--user ann:secret get saved", "permission denied");
    etcdctl.ok("--user root:secret user delete ann");
    etcdctl.assert_fails("--user ann:secret get app/a", "authentication failed");
    assert_eq!(etcdctl.ok("--user root:secret get app/a"), "app/a 1");
}

#[test]
#[ignore = "needs etcdctl"]
fn etcdctl_keeps_its_watch_when_its_password_is_set_again() {
    let cluster = steady::start("");
    let etcdctl = Etcdctl::of(&cluster);
    etcdctl.ok("user add root:secret");
    etcdctl.ok("user grant-role root root");
    etcdctl.ok("auth enable");
    let one = Etcdctl::at(cluster.endpoint(1));
    let watch = Printing::start(one.command("--user root:secret watch key --rev 1"));
    let root = |line: &str| etcdctl.ok(&format!("--user root:secret {line}"));
    root("put key second");
    assert_eq!(watch.next(3), "PUT key second");
    let change = etcdctl.command("--user root:secret user passwd root --interactive=false");
    run_with_input(change, b"secret\n").success();
    root("put key third");
    assert_eq!(watch.next(3), "PUT key third");
}
