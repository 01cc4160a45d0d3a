//! Tests of the limits on the resources that a client can make a node use.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::*;

/// A node waits 30 s for a client that reads nothing.
const BEYOND_NODE_TIMEOUT: Duration = Duration::from_secs(90);

/// A raw HTTP connection.
struct Http(TcpStream);

impl Http {
    fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self(stream)
    }

    fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).unwrap();
    }

    /// Sends a GET and reads until the connection closes.
    fn get(address: &str, path: &str) -> String {
        let mut http = Self::connect(address);
        http.send(&format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"));
        http.rest()
    }

    fn rest(&mut self) -> String {
        let mut answer = Vec::new();
        let _ = self.0.read_to_end(&mut answer);
        String::from_utf8_lossy(&answer).into_owned()
    }
}

/// Waits until a condition holds.
async fn soon(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, BEYOND_NODE_TIMEOUT, async || holds().then_some(())).await;
}

#[tokio::test]
async fn a_page_of_keys_ends_before_it_is_too_large() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nrange_page_bytes = 65_536\n");
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    for (id, key) in [(1, "a"), (2, "b"), (3, "c")] {
        socket.ask(id, put(key, &"v".repeat(40_000))).await.unwrap();
    }
    let mut after = String::new();
    let mut keys = Vec::new();
    for more in [true, true, false] {
        let answer = Http::get(cluster.endpoint(1), &format!("/v1/kv?limit=9{after}"));
        let body = answer.split("\r\n\r\n").nth(1).unwrap();
        let page: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(page["more"], more, "{page}");
        assert_eq!(page["entries"].as_array().map(Vec::len), Some(1));
        keys.push(page["entries"][0]["key"].as_str().unwrap().to_owned());
        after = format!("&after={}&revision={}", keys.last().unwrap(), page["revision"]);
    }
    assert_eq!(keys, ["a", "b", "c"]);
}

#[tokio::test]
async fn a_request_counts_before_its_body_is_there_and_a_list_counts_too() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nhttp_requests = 1\n");
    let (_socket, _) = at_leader(&cluster, &[1]).await;
    let address = cluster.endpoint(1);
    let mut slow = Http::connect(address);
    slow.send("PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\no");
    soon("a refusal", || Http::get(address, "/v1/kv").starts_with("HTTP/1.1 503")).await;
    slow.send("ne");
    soon("a list", || Http::get(address, "/v1/kv").starts_with("HTTP/1.1 200")).await;
}

/// A client that reads nothing is disconnected, and its resources are freed.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_client_that_reads_nothing_loses_its_connection_and_its_place() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nconnections = 1\n");
    let (mut stuck, _) = at_leader(&cluster, &[1]).await;
    stuck.ask(1, put("big", &"v".repeat(1 << 20))).await.unwrap();
    let gets = |ids: std::ops::Range<u64>| {
        ids.map(|id| (id, get("big", Consistency::Linearizable))).collect::<Vec<_>>()
    };
    stuck.send(&gets(2..66)).await;
    assert!(stuck.reply(2).await.is_ok());
    // The replies now exceed the limit, so the reading task stops after this request.
    stuck.send(&gets(66..67)).await;
    // This connects only once the stuck client's slot is free.
    let connect = async || Socket::connect(cluster.endpoint(1)).await.ok();
    let mut other = wait_for("a free place", BEYOND_NODE_TIMEOUT, connect).await;
    assert!(other.hello(Some(0)).await.is_ok());
    let ping = async || stuck.inner.send(Message::Ping(bytes::Bytes::new())).await.err();
    wait_for("end of the socket", TIMEOUT, ping).await;
}

#[tokio::test]
async fn connections_count_whatever_is_asked_over_them() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nconnections = 2\n");
    let (_socket, _) = at_leader(&cluster, &[1]).await;
    let address = cluster.endpoint(1);
    let request = "GET /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let mut open = Vec::new();
    soon("two connections, and a third that is told so", || {
        let mut http = Http::connect(address);
        http.send(request);
        let mut start = [0; 12];
        http.0.read_exact(&mut start).unwrap();
        let refused = &start == b"HTTP/1.1 503";
        if refused {
            assert!(http.rest().contains("connections are open, the limit is 2"), "and is closed");
        } else {
            open.push(http);
        }
        refused
    })
    .await;
    assert!(Http::get(address, "/healthz").starts_with("HTTP/1.1 200"), "it lives");
    open.clear();
    soon("a place again", || Http::get(address, "/v1/kv").starts_with("HTTP/1.1 200")).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn two_backups_at_a_time_and_one_that_nobody_takes_ends() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    for id in 1..=24 {
        socket.ask(id, put(&id.to_string(), &"v".repeat(1 << 20))).await.unwrap();
    }
    let address = cluster.endpoint(1);
    let untaken: Vec<Http> = (0..2)
        .map(|_| {
            let mut http = Http::connect(address);
            http.send("GET /v1/backup HTTP/1.1\r\nHost: localhost\r\n\r\n");
            // The first byte shows that this backup has its place before a third asks for one.
            http.0.read_exact(&mut [0]).unwrap();
            http
        })
        .collect();
    soon("a refusal", || Http::get(address, "/v1/backup").starts_with("HTTP/1.1 503")).await;
    soon("a third", || Http::get(address, "/v1/backup").starts_with("HTTP/1.1 200")).await;
    drop(untaken);
}
