//! A node that requires TLS and a token, and the operator's steps to replace both.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_client::{Grant, ResourceKind, Security};
use quorate_harness::{Cluster, Setup};
use quorate_net::tls::{Files, Keyring, Role};

use super::QUICK;
use crate::quorate;

pub(crate) fn ca(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("certs/ca.pem")
}

pub(crate) fn token_file(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("app.token")
}

/// Starts the node. The token file holds a token named `first`.
pub(crate) async fn start() -> Cluster {
    let settings = format!("{QUICK}[tls]\nmode = \"require\"\n");
    let mut cluster = Setup::new(quorate(), 1).more(&settings).prepare();
    cluster.quorate(&["certs", "init"]).success();
    cluster.quorate(&["certs", "node", "1"]).success();
    let keyring = Keyring::open(Files { ca: ca(&cluster), own: None }, Role::Client).unwrap();
    cluster.dial(Security::Tls { keyring: Arc::new(keyring), or_clear: false });
    cluster.start_node(1);
    cluster.leader().await;
    let root = cluster.quorate(&["auth", "init"]).success();
    cluster.show(root.trim());
    issue_token(&cluster, "first").await;
    cluster
}

/// Creates a token and replaces the token file.
pub(crate) async fn issue_token(cluster: &Cluster, name: &str) {
    let grant = Grant::of(quorate_client::Role::Writer);
    let token = cluster.client().await.create_token(name, grant, None).await.unwrap();
    replace_token(cluster, &token);
}

/// Replaces all tokens of the client by one for the queue, the lock and the election of this name.
pub(crate) async fn limit_token(cluster: &Cluster, name: &str) {
    let root = cluster.client().await;
    let old = root.tokens().await.unwrap().tokens;
    let kinds = [ResourceKind::Queue, ResourceKind::Lock, ResourceKind::Election];
    let prefixes = kinds.map(|kind| kind.only(name).unwrap()).into();
    let grant = Grant { role: quorate_client::Role::Writer, prefixes };
    replace_token(cluster, &root.create_token(name, grant, None).await.unwrap());
    for token in old.iter().filter(|token| token.name != "root") {
        root.revoke_token(&token.name).await.unwrap();
    }
}

pub(crate) fn replace_token(cluster: &Cluster, token: &str) {
    let staged = cluster.dir.path().join("staged.token");
    fs::write(&staged, format!("{token}\n")).unwrap();
    fs::rename(staged, token_file(cluster)).unwrap();
}

pub(crate) async fn revoke_token(cluster: &Cluster, name: &str) {
    cluster.client().await.revoke_token(name).await.unwrap();
}

/// Restarts the node with a certificate that only the new CA file accepts.
pub(crate) async fn replace_ca(cluster: &mut Cluster) {
    cluster.quorate(&["certs", "init", "--renew"]).success();
    cluster.quorate(&["certs", "node", "1", "--renew"]).success();
    cluster.kill(1);
    cluster.start_node(1);
    cluster.leader().await;
}
