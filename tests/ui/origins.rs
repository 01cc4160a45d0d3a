//! Pages of other origins can do nothing, unless the origin is allowed or once belonged to a
//! member.

use quorate_harness::{TIMEOUT, wait_for};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::serving::get;
use super::*;

/// Serves an empty page on a port of its own, opens it, and returns its origin.
async fn open_other_origin(browser: &mut Browser) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                let _ = socket.read(&mut [0; 4_096]).await;
                let page = b"HTTP/1.0 200 OK\r\ncontent-type: text/html\r\n\r\n<p>other";
                let _ = socket.write_all(page).await;
            });
        }
    });
    browser.open(&origin).await;
    browser.until("document.body.innerText === 'other'").await;
    origin
}

/// The status and body that the open page gets. The status is 0 if the browser withholds them.
async fn fetch(browser: &mut Browser, node: &str, path: &str, options: Value) -> (u64, String) {
    let script = format!(
        "fetch('http://{node}{path}', {options})\
         .then(async (it) => [it.status, await it.text()], () => [0, 'withheld'])"
    );
    serde_json::from_value(browser.value(&script).await).unwrap()
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_foreign_page_reads_nothing_by_any_path() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("js", "var taken = 1").await.unwrap();
    let node = cluster.endpoint(1);
    open_other_origin(&mut browser).await;
    let paths = "/v1/kv/js /v1/kv/none /v1/kv /v1/backup /v1/status /metrics /readyz /version \
                 /health /v3/kv/range /v2/keys /ui/ /ui/main.js /ui/held";
    for path in paths.split(' ') {
        let script = format!(
            "new Promise((done) => document.body.append(Object.assign(\
             document.createElement('script'), \
             {{src: 'http://{node}{path}', onload: done, onerror: done}}))).then((it) => it.type)"
        );
        assert_eq!(browser.value(&script).await, "error", "{path}");
        for mode in ["cors", "no-cors"] {
            let (_, body) = fetch(&mut browser, node, path, json!({"mode": mode})).await;
            assert_eq!(body, "withheld", "{path} with {mode}");
        }
        let rebound = "host: other.example\r\nuser-agent: Mozilla/5.0\r\naccept-language: en\r\n";
        // The page's own files hold no data, and load under any name.
        let by_any_name = if ["/ui/", "/ui/main.js"].contains(&path) { 200 } else { 403 };
        for (headers, status) in [("sec-fetch-site: cross-site\r\n", 403), (rebound, by_any_name)] {
            let response = get(node, path, headers);
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {headers}");
        }
        let unmarked = get(node, path, "");
        for header in ["nosniff", "resource-policy: same-origin", "x-frame-options: DENY"] {
            assert!(unmarked.contains(header), "{path} lacks {header}");
        }
    }
    assert_eq!(browser.value("typeof taken").await, "undefined");
    assert!(get(node, "/v1/kv/js", "upgrade-insecure-requests: 1\r\n").contains("text/plain"));
    let put = json!({"method": "POST", "mode": "no-cors", "body": r#"{"key":"YQ=="}"#});
    fetch(&mut browser, node, "/v3/kv/put", put).await;
    assert!(get(node, "/v1/kv/a", "").starts_with("HTTP/1.1 404"));
    // A link to the web UI still works.
    browser.value(&format!("setTimeout(() => location.assign('http://{node}/'))")).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_allowed_page_reads_and_writes_exactly_once_at_each_node() {
    let mut browser = Browser::start().await;
    let origin = open_other_origin(&mut browser).await;
    let mut cluster =
        Cluster::start(quorate(), 3, &format!("[http]\nallowed_origins = [\"{origin}\"]"));
    cluster.leader().await;
    let secret = cluster.quorate(&["auth", "init"]).trimmed().success();
    cluster.show(&secret);
    cluster.settled().await;
    let mut ask =
        async |id: u64, request: &str, body: Option<&str>, mut headers: Value, expected| {
            let (method, path) = request.split_once(' ').unwrap();
            if expected != 401 {
                headers["authorization"] = json!(format!("Bearer {secret}"));
            }
            let options = json!({"method": method, "body": body, "headers": headers});
            let (status, body) = fetch(&mut browser, cluster.endpoint(id), path, options).await;
            assert_eq!(status, expected, "{request} at n{id}: {body}");
            body
        };
    for id in 1..=3 {
        ask(id, "PUT /v1/kv/a?ttl_ms=60000", Some("x"), json!({}), 200).await;
        ask(id, "PUT /v1/kv/a", Some("no"), json!({"if-none-match": "*"}), 412).await;
        ask(id, "PUT /v1/kv/a", Some("no"), json!({}), 401).await;
        let opened = ask(id, "POST /v1/session", None, json!({}), 200).await;
        let session = &serde_json::from_str::<Value>(&opened).unwrap()["session"];
        let once = json!({"idempotency-key": format!("{session}/1")});
        for other in 1..=3 {
            ask(other, "POST /v1/kv/a?op=append", Some("y"), once.clone(), 200).await;
        }
        ask(id, &format!("DELETE /v1/session/{session}"), None, json!({}), 200).await;
        ask(id, "POST /v1/kv/a?op=append", Some("y"), once, 410).await;
        assert_eq!(ask(id, "GET /v1/kv/a", None, json!({}), 200).await, "xy");
        assert!(ask(id, "GET /v1/kv", None, json!({}), 200).await.contains("\"xy\""));
        ask(id, "POST /v3/kv/put", Some(r#"{"key":"YQ=="}"#), json!({}), 200).await;
        ask(id, "DELETE /v1/kv/a", None, json!({}), 200).await;
        ask(id, "GET /v1/kv/a", None, json!({}), 404).await;
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_open_page_reaches_a_later_member_even_after_its_own_node_is_removed() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start_one_of(quorate(), 2, "");
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    cluster.start_node(2);
    let (peer, later) = cluster.addresses_of(2);
    cluster.quorate(&["member", "add", "2", "--peer", &peer, "--client", &later]).success();
    // The follower passes the first action to the leader, which refuses it until n2 is a voter.
    for action in [r#"{"lead":2}"#, r#"{"remove":1}"#] {
        let options = json!({"method": "POST", "body": action});
        wait_for(action, TIMEOUT, async || {
            let (status, _) = fetch(&mut browser, &later, "/ui/operate", options.clone()).await;
            (status == 200).then_some(())
        })
        .await;
    }
    assert!(!cluster.quorate(&["members"]).success().contains(cluster.endpoint(1)));
    let put = json!({"method": "PUT", "body": "1"});
    assert_eq!(fetch(&mut browser, &later, "/v1/kv/a", put).await.0, 200);
}
