//! What a watch stream delivers.

use quorate_harness::Cluster;
use quorate_harness::json::{Gateway, b64};
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::steady;

/// Starts a cluster, and returns it with a client of node 1.
pub(crate) fn start(size: u64, config: &str) -> (Cluster, Gateway) {
    let cluster = crate::etcd::start(size, config);
    let gateway = Gateway::at(cluster.endpoint(1));
    (cluster, gateway)
}

pub(crate) fn stream(cluster: &Cluster) -> Chunks {
    Chunks::open(cluster.endpoint(1), "/watch", "")
}

pub(crate) fn put(gateway: &Gateway, key: &str, value: &str) -> u64 {
    revision(&gateway.ok("/kv/put", &json!({"key": b64(key), "value": b64(value)})))
}

fn number(text: &Value) -> u64 {
    text.as_str().unwrap().parse().unwrap()
}

fn revision(response: &Value) -> u64 {
    number(&response["header"]["revision"])
}

pub(crate) fn event_revisions(response: &Value) -> Vec<u64> {
    let events = response["events"].as_array().into_iter().flatten();
    events.map(|event| number(&event["kv"]["mod_revision"])).collect()
}

/// Asks for progress. Returns the responses that come before the report, and its revision.
fn until_progress(stream: &mut Chunks) -> (Vec<Value>, u64) {
    stream.send(json!({"progress_request": {}}));
    let mut before = Vec::new();
    loop {
        let response = stream.result();
        if response["watch_id"] == "-1" {
            return (before, revision(&response));
        }
        before.push(response);
    }
}

#[test]
fn watches_of_one_stream_have_their_own_ids_and_filters() {
    let (cluster, gateway) = start(1, "");
    let mut stream = stream(&cluster);
    stream.create("k", json!({"watch_id": 1, "filters": ["NOPUT"], "prev_kv": true}));
    assert_eq!(stream.create("k", json!({"filters": ["NOPUT", "NODELETE"]})).get("watch_id"), None);
    assert_eq!(stream.create("k", json!({"filters": ["NODELETE"]}))["watch_id"], "2");
    assert_eq!(stream.create("k", json!({}))["watch_id"], "3");
    stream.send(json!({"cancel_request": {"watch_id": 99}}));
    stream.send(json!({"cancel_request": {"watch_id": 3}}));
    assert_eq!(stream.result()["canceled"], true);

    gateway.ok("/lease/grant", &json!({"ID": 7, "TTL": 600}));
    gateway.ok("/kv/put", &json!({"key": b64("k"), "value": b64("v"), "lease": 7}));
    gateway.ok("/lease/revoke", &json!({"ID": 7}));
    let (responses, _) = until_progress(&mut stream);
    let [written, deleted] = &responses[..] else { panic!("{responses:?}") };
    assert_eq!([&written["watch_id"], &deleted["watch_id"]], ["2", "1"]);
    let previous = &written["events"][0]["kv"];
    let gone = json!({"key": b64("k"), "mod_revision": "3"});
    assert_eq!(deleted["events"], json!([{"type": "DELETE", "kv": gone, "prev_kv": previous}]));
}

#[test]
fn a_refused_watch_leaves_its_stream_working() {
    let (cluster, gateway) = start(1, "");
    let mut stream = stream(&cluster);
    stream.create("k", json!({"watch_id": 5}));
    for (options, reason) in [
        (json!({"watch_id": 5}), "duplicate watch ID"),
        (json!({"watch_id": -1}), "reserved"),
        (json!({"range_end": b64("k")}), "range is empty"),
        (json!({"range_end": b64("z".repeat(5_000))}), "limits.key_bytes"),
        (json!({"start_revision": -1}), "compacted"),
    ] {
        let refusal = stream.create("k", options);
        assert_eq!(refusal["watch_id"], "-1");
        assert!(refusal["cancel_reason"].as_str().unwrap().contains(reason), "{refusal}");
    }
    let written = put(&gateway, "k", "v");
    assert_eq!(event_revisions(&stream.result()), [written]);
}

#[test]
fn a_watch_replays_from_the_compacted_revision_but_not_from_before_it() {
    let (cluster, gateway) = start(1, "");
    put(&gateway, "k", "old");
    let deleted = revision(&gateway.ok("/kv/deleterange", &json!({"key": b64("k")})));
    let written = put(&gateway, "k", "new");
    let newest = put(&gateway, "other", "v");
    gateway.ok("/kv/compaction", &json!({"revision": deleted}));
    let mut stream = stream(&cluster);
    assert_eq!(stream.create("k", json!({"start_revision": deleted - 1}))["created"], true);
    assert_eq!(number(&stream.result()["compact_revision"]), deleted);
    stream.create("k", json!({"start_revision": deleted}));
    let replayed = stream.result();
    assert_eq!(event_revisions(&replayed), [deleted, written]);
    assert_eq!(revision(&replayed), newest);
}

