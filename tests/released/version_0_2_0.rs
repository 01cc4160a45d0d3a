//! Data stored by version 0.2.0, which has leases, tokens and history as well as keys.

use std::assert_matches;

use quorate_client::{Client, Error, ErrorCode};
use quorate_harness::{Cluster, Setup};
use serde_json::Value;
use tempfile::TempDir;

use super::{move_members, on_copies, path, unpack};
use crate::quorate;

const VERSION: &str = "0.2.0";

/// The files that describe one of the archive's clusters.
struct Expected {
    dir: TempDir,
    log: &'static str,
}

impl Expected {
    fn of(log: &'static str) -> Self {
        let dir = TempDir::new().unwrap();
        for extension in ["json", "jsonl", "token", "backup"] {
            unpack(VERSION, &format!("{log}.{extension}"), dir.path());
        }
        Self { dir, log }
    }

    fn file(&self, extension: &str) -> String {
        format!("{}/{}.{extension}", path(self.dir.path()), self.log)
    }

    fn text(&self, extension: &str) -> String {
        std::fs::read_to_string(self.file(extension)).unwrap()
    }

    fn part(&self, name: &str) -> Value {
        serde_json::from_str::<Value>(&self.text("json")).unwrap()[name].take()
    }

    fn run_as_admin(&self, cluster: &Cluster, words: &[&str]) -> String {
        cluster.quorate(&[&["--token-file", &self.file("token")], words].concat()).success()
    }

    fn json(&self, cluster: &Cluster, words: &[&str]) -> Value {
        serde_json::from_str(&self.run_as_admin(cluster, &[&["--json"], words].concat())).unwrap()
    }

    async fn assert_keys_leases_and_tokens(&self, cluster: &Cluster) {
        let export = crate::cli::timeless(&self.run_as_admin(cluster, &["export"]));
        assert_eq!(export, self.text("jsonl"));
        assert_eq!(self.json(cluster, &["token", "list"]), self.part("tokens"));
        let leases = cluster.client().await.leases().await.unwrap();
        assert_eq!(leases.len(), 3);
        for (found, stored) in leases.iter().zip(self.part("leases")["leases"].as_array().unwrap())
        {
            assert_eq!(stored["lease"], found.lease);
            assert_eq!(stored["ttl_ms"], found.ttl_ms);
        }
        let reader = Client::builder().token(self.part("reader").as_str().unwrap());
        let reader = reader.endpoints(cluster.endpoints()).connect().await.unwrap();
        assert!(reader.range("many/".into()).await.unwrap().count > 0);
        let refused = reader.get("past").await.unwrap_err();
        assert_matches!(refused, Error::NotExecuted { code: ErrorCode::PermissionDenied, .. });
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_cluster_goes_on_with_the_leases_tokens_and_history_of_0_2_0() {
    for log in ["segments", "sled"] {
        let expected = Expected::of(log);
        let mut cluster = on_copies(VERSION, "fixture", log);
        cluster.show(expected.text("token").trim());
        for id in cluster.ids() {
            cluster.start_node(id);
        }
        move_members(&cluster, &["--token-file", &expected.file("token")]).await;
        expected.assert_keys_leases_and_tokens(&cluster).await;
        assert_eq!(expected.json(&cluster, &["history", "past"]), expected.part("history"));
        let client = cluster.client().await;
        let lease = client.get("leased/0").await.unwrap().entry.unwrap().lease;
        client.lease_revoke(lease).await.unwrap();
        assert_eq!(client.get("leased/0").await.unwrap().entry, None);
        cluster.settled().await;
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_new_cluster_begins_with_a_backup_of_0_2_0() {
    for log in ["segments", "sled"] {
        let expected = Expected::of(log);
        let mut cluster = Setup::new(quorate(), 1).prepare();
        cluster.quorate(&["restore", &expected.file("backup")]).success();
        cluster.show(expected.text("token").trim());
        cluster.start_node(1);
        cluster.leader().await;
        expected.assert_keys_leases_and_tokens(&cluster).await;
    }
}
