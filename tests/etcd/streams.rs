//! How streams are carried, bounded and ended.

use std::net::TcpStream;

use quorate_harness::json::{Gateway, b64};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message, WebSocket};

use crate::etcd::chunks::Chunks;
use crate::etcd::watches::{event_revisions, put, start, stream};
use crate::etcd::{rights, steady};

pub(crate) fn wait_for_watches(gateway: &Gateway, count: u64) {
    let line = format!("\nquorate_client_watches {count}\n");
    wait_until(&line, || gateway.get("/metrics").1.as_str().unwrap().contains(&line));
}

fn websocket(cluster: &Cluster, path: &str, token: &str) -> WebSocket<TcpStream> {
    let address = cluster.endpoint(1);
    let request = ClientRequestBuilder::new(format!("ws://{address}/v3{path}").parse().unwrap());
    let request = request.with_sub_protocol("Bearer").with_sub_protocol(token);
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    tungstenite::client(request, socket).unwrap().0
}

fn receive(socket: &mut WebSocket<TcpStream>) -> Value {
    serde_json::from_str(socket.read().unwrap().to_text().unwrap()).unwrap()
}

fn exchange(socket: &mut WebSocket<TcpStream>, request: &Value) -> Value {
    socket.send(Message::text(request.to_string())).unwrap();
    receive(socket)
}

fn create(key: &str) -> Value {
    json!({"create_request": {"key": b64(key)}})
}

#[test]
fn requests_may_be_cut_anywhere_but_must_be_short_objects() {
    let (cluster, gateway) = start(1, "");
    let mut stream = stream(&cluster);
    let two = r#" {"x":"}\"{\\","create_request":{}}{"create_request":{}} "#;
    two.chars().for_each(|character| stream.send(character));
    assert_eq!(stream.result()["created"], true);
    assert_eq!(stream.result()["watch_id"], "1");
    stream.send(format!("{{{}", " ".repeat(30_000)));
    assert!(stream.error()["message"].as_str().unwrap().contains("too large"));
    for body in ["}", "[]", r#"{"create_request""#] {
        assert_eq!(gateway.send("POST", "/v3/watch", body).unwrap().0, 500, "{body}");
    }
}

#[test]
fn a_keep_alive_stream_answers_in_order_and_ends_with_its_requests() {
    let cluster = steady::start("");
    Gateway::at(cluster.endpoint(1)).ok("/lease/grant", &json!({"ID": 7, "TTL": 600}));
    for address in cluster.endpoints() {
        let mut stream = Chunks::open(&address, "/lease/keepalive", "");
        (1..=500).for_each(|id| stream.send(json!({"ID": id})));
        for id in 1..=500 {
            let renewed = stream.result();
            assert_eq!(renewed["ID"], id.to_string());
            assert_eq!(renewed["TTL"].as_str(), (id == 7).then_some("600"));
        }
        stream.send("");
        assert_eq!(stream.message(), None);
    }
}

#[test]
fn a_websocket_carries_streams_and_single_calls() {
    let (cluster, gateway) = start(1, "");
    let mut watch = websocket(&cluster, "/watch", "none");
    assert_eq!(exchange(&mut watch, &create("k"))["result"]["created"], true);
    let mut put = websocket(&cluster, "/kv/put", "none");
    assert_eq!(exchange(&mut put, &json!({"key": b64("k")}))["header"]["revision"], "2");
    assert!(put.read().unwrap().is_close());
    assert_eq!(event_revisions(&receive(&mut watch)["result"]), [2]);
    assert_eq!(exchange(&mut watch, &create("l"))["result"]["watch_id"], "1");
    drop(watch);
    wait_for_watches(&gateway, 0);
}

#[test]
fn one_stream_may_have_all_watches_of_the_node_and_no_more() {
    let (cluster, _) = start(1, "[limits]\nwatches = 200");
    let mut stream = stream(&cluster);
    for _ in 0..200 {
        assert_eq!(stream.create("k", json!({})).get("canceled"), None);
    }
    let refusal = stream.create("k", json!({}));
    assert!(refusal["cancel_reason"].as_str().unwrap().contains("limits.watches"), "{refusal}");
}

