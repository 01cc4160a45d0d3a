//! Which routes each address serves, and which headers every response has.

use super::raw_client::{ask, raw, upgrade};
use super::*;

fn get(address: &str, path: &str) -> u16 {
    ask(address, "GET", path, &[], "").status
}

#[tokio::test]
async fn each_address_has_its_own_routes_however_a_path_is_spelt() {
    let cluster = Cluster::start(quorate(), 1, "");
    let members = cluster.client().await.members().await.unwrap();
    let clients = &cluster.addresses[&1];
    let peers = &members[0].peer;
    for path in ["/v1/raft", "/v1/snapshot"] {
        assert_eq!((upgrade(peers, path), upgrade(clients, path)), (101, 404), "{path}");
    }
    for path in [
        "/v1/r%61ft",
        "/%761/raft",
        "/v1/sn%61pshot",
        "/v1/%73%6e%61%70%73%68%6f%74",
        "//v1/raft",
        "/v1/raft/",
        "/v1/./raft",
        "/v1/raft?a=1",
        "/v1%2Fraft",
        "http://localhost/v1/raft",
        "http://localhost/v1/r%61ft",
    ] {
        assert_eq!(upgrade(clients, path), 404, "{path}");
    }
    for path in ["/healthz", "/v1/kv", "/v1/%6bv/a", "/v1/st%61tus", "/v1/session", "/v1/backup"] {
        assert_eq!(get(peers, path), 404, "{path}");
    }
    assert_eq!(upgrade(peers, "/v1/sessi%6fn"), 404);
}

#[tokio::test]
async fn a_key_is_the_same_however_the_path_before_it_is_spelt() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let base = format!("http://{address}/v1/kv");
    assert_eq!(agent(0).put(format!("{base}//a//b")).send("x").unwrap().status(), 200);
    for path in
        ["/v1/kv//a//b", "/v1/%6bv//a//b", "/%76%31/kv/%2Fa%2f/b", "http://localhost/v1/kv//a//b"]
    {
        assert_eq!(ask(address, "GET", path, &[], "").body, "x", "{path}");
    }
    assert_eq!(get(address, "/v1/kv/a/b"), 404);
    // A sign is not a hexadecimal digit.
    assert_eq!(ask(address, "DELETE", "/v1/kv/%+f", &[], "").status, 400);
}

#[tokio::test]
async fn load_balancers_and_monitors_are_answered() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let ready = async || (get(address, "/readyz") == 200).then_some(());
    quorate_harness::wait_for("ready", TIMEOUT, ready).await;
    assert_eq!(
        agent(0).put(format!("http://{address}/v1/kv/a")).send("value").unwrap().status(),
        200
    );
    for path in ["/healthz", "/readyz", "/metrics"] {
        for method in ["GET", "HEAD"] {
            let answer = raw(address, &format!("{method} {path} HTTP/1.0\r\n\r\n"));
            assert_eq!(answer.status, 200, "{method} {path}: {answer:?}");
        }
        let named = format!("GET {path} HTTP/1.0\r\nHost: evil.example\r\n\r\n");
        assert_eq!(raw(address, &named).status, 200);
        let from_page = named.replace("Host:", "Origin: http://evil.example\r\nHost:");
        assert_eq!(raw(address, &from_page).status, 403);
    }
    assert_eq!(raw(address, "GET /v1/status HTTP/1.0\r\nHost: evil.example\r\n\r\n").status, 403);
    assert_eq!(raw(address, "GET /v1/kv/a HTTP/1.0\r\n\r\n").status, 403);
    for path in [
        "/healthz",
        "/readyz",
        "/metrics",
        "/v1/status",
        "/v1/kv",
        "/v1/kv/a",
        "/v1/kv/none",
        "/v1/backup",
        "/v1/session",
        "/nothing",
        "/v1/kv/a?b=1",
    ] {
        let [get, head] = ["GET", "HEAD"].map(|method| ask(address, method, path, &[], ""));
        assert_eq!((get.status, get.body.is_empty()), (head.status, false), "{path}");
        assert_eq!(head.body, "", "{path}");
    }
    assert_eq!(ask(address, "HEAD", "/v1/kv/a", &[], "").header("Content-Length"), "5");
    // Several pipelined requests on one connection.
    let head = format!("HEAD /v1/kv/a HTTP/1.1\r\nHost: {address}\r\n\r\n");
    let last = "GET /healthz HTTP/1.0\r\n\r\n";
    let answers = raw(address, &format!("{head}{head}{last}")).body;
    assert_eq!((answers.matches("HTTP/1").count(), answers.ends_with("\r\n\r\nok\n")), (2, true));
}

