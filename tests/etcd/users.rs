//! Users, roles and passwords.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_client::{Client, Watch, Watched};
use quorate_harness::{Setup, TIMEOUT, wait_until};
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::rights::{as_root, require_tokens};
use crate::etcd::{Gateway, b64, quorate, start, steady};

const PASSWORD: &str = "correct horse";

pub(crate) fn user(name: &str) -> Value {
    json!({"name": name, "password": PASSWORD})
}

pub(crate) fn key(key: &str) -> Value {
    json!({"key": b64(key)})
}

pub(crate) fn log_in(node: &Gateway, name: &str) -> String {
    node.ok("/auth/authenticate", &user(name))["token"].as_str().unwrap().to_owned()
}

fn as_user(node: &Gateway, name: &str) -> Gateway {
    node.with("Authorization", &log_in(node, name))
}

fn permission(kind: &str, key: &str, end: &str) -> Value {
    json!({"name": "app", "perm": {"permType": kind, "key": b64(key), "range_end": b64(end)}})
}

/// The calls that enable `root`, and `ann` with the keys in `app/`.
pub(crate) fn setup_calls() -> [(&'static str, Value); 7] {
    [
        ("/auth/user/add", user("root")),
        ("/auth/user/grant", json!({"user": "root", "role": "root"})),
        ("/auth/user/add", user("ann")),
        ("/auth/role/add", json!({"name": "app"})),
        ("/auth/role/grant", permission("READWRITE", "app/", "app0")),
        ("/auth/user/grant", json!({"user": "ann", "role": "app"})),
        ("/auth/enable", json!({})),
    ]
}

/// Returns a client of `root`.
pub(crate) fn enable(node: &Gateway) -> Gateway {
    for (path, request) in setup_calls() {
        node.ok(path, &request);
    }
    as_user(node, "root")
}

#[track_caller]
fn assert_refused(client: &Gateway, path: &str, request: &Value, code: u64, text: &str) {
    let (_, error) = client.post(path, request);
    assert!(
        error["code"] == code && error["message"].to_string().contains(text),
        "{path}: {error}"
    );
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn wrong_changes_are_refused_with_etcds_codes_and_texts() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    assert_refused(&node, "/auth/enable", &json!({}), 9, "etcdserver: root user does not exist");
    let root = enable(&node);
    root.ok("/auth/user/add", &json!({"name": "cert", "options": {"no_password": true}}));
    let names = |name: &str, role: &str| json!({"name": name, "user": name, "role": role});
    for (path, request, code, text) in [
        ("user/add", user("ann"), 9, "etcdserver: user name already exists"),
        ("user/add", user(""), 3, "etcdserver: user name is empty"),
        ("user/add", user("a\nb"), 3, "control character"),
        ("user/add", json!({"name": "b", "hashedPassword": "eA=="}), 3, "hashedPassword"),
        ("user/add", json!({"name": "b", "password": "x".repeat(1_025)}), 3, "1024 bytes"),
        ("authenticate", json!({"password": 123_456}), 3, "the password must be a string"),
        ("user/changepw", user("cert"), 9, "without a password"),
        ("authenticate", json!({"name": "cert"}), 3, "etcdserver: authentication failed"),
        ("user/delete", user("bob"), 9, "etcdserver: user name not found"),
        ("user/delete", user("root"), 3, "etcdserver: invalid auth management"),
        ("user/grant", names("ann", "x"), 9, "etcdserver: role name not found"),
        ("user/revoke", names("ann", "x"), 9, "etcdserver: role is not granted to the user"),
        ("user/revoke", names("root", "root"), 3, "etcdserver: invalid auth management"),
        ("role/add", names("app", ""), 9, "etcdserver: role name already exists"),
        ("role/add", names("", ""), 3, "etcdserver: role name is empty"),
        ("role/delete", names("", "root"), 3, "etcdserver: invalid auth management"),
        ("role/grant", names("app", ""), 3, "etcdserver: permission not given"),
        ("role/grant", permission("READ", "b", "a"), 3, "range_end is empty"),
        ("role/revoke", names("", "app"), 9, "etcdserver: permission is not granted to the role"),
    ] {
        assert_refused(&root, &format!("/auth/{path}"), &request, code, text);
    }
    let ann = as_user(&node, "ann");
    assert_eq!(ann.ok("/auth/user/get", &user("ann"))["roles"], json!(["app"]));
    assert_eq!(ann.ok("/auth/role/get", &names("", "app"))["perm"][0]["key"], b64("app/"));
    let others = ["/auth/user/get", "/auth/role/get", "/auth/user/list", "/auth/disable"];
    for (path, request) in
        others.map(|path| (path, names("root", "root"))).into_iter().chain(setup_calls())
    {
        assert_refused(&ann, path, &request, 7, "etcdserver: permission denied");
    }
}

#[test]
fn permissions_add_up_and_cover_nothing_else() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let root = enable(&node);
    let ann = as_user(&node, "ann");
    for (kind, key, end) in [("READ", "app0", "b"), ("READ", "r", ""), ("WRITE", "w", "\0")] {
        root.ok("/auth/role/grant", &permission(kind, key, end));
    }
    for (key, end, reads, writes) in [
        ("app/", "app0", 200, 200),
        ("app/", "b", 200, 403),
        ("app/", "b\0", 403, 403),
        ("r", "", 200, 403),
        ("ra", "", 403, 403),
        ("r", "s", 403, 403),
        ("x", "\0", 403, 200),
    ] {
        let keys = json!({"key": b64(key), "range_end": b64(end)});
        assert_eq!(ann.post("/kv/range", &keys).0, reads, "{key} {end}");
        assert_eq!(ann.post("/kv/txn", &json!({"compare": [keys]})).0, reads, "{key} {end}");
        assert_eq!(ann.post("/kv/deleterange", &keys).0, writes, "{key} {end}");
    }
    assert_eq!(ann.post("/kv/put", &json!({"key": b64("w"), "prev_kv": true})).0, 403);
    let lease = json!({"ID": 7, "TTL": 60, "keys": true});
    ann.ok("/lease/grant", &lease);
    root.ok("/kv/put", &json!({"key": b64("r"), "lease": 7}));
    assert_eq!(ann.ok("/lease/timetolive", &lease)["keys"], json!([b64("r")]));
    root.ok("/kv/put", &json!({"key": b64("w"), "lease": 7}));
    assert_eq!(ann.post("/lease/timetolive", &lease).0, 403);
    ann.ok("/lease/timetolive", &json!({"ID": 7}));
    assert_eq!(ann.post("/lease/revoke", &lease).0, 403);
}