#[test]
fn streams_have_their_own_limit_and_a_client_that_leaves_frees_its_place() {
    let (cluster, gateway) = start(1, "[limits]\nwatches = 4\nhttp_requests = 2");
    for _ in 0..2 {
        let streams = [(); 4].map(|()| {
            let mut stream = Chunks::post(cluster.endpoint(1), "/watch", &create("k"));
            assert_eq!(stream.result().get("canceled"), None);
            stream
        });
        assert_eq!(gateway.post("/watch", &create("k")).0, 429);
        put(&gateway, "other", "v");
        drop(streams);
        wait_for_watches(&gateway, 0);
    }
}

#[test]
fn only_a_stream_that_requires_a_leader_ends_without_one() {
    let (mut cluster, gateway) = start(3, "");
    // Each thread stops looking at its streams when it has none, and must begin again.
    (0..8).for_each(|_| drop(stream(&cluster).create("k", json!({}))));
    std::thread::sleep(std::time::Duration::from_millis(500));
    let mut patient = stream(&cluster);
    let mut strict =
        Chunks::open(cluster.endpoint(1), "/watch", "Grpc-Metadata-Hasleader: true\r\n");
    strict.create("k", json!({}));
    patient.create("k", json!({}));
    cluster.kill(2);
    cluster.kill(3);
    assert_eq!(strict.error()["message"], "etcdserver: no leader");
    assert_eq!(gateway.with("Grpc-Metadata-Hasleader", "true").post("/watch", &create("k")).0, 503);
    cluster.start_node(2);
    gateway.wait_until_healthy();
    let written = put(&gateway, "k", "v");
    assert_eq!(event_revisions(&patient.result()), [written]);
    assert_eq!(cluster.stop(1), Some(0));
    assert_eq!(patient.error()["grpc_code"], 14);
}

#[test]
fn a_stream_needs_its_rights_for_as_long_as_it_lasts() {
    let (cluster, gateway) = start(1, "");
    let mut anonymous = stream(&cluster);
    anonymous.create("app/k", json!({}));
    let root = gateway.with("Authorization", &rights::require_tokens(&cluster));
    put(&root, "app/k", "secret");
    assert_eq!(anonymous.error()["message"], "etcdserver: user name is empty");
    let mut stranger = stream(&cluster);
    let refusal = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
    assert_eq!(stranger.create("app/k", json!({}))["cancel_reason"], refusal);

    let token = rights::create(&cluster, "reader");
    let reader = gateway.with("Authorization", &token);
    assert_eq!(reader.post("/lock/lock", &json!({"name": b64("app/l")})).0, 403);
    assert_eq!(reader.post("/election/observe", &json!({"name": b64("other")})).0, 403);
    let mut watch = websocket(&cluster, "/watch", &token);
    let refusal = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(exchange(&mut watch, &create("other"))["result"]["cancel_reason"], refusal);
    assert_eq!(exchange(&mut watch, &create("app/k"))["result"].get("canceled"), None);
    let mut observer = websocket(&cluster, "/election/observe", &token);
    assert_eq!(
        exchange(&mut observer, &json!({"name": b64("app")}))["result"]["kv"]["version"],
        "1"
    );

    rights::as_root(&cluster, &["token", "revoke", "reader"]);
    put(&root, "app/k", "another secret");
    assert_eq!(receive(&mut watch)["error"]["grpc_code"], 16);
    assert_eq!(receive(&mut observer)["error"]["grpc_code"], 16);
    assert_eq!(stranger.error()["message"], "etcdserver: user name is empty");
}

#[test]
fn a_long_event_arrives_as_one_message_by_http_and_by_websocket() {
    let (cluster, gateway) = start(1, "");
    let mut socket = websocket(&cluster, "/watch", "none");
    assert_eq!(exchange(&mut socket, &create("a"))["result"]["created"], true);
    let mut lines = gateway.stream("/watch", &create("a"));
    assert_eq!(lines.next().unwrap()["result"]["created"], true);
    for bytes in [20_000, 1_000_000, 5] {
        let value = b64(vec![7; bytes]);
        gateway.ok("/kv/put", &json!({"key": b64("a"), "value": value}));
        for response in [receive(&mut socket), lines.next().unwrap()] {
            assert!(response["result"]["events"][0]["kv"]["value"] == value, "{bytes}");
        }
    }
}
