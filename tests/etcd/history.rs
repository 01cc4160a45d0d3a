//! Large ranges, old revisions, and the log line for revisions that are gone.

use quorate_harness::wait_until;
use serde_json::{Value, json};

use crate::etcd::members::assert_refused;
use crate::etcd::{Gateway, b64, start, steady};

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_range_larger_than_any_page_is_complete_now_and_at_an_old_revision() {
    let mut cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let key = |number: usize| b64(format!("a/{number:05}"));
    for first in (0..12_000).step_by(120) {
        let put = |number| json!({"request_put": {"key": key(number)}});
        node.ok("/kv/txn", &json!({"success": (first..first + 120).map(put).collect::<Value>()}));
    }
    node.ok("/kv/deleterange", &json!({"key": key(0), "range_end": key(5_000)}));
    cluster.quorate(&["snapshot"]).success();
    cluster.restart_all();
    node.wait_until_healthy();
    let check = |revision: u64, from: usize, limit: usize| {
        let range =
            json!({"key": key(from), "range_end": b64("b"), "revision": revision, "limit": limit});
        let found = node.ok("/kv/range", &range);
        let first = if revision == 0 { from.max(5_000) } else { from };
        let end = if limit == 0 { 12_000 } else { first + limit };
        assert_eq!(found["count"], (12_000 - first).to_string());
        assert_eq!(found["more"] == true, end < 12_000);
        let keys = found["kvs"].as_array().unwrap().iter().map(|entry| entry["key"].clone());
        assert!(keys.eq((first..end).map(key)), "{range}");
    };
    std::thread::scope(|scope| {
        for revision in [0, 101] {
            scope.spawn(move || check(revision, 0, 0));
            scope.spawn(move || {
                (0..12_000).step_by(500).for_each(|from| check(revision, from, 500));
            });
        }
    });
}

#[test]
fn requests_for_a_revision_that_is_gone_log_the_setting_once() {
    let mut cluster = start(1, "history_bytes = 1_000\n");
    let node = Gateway::at(cluster.endpoint(1));
    let log = cluster.log_of(1);
    let lines =
        || std::fs::read_to_string(&log).unwrap().matches("raise storage.history_bytes").count();
    for _ in 0..20 {
        node.ok("/kv/put", &json!({"key": b64("a")}));
    }
    node.ok("/kv/compaction", &json!({"revision": 3}));
    assert_eq!(lines(), 0);
    let old = json!({"key": b64("a"), "revision": 2});
    assert_refused(&node, "/kv/range", &old, "has been compacted");
    wait_until("the line for a read", || lines() == 1);
    cluster.restart_all();
    node.wait_until_healthy();
    cluster.quorate(&["watch", "a", "--from", "2"]);
    wait_until("the line for a watch", || lines() == 2);
    assert_refused(&node, "/kv/range", &old, "has been compacted");
    cluster.stop(1);
    assert_eq!(lines(), 2);
}

#[tokio::test]
async fn a_revision_from_the_leader_is_not_a_future_one_on_a_follower() {
    let cluster = steady::start("");
    let id = cluster.leader().await;
    let leader = Gateway::at(cluster.endpoint(id));
    let follower = Gateway::at(cluster.endpoint(id % 3 + 1));
    let at = |revision: Value| json!({"key": b64("a"), "revision": revision, "serializable": true});
    let put = || leader.ok("/kv/put", &json!({"key": b64("a")}))["header"]["revision"].clone();
    for _ in 0..20 {
        let revision = put();
        let found = follower.ok("/kv/range", &at(revision.clone()));
        assert_eq!(found["kvs"][0]["mod_revision"], revision);
        let reads = json!([{"request_range": at(json!(0))}, {"request_range": at(put())}]);
        follower.ok("/kv/txn", &json!({"success": reads}));
    }
    assert_refused(&follower, "/kv/range", &at(json!(1_000)), "future revision");
}

#[test]
fn at_the_revision_of_a_compaction_an_event_has_no_previous_entry() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    for _ in 0..3 {
        node.ok("/kv/put", &json!({"key": b64("key")}));
    }
    node.ok("/kv/compaction", &json!({"revision": 3}));
    let create =
        json!({"create_request": {"key": b64("key"), "start_revision": 3, "prev_kv": true}});
    let lists =
        node.stream("/watch", &create).filter_map(|it| it["result"]["events"].as_array().cloned());
    let has_previous: Vec<bool> =
        lists.flatten().take(2).map(|it| it.get("prev_kv").is_some()).collect();
    assert_eq!(has_previous, [false, true]);
}