#[test]
fn a_login_holds_at_every_node_and_after_restarts_until_its_password_changes() {
    let mut cluster = steady::start("");
    let nodes = [1, 2, 3].map(|id| Gateway::at(cluster.endpoint(id)));
    let root = enable(&nodes[0]);
    let put_everywhere = |token: &str| {
        nodes
            .each_ref()
            .map(|node| node.with("Authorization", token).post("/kv/put", &key("app/a")).0)
    };
    let first = log_in(&nodes[1], "ann");
    steady::restart_all(&mut cluster);
    assert_eq!(put_everywhere(&first), [200; 3]);
    root.ok("/auth/user/changepw", &user("ann"));
    assert_eq!(put_everywhere(&first), [401; 3]);
    let second = log_in(&nodes[2], "ann");
    assert_eq!(put_everywhere(&second), [200; 3]);
    root.ok("/auth/user/delete", &user("ann"));
    root.ok("/auth/user/add", &user("ann"));
    assert_eq!(put_everywhere(&second), [401; 3]);
}

#[test]
fn a_watch_ends_when_its_user_loses_the_right_and_the_others_go_on() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let root = enable(&node);
    let header = format!("Authorization: {}\r\n", log_in(&node, "ann"));
    let mut watch = Chunks::open(cluster.endpoint(1), "/watch", &header);
    watch.create("app/a", json!({}));
    root.ok("/auth/role/grant", &permission("READ", "own", ""));
    watch.create("own", json!({}));
    root.ok("/auth/role/grant", &permission("READ", "app/", "app0"));
    root.ok("/kv/put", &key("app/a"));
    assert_eq!(watch.result()["events"][0]["kv"]["key"], b64("app/a"));
    root.ok("/auth/role/grant", &permission("WRITE", "app/", "app0"));
    root.ok("/kv/put", &key("app/a"));
    let ended = watch.result();
    assert_eq!((&ended["canceled"], ended.get("watch_id")), (&json!(true), None));
    assert!(ended["cancel_reason"].to_string().contains("etcdserver: permission denied"));
    root.ok("/kv/put", &key("own"));
    assert_eq!(watch.result()["events"][0]["kv"]["key"], b64("own"));
    // After this error code, etcd's clients log in again and resume the watch.
    root.ok("/auth/user/changepw", &user("ann"));
    assert_eq!(watch.error()["grpc_code"], 14);
}

#[test]
fn a_login_token_counts_in_each_header_that_etcd_reads() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    enable(&node);
    let token = log_in(&node, "ann");
    for ann in [
        node.with("Authorization", &format!("Bearer {token}")),
        node.with("Grpc-Metadata-Token", &token),
    ] {
        ann.ok("/kv/put", &key("app/a"));
        assert_eq!(ann.post("/kv/put", &key("secret")).0, 403);
    }
}

