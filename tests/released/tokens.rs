//! What was stored at level 5 or later: a token for a prefix, a queue and a lock.

use std::assert_matches;

use quorate_client::{Client, Error};
use quorate_harness::{Cluster, Setup};
use quorate_protocol::wire::client::ErrorCode;
use tempfile::TempDir;

use super::level_4::unpacked;
use super::{move_members, on_copies, path};
use crate::quorate;

const VERSIONS: [&str; 2] = ["0.8.0", "0.9.0"];

struct Stored {
    dir: TempDir,
    /// The output of `token list`.
    listed: String,
}

impl Stored {
    fn unpack(version: &str) -> Self {
        let parts = ["tokens/root.token", "tokens/mailer.token", "tokens.backup"];
        let (dir, expected) = unpacked(version, &parts);
        Self { dir, listed: expected["tokens"].as_str().unwrap().to_owned() }
    }

    fn token_file(&self, name: &str) -> String {
        format!("{}/tokens/{name}.token", path(self.dir.path()))
    }

    fn token(&self, name: &str) -> String {
        std::fs::read_to_string(self.token_file(name)).unwrap().trim().to_owned()
    }

    async fn assert_rights(&self, cluster: &Cluster) {
        cluster.leader().await;
        let list = ["--token-file", &self.token_file("root"), "token", "list"];
        assert_eq!(cluster.quorate(&list).success(), self.listed);
        assert_ne!(cluster.quorate(&["get", "texts/hello"]).code, Some(0), "it needs no token");

        let mailer = Client::builder().endpoints(cluster.endpoints()).token(self.token("mailer"));
        let mailer = mailer.connect().await.unwrap();
        assert!(mailer.get("texts/hello").await.unwrap().entry.is_some());
        mailer.queue("mail").put("a job").await.unwrap();
        let refused = mailer.queue("other").put("a job").await.unwrap_err();
        assert_matches!(refused, Error::NotExecuted { code: ErrorCode::PermissionDenied, .. });
        let lock = ["--token-file", &self.token_file("mailer"), "lock", "nightly", "--", "true"];
        cluster.quorate(&lock).success();
    }
}

#[tokio::test]
#[ignore = "needs xz"]
async fn a_stored_token_keeps_its_prefix_queue_and_lock() {
    for version in VERSIONS {
        let stored = Stored::unpack(version);
        let mut cluster = on_copies(version, "fixture", "tokens");
        cluster.show(&stored.token("root"));
        (1..=3).for_each(|id| cluster.start_node(id));
        move_members(&cluster, &["--token-file", &stored.token_file("root")]).await;
        stored.assert_rights(&cluster).await;
        cluster.settled().await;
    }
}

#[tokio::test]
#[ignore = "needs xz"]
async fn a_restored_token_keeps_its_prefix_queue_and_lock() {
    for version in VERSIONS {
        let stored = Stored::unpack(version);
        let mut cluster = Setup::new(quorate(), 1).prepare();
        cluster.quorate(&["restore", path(&stored.dir.path().join("tokens.backup"))]).success();
        cluster.show(&stored.token("root"));
        cluster.start_node(1);
        stored.assert_rights(&cluster).await;
    }
}
