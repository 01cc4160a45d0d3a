//! Logins that expire, and that a variable enables.

use super::*;
use crate::etcd::chunks::Chunks;
use crate::etcd::users::{enable, key, log_in, user};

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
    let running = machine.serve("one", &flags);
    enable(&node);
    let endless = log_in(&node, "root");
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
        assert_eq!(node.get("/v1/kv/key").0, 401);
        if variable == "ETCD_ROOT_PASSWORD" {
            assert_eq!(refusal(&node, &log_in(&node, "root")), Value::Null);
        }
    }
}