#[test]
fn a_login_token_counts_neither_with_another_stores_number_nor_under_another_scheme() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    enable(&node);
    let token = log_in(&node, "root");
    let mut parts: Vec<_> = token.split('.').map(str::to_owned).collect();
    parts[1] = format!("{:x}", u64::from_str_radix(&parts[1], 16).unwrap() ^ 1);
    for (header, statuses) in [
        (format!("Bearer {token}"), [200, 200]),
        (format!("Bearer {}", parts.join(".")), [401, 401]),
        (format!("Basic {token}"), [400, 401]),
    ] {
        let root = node.with("Authorization", &header);
        assert_eq!([root.post("/kv/put", &key("a")).0, root.get("/v1/kv/a").0], statuses);
    }
}

#[tokio::test]
async fn enabling_closes_every_interface_and_the_watches_that_are_open() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let create = ["token", "create", "narrow", "--role", "reader", "--prefix", "app/"];
    let narrow = cluster.quorate(&create).trimmed().success();
    let client =
        Client::builder().endpoints(cluster.endpoints()).token(narrow).connect().await.unwrap();
    let mut watch = client.watch(Watch::of(Watched::Prefix("".into()))).await.unwrap();
    enable(&node).ok("/kv/put", &key("secret"));
    let next = tokio::time::timeout(TIMEOUT, watch.next()).await.unwrap();
    assert!(next.is_err(), "{next:?}");
    assert_eq!(cluster.quorate(&["get", "secret"]).code, Some(77));
    let ann = node.with("Authorization", &format!("Bearer {}", log_in(&node, "ann")));
    for path in ["/v1/kv/secret", "/v1/status", "/v1/backup", "/metrics"] {
        assert_eq!([node.get(path).0, ann.get(path).0], [401; 2], "{path}");
    }
    for path in ["/kv/range", "/lease/grant", "/lease/leases", "/auth/disable"] {
        assert_refused(&node, path, &key("secret"), 3, "etcdserver: user name is empty");
    }
}

#[test]
fn disabling_does_not_open_a_cluster_that_has_tokens() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let nothing = json!({});
    let admin = node.with("Authorization", &require_tokens(&cluster));
    assert_refused(&admin, "/auth/disable", &nothing, 9, "quorate auth mode off");
    as_root(&cluster, &["auth", "mode", "off"]);
    let root = enable(&node);
    assert_refused(&root, "/auth/disable", &nothing, 9, "quorate auth mode require");
    as_root(&cluster, &["auth", "mode", "require"]);
    root.ok("/auth/disable", &nothing);
    let statuses = [&node, &root, &admin].map(|client| client.post("/kv/put", &key("a")).0);
    assert_eq!(statuses, [400, 401, 200]);
}

fn contains(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| contains(&entry.unwrap().path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains(text),
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_backup_has_the_users_but_no_file_has_a_password_or_login_token() {
    let mut cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    enable(&node);
    let token = log_in(&node, "ann");
    std::fs::write(cluster.dir.path().join("root.token"), log_in(&node, "root")).unwrap();
    let backup = cluster.dir.path().join("all.backup");
    as_root(&cluster, &["backup", "save", backup.to_str().unwrap()]);
    wait_until("an audit line", || cluster.last_lines(1, 100).contains("user add \"ann\": done"));
    cluster.stop(1);
    for path in [&backup, &cluster.data_dir(1), &cluster.log_of(1)] {
        let found = ["app0", PASSWORD, &token].map(|text| contains(path, text));
        assert_eq!(found, [true, false, false], "{path:?}");
    }
    let mut restored = Setup::new(quorate(), 1).prepare();
    restored.quorate(&["restore", backup.to_str().unwrap()]).success();
    restored.start_node(1);
    let node = Gateway::at(restored.endpoint(1));
    node.wait_until_healthy();
    let ann = as_user(&node, "ann");
    assert_eq!(["app/a", "b"].map(|name| ann.post("/kv/put", &key(name)).0), [200, 403]);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn wrong_passwords_are_slowed_without_locking_out_the_right_one() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    enable(&node);
    let began = Instant::now();
    let guesses =
        [0, 1, 2, 3, 4].map(|guess| json!({"name": "ann", "password": guess.to_string()}));
    // On a busy machine, the hashes before a login can outlast its longest wait.
    let answer = |login: &Value| {
        let mut answers = (0..8).map(|_| node.post("/auth/authenticate", login).1);
        answers.find(|answer| answer["code"] != 8).unwrap()
    };
    std::thread::scope(|scope| {
        for wrong in &guesses {
            scope.spawn(|| assert_eq!(answer(wrong)["code"], 3));
        }
        let right = answer(&user("ann"));
        node.with("Authorization", right["token"].as_str().unwrap()).ok("/kv/put", &key("app/a"));
    });
    assert!(began.elapsed() >= Duration::from_secs(1));
}
