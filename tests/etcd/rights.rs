//! Tokens and certificates as etcd's users.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_harness::{Cluster, Setup, wait_until};
use quorate_net::tls::{self, Files, Keyring, Pair, Role, Security};
use rcgen::{CertificateParams, DistinguishedName, DnType, Issuer, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::etcd::{Gateway, b64, quorate, start, steady};

/// Makes the cluster require tokens. Returns the first one.
pub(crate) fn require_tokens(cluster: &Cluster) -> String {
    let root = cluster.quorate(&["auth", "init"]).trimmed().success();
    std::fs::write(cluster.dir.path().join("root.token"), &root).unwrap();
    root
}

pub(crate) fn as_root(cluster: &Cluster, words: &[&str]) -> String {
    let file = cluster.dir.path().join("root.token");
    cluster
        .quorate(&[&["--token-file", file.to_str().unwrap()], words].concat())
        .trimmed()
        .success()
}

/// Creates a token for the keys in `app/`, named after its role.
pub(crate) fn create(cluster: &Cluster, role: &str) -> String {
    as_root(cluster, &["token", "create", role, "--role", role, "--prefix", "app/"])
}

/// Calls that read or write `keys`, also in a branch that is not taken, and whether each writes.
fn calls_on(keys: &Value) -> Vec<(&'static str, Value, bool)> {
    let nested = |txn: Value| json!({"failure": [{"request_txn": txn}]});
    let mut past = keys.clone();
    past["revision"] = json!(1);
    let mut calls = vec![
        ("/kv/range", keys.clone(), false),
        ("/kv/range", past.clone(), false),
        ("/kv/deleterange", keys.clone(), true),
    ];
    let mut transactions = vec![
        (json!({"compare": [keys]}), false),
        (json!({"success": [{"request_range": keys}]}), false),
        (json!({"success": [{"request_range": past}]}), false),
        (json!({"success": [{"request_delete_range": keys}]}), true),
    ];
    if keys["range_end"].is_null() {
        calls.push(("/kv/put", keys.clone(), true));
        calls.push(("/kv/put", json!({"key": keys["key"], "ignore_value": true}), true));
        transactions.push((json!({"success": [{"request_put": keys}]}), true));
    }
    for (txn, writes) in transactions {
        calls.push(("/kv/txn", nested(txn.clone()), writes));
        calls.push(("/kv/txn", txn, writes));
    }
    calls
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn every_call_on_keys_needs_its_right_on_a_follower_too() {
    let cluster = steady::start("");
    let node = Gateway::at(cluster.endpoint(cluster.leader().await % 3 + 1));
    require_tokens(&cluster);
    let ranges = [
        (json!({"key": b64("app/a")}), true),
        (json!({"key": b64("app/"), "range_end": b64("app0")}), true),
        (json!({"key": b64("other")}), false),
        (json!({"key": b64("app/"), "range_end": b64("app1")}), false),
        (json!({"key": b64("app/"), "range_end": b64("\0")}), false),
    ];
    for role in ["reader", "writer"] {
        let client = node.with("Authorization", &create(&cluster, role));
        for (keys, are_own) in &ranges {
            for (path, request, writes) in calls_on(keys) {
                let wanted = if *are_own && (!writes || role == "writer") { 200 } else { 403 };
                let (status, response) = client.post(path, &request);
                assert_eq!(status, wanted, "{role} {path} {request}: {response}");
            }
        }
    }
}

#[test]
fn a_narrow_token_cannot_reach_other_keys_through_leases_or_compaction() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let root = node.with("Authorization", &require_tokens(&cluster));
    let writer = node.with("Authorization", &create(&cluster, "writer"));
    let lease = json!({"ID": 7, "TTL": 60, "keys": true});
    writer.ok("/lease/grant", &lease);
    for key in ["app/a", "other"] {
        root.ok("/kv/put", &json!({"key": b64(key), "lease": 7}));
    }
    assert_eq!(writer.ok("/lease/timetolive", &lease)["keys"], json!([b64("app/a")]));
    assert_eq!(writer.post("/lease/revoke", &lease).0, 403);
    assert_eq!(writer.post("/lease/leases", &lease).0, 403);
    assert_eq!(writer.post("/kv/compaction", &json!({"revision": 2})).0, 403);
    root.ok("/kv/compaction", &json!({"revision": 2}));
    for line in ["\"writer\" from 127.0.0.1: compact 2: refused", "compact 2: done"] {
        wait_until(line, || cluster.last_lines(1, 100).contains(line));
    }
    for path in ["/kv/range", "/kv/txn", "/lease/grant", "/lease/leases", "/auth/user/list"] {
        assert_eq!(node.post(path, &lease).1["message"], "etcdserver: user name is empty");
    }
}

#[test]
fn a_token_is_a_user_with_a_role_and_is_its_own_password() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let log_in = |name: &str, password: &str| {
        node.post("/auth/authenticate", &json!({"name": name, "password": password})).1
    };
    assert_eq!(log_in("root", "x")["message"], "etcdserver: authentication is not enabled");
    let root = node.with("Authorization", &format!("Bearer {}", require_tokens(&cluster)));
    let token = create(&cluster, "writer");
    assert_eq!(log_in("writer", &token)["token"], token);
    assert_eq!(log_in("root", &token)["code"], 3);
    assert_eq!(log_in("writer", "x")["code"], 3);
    let named = json!({"name": "writer", "role": "writer"});
    assert_eq!(root.ok("/auth/status", &named)["enabled"], true);
    assert_eq!(root.ok("/auth/user/list", &named)["users"], json!(["root", "writer"]));
    assert_eq!(root.ok("/auth/user/get", &named)["roles"], json!(["writer"]));
    let rights = json!([{"permType": "READWRITE", "key": b64("app/"), "range_end": b64("app0")}]);
    assert_eq!(root.ok("/auth/role/get", &named)["perm"], rights);
    let (status, refusal) = root.post("/auth/user/delete", &named);
    assert!(status == 400 && refusal.to_string().contains("quorate token"), "{refusal}");
    let writer = node.with("Authorization", &token);
    assert_eq!(writer.post("/auth/role/list", &named).0, 403);
    as_root(&cluster, &["token", "revoke", "writer"]);
    assert_eq!(writer.post("/kv/range", &json!({"key": b64("app/a")})).0, 401);
    let began = Instant::now();
    assert!((0..45).all(|_| log_in("root", "x")["code"] == 3));
    assert!(began.elapsed() >= Duration::from_secs(1), "guesses are not slowed down");
}

