//! Members that a released version started with etcd's flags go on with the same flags.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::json::{Gateway, b64};
use quorate_harness::{Running, free_addresses, split, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::digest;
use super::level_4::{ARCHIVES, unpacked};
use super::upgrades::Version::{Released, Today};

/// The members `m1` to `m3`, whose data are in `n1` to `n3` below `dir`.
struct Members {
    dir: PathBuf,
    clients: Vec<String>,
    peers: Vec<String>,
}

impl Members {
    fn start(&self, place: usize, program: &Path) -> Running {
        let number = place + 1;
        let client = &self.clients[place];
        let peer = &self.peers[place];
        let all: Vec<_> =
            (1..).zip(&self.peers).map(|(n, it)| format!("m{n}=http://{it}")).collect();
        let flags = format!(
            "etcd --name m{number} --data-dir n{number} --initial-cluster {} \
             --listen-client-urls http://{client} --advertise-client-urls http://{client} \
             --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer}",
            all.join(",")
        );
        let log = File::create(self.log(place)).unwrap();
        let mut command = Command::new(program);
        Running::start(command.args(split(&flags)).current_dir(&self.dir).env_clear().stderr(log))
    }

    fn log(&self, place: usize) -> PathBuf {
        self.dir.join(format!("m{}.log", place + 1))
    }

    fn start_all(&self, program: &Path) -> Vec<Running> {
        let mut nodes: Vec<_> = (0..3).map(|place| self.start(place, program)).collect();
        self.wait_until_ready(&mut nodes);
        nodes
    }

    fn wait_until_ready(&self, nodes: &mut [Running]) {
        for (place, node) in nodes.iter_mut().enumerate() {
            let log = || std::fs::read_to_string(self.log(place)).unwrap();
            wait_until("a ready member", || {
                assert!(node.try_wait().unwrap().is_none(), "{}", log());
                log().contains("ready to serve client requests")
            });
            Gateway::at(&self.clients[place]).wait_until_healthy();
        }
    }

    fn put(&self, place: usize, key: &str) {
        Gateway::at(&self.clients[place]).ok("/kv/put", &json!({"key": b64(key)}));
    }

    /// Waits until every member lists these ids and names, and checks that it has these keys.
    async fn assert_all_have(&self, members: &Value, keys: &Value) {
        for client in &self.clients {
            wait_until(&members.to_string(), || ids_and_names(client) == *members);
            assert_eq!(digest(client, 0).await, *keys);
        }
    }
}

fn ids_and_names(address: &str) -> Value {
    let list = Gateway::at(address).ok("/cluster/member/list", &json!({}));
    list["members"].as_array().unwrap().iter().map(|it| json!([it["ID"], it["name"]])).collect()
}

#[tokio::test]
#[ignore = "needs xz"]
async fn released_directories_open_with_their_keys_ids_and_names() {
    for version in ARCHIVES {
        let (dir, expected) = unpacked(version, &["flags"]);
        let from =
            |first: u16| (first..first + 3).map(|port| format!("127.0.0.1:{port}")).collect();
        let members =
            Members { dir: dir.path().join("flags"), clients: from(23_791), peers: from(23_801) };
        let mut keys = expected["keys by flags"].clone();
        // The second start finds the configuration that the first has saved.
        for _ in 0..2 {
            let _nodes = members.start_all(&Today.binary());
            members.assert_all_have(&expected["members by flags"], &keys).await;
            members.put(0, "written/now");
            keys = digest(&members.clients[0], 0).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs the binary that tests/released/build makes"]
async fn released_members_are_upgraded_one_by_one_and_go_back_until_the_last() {
    let dir = TempDir::new().unwrap();
    let members =
        Members { dir: dir.path().into(), clients: free_addresses(3), peers: free_addresses(3) };
    let mut nodes = members.start_all(&Released.binary());
    let mut listed = Value::Null;
    wait_until("all names", || {
        listed = ids_and_names(&members.clients[0]);
        (0..3).all(|place| listed[place][1] == format!("m{}", place + 1))
    });
    let restarts = [(0, Today), (1, Today), (0, Released), (0, Today), (2, Today)];
    for (number, (place, version)) in restarts.into_iter().enumerate() {
        members.put(place, &format!("before restart {number}"));
        let keys = digest(&members.clients[place], 0).await;
        drop(nodes.remove(place));
        nodes.insert(place, members.start(place, &version.binary()));
        members.wait_until_ready(&mut nodes);
        members.assert_all_have(&listed, &keys).await;
    }
}
