//! Replays 10,000 random requests, and compares each response with that of a real etcd.
//!
//! The requests come from a seed, and `digests.txt` has 16 bits for each response. With `etcd`
//! installed, this command compares the full responses and shows the first that differs:
//!
//! ```console
//! $ cargo test --test nodes a_real_etcd -- --ignored --nocapture
//! ```
//!
//! With `QUORATE_REWRITE=1` it also records the digests again. `QUORATE_SEED=N` tries other
//! requests.

mod requests;

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use quorate_harness::{Running, free_addresses};
use serde_json::Value;

use crate::etcd::Gateway;
use crate::etcd::grpc::from_json::FromJson;
use crate::etcd::in_memory::InMemory;
use requests::Requests;

const SEED: u64 = 1;
const COUNT: usize = 10_000;
const RECORDING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/etcd/recorded/digests.txt");

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_state_machine_answers_as_etcd_did() {
    let store = InMemory::new();
    replay(COUNT, |path, request| store.post(path, request));
}

/// One node, because a follower may answer a serializable range from an older revision.
///
/// A part of the requests is enough here. All of them pass the JSON codec in the test above, and a
/// real node in the test below.
#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_json_gateway_answers_as_etcd_did() {
    let cluster = crate::etcd::start(1, "");
    // Unlike `Gateway`, this keeps its connection.
    let agent = quorate_harness::json::agent(0);
    replay(COUNT / 10, |path, request| {
        let url = format!("http://{}/v3{path}", cluster.endpoint(1));
        let mut response = agent.post(url).send(request.to_string()).unwrap();
        response.body_mut().read_to_string().unwrap().parse().unwrap()
    });
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn grpc_answers_as_etcd_did() {
    let cluster = crate::etcd::start(1, "");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let node = runtime.block_on(crate::etcd::Grpc::at(cluster.endpoint(1)));
    replay(COUNT, |path, request| runtime.block_on(node.post(path, request)));
}

#[test]
#[ignore = "needs etcd"]
fn a_real_etcd_gives_the_same_responses() {
    let seed = std::env::var("QUORATE_SEED").map_or(SEED, |seed| seed.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let (_process, etcd) = start_etcd(dir.path());
    let store = InMemory::new();
    let mut requests = Requests::new(seed);
    let mut recording = format!("# etcd {}\n", etcd.get("/version").1["etcdserver"]);
    let mut outcomes = BTreeMap::<String, u32>::new();
    for number in 1..=COUNT {
        let (path, request) = requests.next();
        let theirs = masked(etcd.post(path, &request).1);
        let ours = masked(store.post(path, &request));
        assert!(ours == theirs, "request {number}: {path} {request}\netcd: {theirs}\nours: {ours}");
        requests.observe(&theirs);
        recording.push_str(&digest(&theirs));
        recording.push(if number % 20 == 0 { '\n' } else { ' ' });
        let outcome = theirs["message"].as_str().unwrap_or("ok");
        *outcomes.entry(format!("{path} {outcome}")).or_default() += 1;
    }
    println!("{outcomes:#?}");
    if seed == SEED && std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(RECORDING, recording).unwrap();
    }
}

/// Sends the first `count` requests to a new store through `post`, which returns the response or
/// the error.
pub(crate) fn replay(count: usize, mut post: impl FnMut(&str, &Value) -> Value) {
    let recording = std::fs::read_to_string(RECORDING).unwrap();
    let digests: Vec<&str> = recording.lines().skip(1).flat_map(str::split_whitespace).collect();
    assert_eq!(digests.len(), COUNT);
    let mut requests = Requests::new(SEED);
    for (number, recorded) in (1..=count).zip(digests) {
        let (path, request) = requests.next();
        let response = masked(post(path, &request));
        assert_eq!(digest(&response), recorded, "request {number}: {path} {request}\n{response}");
        requests.observe(&response);
    }
}

/// Removes what differs between two runs of etcd: ids, terms, remaining times, and the order of
/// leases and of their keys.
fn masked(mut response: Value) -> Value {
    if let Some(result) = response.get_mut("result") {
        *result = masked(result.take());
    }
    if let Some(Value::Object(header)) = response.get_mut("header") {
        header.retain(|name, _| name == "revision");
    }
    if response.get("grantedTTL").is_some() {
        response["TTL"] = Value::Null;
    }
    for name in ["keys", "leases"] {
        if let Some(Value::Array(list)) = response.get_mut(name) {
            list.sort_by_key(Value::to_string);
        }
    }
    response.sort_all_objects();
    response
}

fn digest(response: &Value) -> String {
    format!("{:04x}", crc32fast::hash(response.to_string().as_bytes()) & 0xffff)
}

fn start_etcd(dir: &std::path::Path) -> (Running, Gateway) {
    Command::new("etcd").arg("--version").output().expect("this test needs etcd");
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let mut command = Command::new("etcd");
    command.current_dir(dir).stderr(Stdio::null()).args([
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{peer}"),
        format!("--initial-advertise-peer-urls=http://{peer}"),
        format!("--initial-cluster=default=http://{peer}"),
    ]);
    let process = Running::start(&mut command);
    let gateway = Gateway::at(&client);
    gateway.wait_until_healthy();
    (process, gateway)
}