#[tokio::test]
async fn no_response_may_be_cached() {
    let cluster = steady::start("");
    let leader = cluster.leader().await;
    let follower = *cluster.addresses.keys().find(|id| **id != leader).unwrap();
    let leader = &cluster.addresses[&leader];
    let follower = &cluster.addresses[&follower];
    quorate_harness::wait_for("a relayed read", TIMEOUT, async || {
        (get(follower, "/v1/kv/a") == 404).then_some(())
    })
    .await;
    let put = agent(0).put(format!("http://{leader}/v1/kv/a")).send("x").unwrap();
    assert_eq!(header(&put, "Cache-Control"), "no-store");
    let mut seen = Vec::new();
    for (address, method, path) in [
        (leader, "GET", "/v1/kv/a"),
        (leader, "HEAD", "/v1/kv/a"),
        (leader, "GET", "/v1/kv"),
        (leader, "GET", "/v1/kv/none"),
        (leader, "GET", "/none"),
        (leader, "PUT", "/v1/kv"),
        (leader, "GET", "/v1/status"),
        (leader, "GET", "/healthz"),
        (leader, "GET", "/metrics"),
        (leader, "GET", "/v1/backup"),
        (leader, "GET", "/v1/session"),
        (leader, "DELETE", "/v1/kv/"),
        (follower, "GET", "/v1/kv/a"),
    ] {
        let answer = ask(address, method, path, &[], "");
        assert_eq!(answer.header("Cache-Control"), "no-store", "{method} {path}: {answer:?}");
        seen.push(answer.status);
    }
    assert_eq!(seen, [200, 200, 200, 404, 404, 405, 200, 200, 200, 200, 400, 400, 200]);
    let evil =
        raw(leader, "GET /v1/kv/a HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n");
    assert_eq!((evil.status, evil.header("Cache-Control")), (403, "no-store".to_owned()));
}

#[tokio::test]
async fn a_path_names_the_methods_that_it_has() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    for (method, path, allowed) in [
        ("DELETE", "/v1/kv", "GET, HEAD, OPTIONS"),
        ("POST", "/healthz", "GET, HEAD, OPTIONS"),
        ("PATCH", "/v1/kv/a", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
        ("DELETE", "/v1/session", "GET, HEAD, POST, OPTIONS"),
    ] {
        let answer = ask(address, method, path, &[], "");
        assert_eq!((answer.status, &answer.header("Allow")[..]), (405, allowed), "{method} {path}");
        let options = ask(address, "OPTIONS", path, &[], "");
        assert_eq!((options.status, &options.header("Allow")[..]), (204, allowed), "{path}");
    }
}

#[tokio::test]
async fn metrics_come_in_the_form_that_is_asked_for() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let metrics = |accept: &str| {
        let request = agent(0).get(format!("http://{}/metrics", cluster.addresses[&1]));
        let mut answer = request.header("Accept", accept).call().unwrap();
        (header(&answer, "Content-Type"), answer.body_mut().read_to_string().unwrap())
    };
    let (kind, text) = metrics("application/openmetrics-text;version=1.0.0,text/plain;q=0.5");
    assert!(kind.starts_with("application/openmetrics-text; version=1.0.0"), "{kind}");
    assert!(text.contains("# TYPE quorate_log_syncs counter\n") && text.ends_with("# EOF\n"));
    let (kind, text) = metrics("*/*");
    assert!(kind.starts_with("text/plain; version=0.0.4"), "{kind}");
    assert!(text.contains("# TYPE quorate_log_syncs_total counter\n"), "{text}");
    assert!(!text.contains("# UNIT") && !text.contains("# EOF"), "{text}");
}
