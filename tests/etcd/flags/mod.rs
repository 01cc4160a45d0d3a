//! The binary under the name `etcd`, started as units, fixtures and kubeadm start etcd.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use quorate_harness::grpc::Grpc;
use quorate_harness::{Finished, Running, free_addresses, run, split, unique_name, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::etcd::{Gateway, b64, quorate};

mod archives;
mod logins;
mod names;
mod restores;
mod tls;

/// A folder with a link named `etcd`, in which all commands run.
struct Machine {
    dir: TempDir,
    /// The `--initial-cluster-token`, so that the nodes refuse those of other tests.
    token: String,
}

impl Machine {
    fn new() -> Self {
        let machine = Self { dir: tempfile::tempdir().unwrap(), token: unique_name() };
        std::os::unix::fs::symlink(quorate(), machine.path("etcd")).unwrap();
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, program: PathBuf, line: &str) -> Command {
        let mut command = Command::new(program);
        command.args(split(line)).current_dir(self.dir.path()).env_clear();
        command
    }

    fn etcd(&self, flags: &str) -> Command {
        self.command(self.path("etcd"), flags)
    }

    fn quorate(&self, line: &str) -> Finished {
        run(self.command(quorate().into(), line)).trimmed()
    }

    fn start(&self, name: &str, flags: &str) -> Running {
        let log = File::create(self.path(&format!("{name}.log"))).unwrap();
        Running::start(self.etcd(&format!("--name {name} {flags}")).stderr(log))
    }

    /// Waits for the words that etcd's own tests wait for.
    fn wait_until_ready(&self, name: &str, node: &mut Running) -> String {
        let log = || fs::read_to_string(self.path(&format!("{name}.log"))).unwrap();
        wait_until("ready node", || {
            assert!(node.try_wait().unwrap().is_none(), "{}", log());
            log().contains("ready to serve client requests")
        });
        log()
    }

    fn serve(&self, name: &str, flags: &str) -> Running {
        let mut node = self.start(name, flags);
        self.wait_until_ready(name, &mut node);
        node
    }

    /// The flags with a member's addresses and its cluster's token.
    fn flags(&self, scheme: &str, client: &str, peer: &str) -> String {
        format!(
            "--listen-client-urls {scheme}://{client} --advertise-client-urls {scheme}://{client} \
             --listen-peer-urls {scheme}://{peer} --initial-advertise-peer-urls {scheme}://{peer} \
             --initial-cluster-token {}",
            self.token
        )
    }
}

fn members(node: &Gateway) -> Vec<Value> {
    node.ok("/cluster/member/list", &json!({}))["members"].as_array().unwrap().clone()
}

fn value_at(node: &Gateway) -> Value {
    node.ok("/kv/range", &json!({"key": b64("key")}))["kvs"][0]["value"].clone()
}

#[test]
fn envtests_line_starts_a_node_that_other_commands_find_and_that_restarts_on_another_port() {
    let machine = Machine::new();
    let [first, second] = free_addresses(2).try_into().unwrap();
    let flags = format!(
        "--listen-peer-urls=http://localhost:0 --unsafe-no-fsync=true \
         --advertise-client-urls=http://{first} --listen-client-urls=http://{first},http://{second}"
    );
    let mut node = machine.start("one", &flags);
    let log = machine.wait_until_ready("one", &mut node);
    assert_eq!(log.matches("--unsafe-no-fsync is ignored").count(), 1, "{log}");
    machine.quorate("put key value").success();
    machine.quorate("--config one.etcd node --check").success();
    drop(node);
    assert_eq!(machine.quorate("node --check").code, Some(1));

    let _node = machine.serve("one", &flags);
    for address in [&first, &second] {
        assert_eq!(value_at(&Gateway::at(address)), b64("value"));
    }
}

#[test]
fn members_bootstrap_a_cluster_by_name_and_a_learner_joins_it_but_not_again_without_its_data() {
    let machine = Machine::new();
    let (clients, peers) = (free_addresses(4), free_addresses(4));
    let names = ["red", "green", "blue", "late"];
    let flags = |place: usize, size: usize, state: &str| {
        let listed: Vec<_> =
            (0..size).map(|it| format!("{}=http://{}", names[it], peers[it])).collect();
        format!(
            "{} --initial-cluster {} --initial-cluster-state {state}",
            machine.flags("http", &clients[place], &peers[place]),
            listed.join(",")
        )
    };
    let mut nodes = [0, 1, 2].map(|place| machine.start(names[place], &flags(place, 3, "new")));
    for (name, node) in names.iter().zip(&mut nodes) {
        machine.wait_until_ready(name, node);
    }
    let red = Gateway::at(&clients[0]);
    red.ok("/kv/put", &json!({"key": b64("key"), "value": b64("value")}));

    let request = json!({"peerURLs": [format!("http://{}", peers[3])], "isLearner": true});
    let id = red.ok("/cluster/member/add", &request)["member"]["ID"].clone();
    let mut late = machine.start("late", &flags(3, 4, "existing"));
    // kubeadm assumes that a learner was promoted if the member list lacks it.
    wait_until("list", || {
        match Gateway::at(&clients[3]).send("POST", "/v3/cluster/member/list", "{}") {
            Ok((200, list)) => list["members"].as_array().expect("members").len() == 4,
            _ => false,
        }
    });
    machine.wait_until_ready("late", &mut late);
    assert_eq!(value_at(&Gateway::at(&clients[3])), b64("value"));
    for (name, client) in names.iter().zip(&clients) {
        let is_it = |member: &Value| {
            member["name"] == *name
                && member["clientURLs"] == json!([format!("http://{client}")])
                && (member["isLearner"] == true) == (*name == "late")
        };
        wait_until(name, || members(&red).iter().any(is_it));
    }
    wait_until("promotion", || red.post("/cluster/member/promote", &json!({"ID": id})).0 == 200);
    let is_voter = |member: &Value| member["isLearner"] != true;
    wait_until("voters", || {
        clients.iter().all(|it| members(&Gateway::at(it)).iter().all(is_voter))
    });

    drop(late);
    fs::remove_dir_all(machine.path("late.etcd")).unwrap();
    let refused = run(machine.etcd(&format!("--name late {}", flags(3, 4, "existing"))));
    assert!(refused.code == Some(65) && refused.err.contains("has run before"), "{refused:?}");
}

#[test]
fn a_first_member_that_has_lost_its_disk_does_not_go_on_as_a_second_cluster() {
    let machine = Machine::new();
    let [client, peer, second_client, second_peer] = free_addresses(4).try_into().unwrap();
    let flags =
        format!("{} --initial-cluster one=http://{peer}", machine.flags("http", &client, &peer));
    let first = machine.serve("one", &flags);
    let request = json!({"peerURLs": [format!("http://{second_peer}")]});
    Gateway::at(&client).ok("/cluster/member/add", &request);
    let joining = format!(
        "{} --initial-cluster one=http://{peer},two=http://{second_peer} --initial-cluster-state existing",
        machine.flags("http", &second_client, &second_peer)
    );
    let second = machine.serve("two", &joining);
    drop(first);
    fs::remove_dir_all(machine.path("one.etcd")).unwrap();

    let mut wiped = machine.start("one", &flags);
    wait_until("exit", || wiped.try_wait().unwrap().is_some());
    drop(second);
    let again = run(machine.etcd(&format!("--name one {flags}")));
    assert!(again.code == Some(65) && again.err.contains("bootstrapped it again"), "{again:?}");
}

#[test]
fn a_host_whitelist_refuses_every_http_client_but_not_the_commands() {
    let machine = Machine::new();
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = format!("{} --host-whitelist listed,::1", machine.flags("http", &client, &peer));
    let _node = machine.serve("one", &flags);
    for line in ["put key value", "status", "node --check", "backup save saved"] {
        machine.quorate(line).success();
    }
    for (host, wanted) in [("listed:1", 200), ("[::1]:1", 200), ("other", 421), (&client, 421)] {
        let node = Gateway::at(&client).with("Host", host);
        assert_eq!(node.post("/kv/range", &json!({"key": b64("key")})).0, wanted, "{host}");
        for path in ["/health", "/metrics", "/v1/kv/key"] {
            assert_eq!(node.get(path).0, wanted, "{host} {path}");
        }
    }
    assert_eq!(Gateway::at(&client).get("/v1/%6bv/key").0, 421);
    assert_eq!(Gateway::at(&client).with("Host", "other").get("/v1/status").0, 403);
}

#[tokio::test]
async fn without_the_gateway_only_grpc_and_the_commands_reach_the_keys() {
    let machine = Machine::new();
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = format!("{} --enable-grpc-gateway=false", machine.flags("http", &client, &peer));
    let _node = machine.serve("one", &flags);
    Grpc::at(&client).await.put("key", 1).await.unwrap();
    machine.quorate("get key").success();
    let node = Gateway::at(&client);
    assert_eq!(node.post("/kv/range", &json!({"key": b64("key")})).0, 404);
    assert_ne!(node.get("/v1/kv/key").0, 200);
}