/// Puts a key over TLS with the certificate of `name`. Returns the status.
async fn put_as(cluster: &Cluster, name: &str, key: &str) -> String {
    let status = post_as(cluster, name, "/kv/put", &json!({"key": b64(key)})).await;
    let grpc = crate::etcd::Grpc::secured(cluster.endpoint(1), &security(cluster, name)).await;
    assert_eq!(grpc.put(key, 1).await.err().map(|(code, _)| code), (status != "200").then_some(7));
    status
}

fn security(cluster: &Cluster, name: &str) -> Security {
    let file = |name: String| cluster.dir.path().join("certs").join(name);
    let certificate = file(format!("client-{name}.pem"));
    let own = Some(Pair { key: certificate.with_extension("key"), certificate });
    let keyring = Keyring::open(Files { ca: file("ca.pem".into()), own }, Role::Client).unwrap();
    Security::Tls { keyring: Arc::new(keyring), or_clear: false }
}

async fn post_as(cluster: &Cluster, name: &str, path: &str, request: &Value) -> String {
    let mut stream = tls::dial(cluster.endpoint(1), 0, &security(cluster, name)).await.unwrap();
    let body = request.to_string();
    let head = format!("POST /v3{path} HTTP/1.1\r\nhost: etcd\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    let mut line = [0; 12];
    stream.read_exact(&mut line).await.unwrap();
    String::from_utf8_lossy(&line[9..]).into_owned()
}

/// Makes the certificate `NAME-last`, whose subject has another common name before `name`.
fn issue_with_two_names(cluster: &Cluster, name: &str) {
    let file = |name: &str| cluster.dir.path().join("certs").join(name);
    let read = |name| std::fs::read_to_string(file(name)).unwrap();
    let ca_key = KeyPair::from_pem(&read("ca.key")).unwrap();
    let ca = Issuer::from_ca_cert_pem(&read("ca.pem"), ca_key).unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    // The list keeps one value for each type, so the first name is given by its OID.
    params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "Users");
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &ca).unwrap();
    std::fs::write(file(&format!("client-{name}-last.pem")), certificate.pem()).unwrap();
    std::fs::write(file(&format!("client-{name}-last.key")), key.serialize_pem()).unwrap();
}

#[tokio::test]
async fn a_certificate_stands_for_the_token_or_user_of_its_name_if_the_owner_says_so() {
    let tls = "[tls]\nmode = \"require\"\nclient_certificates = true\n";
    let mut cluster = Setup::new(quorate(), 1).more(tls).prepare();
    for words in [
        "certs init",
        "certs node 1",
        "certs client writer",
        "certs client ann",
        "certs client root",
    ] {
        cluster.quorate(&words.split(' ').collect::<Vec<_>>()).success();
    }
    cluster.start_node(1);
    wait_until("a leader", || cluster.quorate(&["put", "a", "1"]).code == Some(0));
    require_tokens(&cluster);
    create(&cluster, "writer");
    assert_eq!(post_as(&cluster, "root", "/kv/put", &json!({"key": b64("a")})).await, "400");
    cluster.stop(1);
    cluster.edit_config("[tls]\n", "[tls]\ncertificate_logins = true\n");
    cluster.start_node(1);
    as_root(&cluster, &["put", "a", "2"]);
    assert_eq!(put_as(&cluster, "writer", "app/a").await, "200");
    assert_eq!(put_as(&cluster, "writer", "other").await, "403");
    issue_with_two_names(&cluster, "writer");
    assert_eq!(put_as(&cluster, "writer-last", "app/a").await, "403", "no token by two names");
    assert_eq!(put_as(&cluster, "ann", "app/a").await, "403");
    as_root(&cluster, &["token", "revoke", "writer"]);
    assert_eq!(put_as(&cluster, "writer", "app/a").await, "403");
    for (path, request) in crate::etcd::users::setup_calls() {
        assert_eq!(put_as(&cluster, "ann", "app/a").await, "403", "before {path}");
        assert_eq!(post_as(&cluster, "root", path, &request).await, "200", "{path}");
    }
    assert_eq!(put_as(&cluster, "ann", "app/a").await, "200");
    assert_eq!(put_as(&cluster, "ann", "other").await, "403");
    issue_with_two_names(&cluster, "ann");
    assert_eq!(put_as(&cluster, "ann-last", "app/a").await, "200", "a user by the last name");
}
