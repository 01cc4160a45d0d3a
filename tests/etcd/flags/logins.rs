//! Logins that expire, that others sign, and that a variable enables.

use super::*;
use crate::etcd::chunks::Chunks;
use crate::etcd::users::{enable, key, log_in, setup_calls, user};
use crate::security::jwt::issuer::{Issuer, now};

fn refusal(node: &Gateway, token: &str) -> Value {
    node.with("Authorization", token).post("/kv/range", &key("key")).1["message"].clone()
}

#[test]
fn a_login_expires_and_cannot_be_prolonged_but_its_watch_goes_on() {
    const INVALID: &str = "etcdserver: invalid auth token";
    let machine = Machine::new();
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = machine.flags("http", &client, &peer);
    let serve =
        |ttl| machine.serve("one", &format!("{flags} --auth-token jwt,priv-key=k,ttl={ttl}"));
    let node = Gateway::at(&client);
    let mut command = machine.etcd(&format!("--name one {flags}"));
    command.env("QUORATE__ETCD__LOGIN_IDLE_MS", "0");
    let mut running =
        Running::start(command.stderr(File::create(machine.path("one.log")).unwrap()));
    machine.wait_until_ready("one", &mut running);
    enable(&node);
    let endless = log_in(&node, "root");
    drop(running);

    let running = machine.serve("one", &flags);
    assert_eq!(refusal(&node, &endless), INVALID, "by default, no login is endless");
    drop(running);

    let running = serve("1h");
    let token = log_in(&node, "root");
    assert_eq!(refusal(&node, &token), Value::Null);
    let parts: Vec<_> = token.split('.').collect();
    let later = u64::from_str_radix(parts[3], 16).unwrap() + 1;
    let prolonged = format!("{}.{later:x}", parts[..3].join("."));
    for wrong in [&endless, &prolonged, &parts[..2].join("."), parts[0]] {
        assert_eq!(refusal(&node, wrong), INVALID);
    }
    drop(running);

    let _running = serve("1s");
    // On a busy machine, a login can expire before its first use.
    let opened = (0..30).find_map(|_| {
        let token = log_in(&node, "root");
        let mut watch = Chunks::open(&client, "/watch", &format!("Authorization: {token}\r\n"));
        (watch.create("key", json!({}))["canceled"] != true).then_some((token, watch))
    });
    let (token, mut watch) = opened.unwrap();
    wait_until("expiry", || refusal(&node, &token) == INVALID);
    // The new role makes the node check the stream's token again.
    for (path, request) in [("/auth/role/add", json!({"name": "new"})), ("/kv/put", key("key"))] {
        wait_until(path, || {
            node.with("Authorization", &log_in(&node, "root")).post(path, &request).0 == 200
        });
    }
    assert!(watch.result()["events"].is_array());
}

#[test]
fn with_bitnamis_variables_no_anonymous_client_is_ever_served() {
    let machine = Machine::new();
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let node = Gateway::at(&client);
    let root = user("root");
    let password = root["password"].as_str().unwrap();
    for (variable, value, awaited) in [
        ("ALLOW_NONE_AUTHENTICATION", "no", "set ETCD_ROOT_PASSWORD"),
        ("ETCD_ROOT_PASSWORD", password, "ready to serve"),
        ("ETCD_ROOT_PASSWORD", "only the first one counts", "ready to serve"),
    ] {
        let mut command = machine.etcd(&machine.flags("http", &client, &peer));
        command.env(variable, value).stderr(File::create(machine.path("log")).unwrap());
        let _running = Running::start(&mut command);
        wait_until(awaited, || {
            let log = fs::read_to_string(machine.path("log")).unwrap();
            let put = node.send("POST", "/v3/kv/put", &key("key").to_string());
            assert!(!matches!(put, Ok((200, _))) && !log.contains(password), "{log}");
            log.contains(awaited)
        });
        let has_logins = variable == "ETCD_ROOT_PASSWORD";
        assert_eq!(node.get("/v1/kv/key").0, if has_logins { 401 } else { 503 });
        if has_logins {
            assert_eq!(refusal(&node, &log_in(&node, "root")), Value::Null);
        }
    }
}

/// What users of etcd's verify-only mode have asked for: a client sends a JWT and never logs in, an
/// issuer need not know the revision of the users, and it can read that revision with an expired JWT.
#[test]
fn with_a_public_key_alone_users_log_in_by_jwts_of_any_revision() {
    const INVALID: &str = "etcdserver: invalid auth token";
    let machine = Machine::new();
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = machine.flags("http", &client, &peer);
    let flags = format!("{flags} --auth-token jwt,pub-key=key.pem,sign-method=EdDSA");
    let refused = run(machine.etcd(&format!("--name one {flags}")));
    assert!(
        refused.err.contains("key.pem") && !machine.path("one.etcd").exists(),
        "{}",
        refused.err
    );

    let issuer = Issuer::new();
    fs::write(machine.path("key.pem"), issuer.pem()).unwrap();
    let _running = machine.serve("one", &flags);
    let node = Gateway::at(&client);
    for (path, request) in setup_calls() {
        node.ok(path, &request);
    }
    let sign = |name, end: u64| issuer.sign(&json!({"username": name, "revision": 1, "exp": end}));
    let [root, ann] = ["root", "ann"].map(|name| sign(name, now() + 3_600));
    assert_eq!(node.post("/auth/authenticate", &user("root")).1["code"], 9);
    node.with("Authorization", &root).ok("/auth/role/add", &json!({"name": "new"}));
    node.with("Authorization", &ann).ok("/kv/put", &key("app/a"));
    assert_eq!(refusal(&node, &ann), "etcdserver: permission denied");
    let over_http =
        |token| node.with("Authorization", &format!("Bearer {token}")).get("/v1/status");
    assert_eq!([over_http(&root).0, over_http(&ann).0], [200, 401]);

    let expired = sign("root", now());
    assert_eq!(refusal(&node, &expired), INVALID);
    assert!(
        node.with("Authorization", &expired).ok("/auth/status", &json!({}))["authRevision"]
            .is_string()
    );
    assert_eq!(refusal(&node, &issuer.sign(&json!({"username": "root"}))), INVALID);
    node.with("Authorization", &root).ok("/auth/user/delete", &json!({"name": "ann"}));
    assert_eq!(refusal(&node, &ann), INVALID);
}

/// The issuer was trusted to name etcd's users, before the store had any token.
#[test]
fn a_jwt_with_etcds_claims_stands_for_no_token() {
    let machine = Machine::new();
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = machine.flags("http", &client, &peer);
    let issuer = Issuer::new();
    fs::write(machine.path("key.pem"), issuer.pem()).unwrap();
    let flags = format!("{flags} --auth-token jwt,pub-key=key.pem,sign-method=EdDSA");
    let _running = machine.serve("one", &flags);
    let create = ["--endpoints", &client, "token", "create", "job", "--role", "admin"];
    let secret = run(Command::new(quorate()).args(create)).trimmed().success();
    let node = Gateway::at(&client);
    for (path, request) in setup_calls() {
        node.ok(path, &request);
    }
    let sign = |name| issuer.sign(&json!({"username": name, "revision": 1, "exp": now() + 3_600}));
    for token in [secret, sign("root")] {
        assert_eq!(refusal(&node, &token), Value::Null);
    }
    assert_eq!(refusal(&node, &sign("job")), "etcdserver: invalid auth token");
}
