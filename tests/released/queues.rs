//! What 0.9.0 stored at level 6: queues, keys that expire, appends, a job's record and new roles.

use std::path::Path;

use quorate_client::Client;
use quorate_harness::{Cluster, Finished, Setup, split};
use quorate_protocol::hex::hex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::level_4::unpacked;
use super::{move_members, on_copies, path};
use crate::quorate;

const ARCHIVE: &str = "0.9.0-queues";
const DAY_MS: u64 = 86_400_000;

struct Stored {
    dir: TempDir,
    expected: Value,
}

impl Stored {
    fn unpack() -> Self {
        let parts = "root.token app.token monitor.token backup.token cluster.backup archive";
        let (dir, expected) = unpacked(ARCHIVE, &split(parts));
        Self { dir, expected }
    }

    fn file(&self, name: &str) -> String {
        path(&self.dir.path().join(name)).to_owned()
    }

    fn token(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(&format!("{name}.token"))).unwrap().trim().to_owned()
    }

    fn run(&self, cluster: &Cluster, token: &str, line: &str) -> Finished {
        let file = self.file(&format!("{token}.token"));
        cluster.quorate(&[vec!["--token-file", &file], split(line)].concat())
    }

    fn json(&self, cluster: &Cluster, line: &str) -> Value {
        serde_json::from_str(&self.run(cluster, "root", &format!("--json {line}")).success())
            .unwrap()
    }

    async fn admin(&self, cluster: &Cluster) -> Client {
        cluster.leader().await;
        let client = Client::builder().endpoints(cluster.endpoints()).token(self.token("root"));
        client.connect().await.unwrap()
    }

    fn restored(&self, source: &Path, options: &[&str]) -> Cluster {
        let mut cluster = Setup::new(quorate(), 1).prepare();
        cluster.quorate(&[&["restore", path(source)], options].concat()).success();
        cluster.show(&self.token("root"));
        cluster.start_node(1);
        cluster
    }

    /// Changes nothing that was stored.
    async fn assert_whole(&self, cluster: &Cluster) {
        let admin = self.admin(cluster).await;
        for (key, sum) in self.expected["values"].as_object().unwrap() {
            assert_eq!(sum_of(&admin, key).await, *sum, "{key}");
        }
        for (queue, items) in self.expected["items"].as_object().unwrap() {
            let fields = split("number state attempts due_ms error origin value");
            let row = |item: &Value| fields.iter().map(|it| item[it].clone()).collect::<Value>();
            let shown = self.json(cluster, &format!("queue show {queue}"));
            let rows: Value = shown["items"].as_array().unwrap().iter().map(row).collect();
            assert_eq!(rows, *items, "{queue}");
        }
        for key in ["app/before", "app/after"] {
            let left_ms = self.json(cluster, &format!("ttl {key}"))["left_ms"].as_u64().unwrap();
            assert!((99 * DAY_MS..=100 * DAY_MS).contains(&left_ms), "{key}: {left_ms} ms");
        }
        // The job would fail if it ran again.
        self.run(cluster, "root", "lock nightly --once-per 36500d -- false").success();
        self.assert_rights(cluster);
    }

    fn assert_rights(&self, cluster: &Cluster) {
        let save = format!("backup save {}/new.backup", path(cluster.dir.path()));
        let allows = |token| {
            ["status", "get app/visits", &save, "put app/new 1"]
                .map(|it| self.run(cluster, token, it).code == Some(0))
        };
        assert_eq!(allows("app"), [true, true, false, true]);
        assert_eq!(allows("monitor"), [true, false, false, false]);
        assert_eq!(allows("backup"), [true, true, true, false]);
        assert_ne!(cluster.quorate(&["get", "app/visits"]).code, Some(0), "it needs no token");
    }

    fn assert_queues_go_on(&self, cluster: &Cluster) {
        for queue in ["before", "after"] {
            assert_eq!(self.json(cluster, &format!("queue put {queue} new")), json!({"number": 7}));
        }
    }
}

async fn sum_of(client: &Client, key: &str) -> String {
    hex(&Sha256::digest(client.get(key.to_owned()).await.unwrap().entry.unwrap().value))
}

#[tokio::test]
#[ignore = "needs xz"]
async fn stored_queues_times_to_live_and_roles_open_whole() {
    let stored = Stored::unpack();
    let mut cluster = on_copies(ARCHIVE, "fixture", "cluster");
    cluster.show(&stored.token("root"));
    cluster.start_all();
    move_members(&cluster, &["--token-file", &stored.file("root.token")]).await;
    stored.assert_whole(&cluster).await;
    stored.run(&cluster, "root", "snapshot").success();
    cluster.restart_all();
    stored.assert_whole(&cluster).await;
    stored.assert_queues_go_on(&cluster);
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "needs xz"]
async fn queues_times_to_live_and_roles_are_restored_whole() {
    let stored = Stored::unpack();
    let stopped = on_copies(ARCHIVE, "fixture", "cluster");
    let [from, out] = [stopped.data_dir(1), stored.dir.path().join("recovered.backup")];
    stopped.quorate(&["recover", "--force", "--from", path(&from), "--out", path(&out)]).success();
    for source in ["cluster.backup", "archive", "recovered.backup"] {
        let cluster = stored.restored(&stored.dir.path().join(source), &[]);
        stored.assert_whole(&cluster).await;
        stored.assert_queues_go_on(&cluster);
    }
    let middle = stored.expected["middle"].to_string();
    let cluster = stored.restored(&stored.dir.path().join("archive"), &["--to", &middle]);
    let journal = sum_of(&stored.admin(&cluster).await, "app/journal").await;
    assert_eq!(journal, stored.expected["journal at the middle"]);
}