#[test]
fn requested_progress_waits_for_watches_that_are_behind_or_in_the_future() {
    let (cluster, gateway) = start(1, "[limits]\nwatch_lag_events = 2");
    let written: Vec<u64> = (0..60).map(|_| put(&gateway, "k", "v")).collect();
    let mut stream = stream(&cluster);
    stream.create("quiet", json!({"start_revision": 1}));
    assert_eq!(until_progress(&mut stream), (vec![], 61));
    stream.send(json!({"create_request": {"key": b64("k"), "start_revision": 1}}));
    let (responses, _) = until_progress(&mut stream);
    assert_eq!(responses.iter().flat_map(event_revisions).collect::<Vec<_>>(), written);
    for response in &responses[1..] {
        assert_eq!(event_revisions(response).pop(), Some(revision(response)));
    }

    stream.create("quiet", json!({"start_revision": 63}));
    stream.send(json!({"progress_request": {}}));
    assert_eq!(stream.create("quiet", json!({}))["created"], true);
    put(&gateway, "other", "v");
    assert_eq!(revision(&stream.result()), 62);
}

#[test]
fn only_a_watch_that_asks_gets_periodic_progress() {
    let (cluster, gateway) = start(1, "[etcd]\nprogress_ms = 100\n");
    let written = put(&gateway, "other", "v");
    let mut stream = stream(&cluster);
    stream.create("k", json!({}));
    stream.create("k", json!({"progress_notify": true}));
    let report = stream.result();
    assert_eq!(report["watch_id"], "1");
    assert_eq!(revision(&report), written);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_watch_starts_after_the_writes_that_its_node_has_answered() {
    let cluster = steady::start("");
    for address in cluster.endpoints() {
        let mut stream = Chunks::open(&address, "/watch", "");
        for number in 0..20 {
            let key = format!("k{number}");
            let written = put(&Gateway::at(&address), &key, "v");
            assert_eq!(revision(&stream.create(&key, json!({}))), written);
            assert_eq!(until_progress(&mut stream), (vec![], written));
        }
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_huge_revision_comes_in_fragments_or_whole() {
    let (cluster, gateway) = start(1, "");
    for number in 0..18 {
        let put = gateway.send("PUT", &format!("/v1/kv/k{number}"), &"v".repeat(1_000_000));
        assert_eq!(put.unwrap().0, 200);
    }
    let mut whole = stream(&cluster).for_large_responses();
    let mut split = stream(&cluster).for_large_responses();
    whole.create("k", json!({"range_end": b64("l"), "prev_kv": true, "watch_id": 4}));
    split.create("k", json!({"range_end": b64("l"), "prev_kv": true, "fragment": true}));
    let all = json!({"key": b64("k"), "range_end": b64("l")});
    let deleted = revision(&gateway.ok("/kv/deleterange", &all));
    for left in (0..18).rev() {
        let fragment = split.result();
        assert_eq!(event_revisions(&fragment), [deleted]);
        assert_eq!(fragment["fragment"] == true, left > 0);
    }
    assert_eq!(event_revisions(&whole.result()), [deleted; 18]);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_slow_reader_delays_nobody_and_is_not_buffered_for() {
    let (cluster, gateway) = start(1, "[limits]\nwatch_lag_bytes = 65536");
    let [mut fast, mut slow, mut too_slow] = [(); 3].map(|()| {
        let mut stream = stream(&cluster);
        stream.create("k", json!({}));
        stream
    });
    let mut written = Vec::new();
    for _ in 0..40 {
        written.push(put(&gateway, "k", &"v".repeat(250_000)));
        assert_eq!(event_revisions(&fast.result()).last(), written.last());
    }
    let (responses, newest) = until_progress(&mut slow);
    assert_eq!(responses.iter().flat_map(event_revisions).collect::<Vec<_>>(), written);

    gateway.ok("/kv/compaction", &json!({"revision": newest}));
    let (responses, _) = until_progress(&mut too_slow);
    assert!(written.starts_with(&responses.iter().flat_map(event_revisions).collect::<Vec<_>>()));
    assert_eq!(number(&responses.last().unwrap()["compact_revision"]), newest);
}
