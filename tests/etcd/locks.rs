//! Locks and elections.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_harness::json::{Gateway, b64};
use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, wait_until};
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::steady;
use crate::etcd::streams::wait_for_watches;
use crate::etcd::watches::{put, start};

/// Grants a lease, and returns a request for the lock or election `n` with it.
fn contender(gateway: &Gateway, lease: u64) -> Value {
    gateway.ok("/lease/grant", &json!({"ID": lease, "TTL": 600}));
    json!({"name": b64("n"), "lease": lease, "value": b64(lease.to_string())})
}

fn wait_for_contenders(gateway: &Gateway, count: &str) {
    let all = json!({"key": b64("n/"), "range_end": b64("n0")});
    wait_until("the contenders' keys", || gateway.ok("/kv/range", &all)["count"] == count);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_lock_has_one_holder_across_all_nodes() {
    let cluster = steady::start("");
    let is_held = &AtomicBool::new(false);
    thread::scope(|scope| {
        for lease in 1..=6 {
            let gateway = Gateway::at(cluster.endpoint(lease % 3 + 1));
            scope.spawn(move || {
                let request = contender(&gateway, lease);
                for _ in 0..5 {
                    let held = gateway.ok("/lock/lock", &request);
                    assert!(!is_held.swap(true, Ordering::SeqCst));
                    put(&gateway, "work", "v");
                    is_held.store(false, Ordering::SeqCst);
                    gateway.ok("/lock/unlock", &held);
                }
            });
        }
    });
}

#[test]
fn a_waiter_that_leaves_removes_its_key() {
    let (cluster, gateway) = start(1, "");
    gateway.ok("/lock/lock", &contender(&gateway, 1));
    for request in [contender(&gateway, 2), json!({"name": b64("n")})] {
        for path in ["/lock/lock", "/election/campaign"] {
            let waiter = Chunks::post(cluster.endpoint(1), path, &request);
            wait_for_contenders(&gateway, "2");
            drop(waiter);
            wait_for_contenders(&gateway, "1");
        }
    }
    assert_eq!(gateway.ok("/lease/leases", &json!({}))["leases"].as_array().unwrap().len(), 2);
}

#[test]
fn an_abandoned_call_does_not_remove_the_key_of_its_retry() {
    let (cluster, gateway) = start(1, "");
    let held = gateway.ok("/lock/lock", &contender(&gateway, 1));
    let request = contender(&gateway, 2);
    let abandoned = Chunks::post(cluster.endpoint(1), "/lock/lock", &request);
    wait_for_watches(&gateway, 2);
    thread::scope(|scope| {
        let retry = scope.spawn(|| gateway.ok("/lock/lock", &request));
        wait_for_watches(&gateway, 4);
        drop(abandoned);
        wait_for_watches(&gateway, 2);
        gateway.ok("/lock/unlock", &held);
        assert_eq!(retry.join().unwrap()["key"], b64("n/2"));
    });
    wait_for_contenders(&gateway, "1");
}

#[test]
fn a_waiter_whose_lease_ends_is_never_granted_anything() {
    let (_cluster, gateway) = start(1, "");
    gateway.ok("/lock/lock", &contender(&gateway, 1));
    for path in ["/lock/lock", "/election/campaign"] {
        thread::scope(|scope| {
            let waiter = scope.spawn(|| gateway.post(path, &contender(&gateway, 2)));
            wait_for_contenders(&gateway, "2");
            gateway.ok("/lease/revoke", &json!({"ID": 2}));
            assert_eq!(waiter.join().unwrap().1["message"], "mutex: session is expired");
        });
    }
}

#[test]
fn an_observer_sees_each_leader_and_its_proclamations() {
    let (cluster, gateway) = start(1, "");
    let name = json!({"name": b64("n")});
    assert_eq!(gateway.post("/election/leader", &name).1["message"], "election: no leader");
    let mut observer = Chunks::post(cluster.endpoint(1), "/election/observe", &name);
    wait_for_watches(&gateway, 1);
    let first = gateway.ok("/election/campaign", &contender(&gateway, 1));
    let proclamation = json!({"leader": first["leader"], "value": b64("news")});
    thread::scope(|scope| {
        scope.spawn(|| gateway.ok("/election/campaign", &contender(&gateway, 2)));
        wait_for_contenders(&gateway, "2");
        gateway.ok("/election/proclaim", &proclamation);
        gateway.ok("/election/resign", &first);
    });
    for value in ["1", "news", "2"] {
        assert_eq!(observer.result()["kv"]["value"], b64(value));
    }
    assert_eq!(gateway.ok("/election/leader", &name)["kv"]["lease"], "2");
    let (_, refusal) = gateway.post("/election/proclaim", &proclamation);
    assert_eq!(refusal["message"], "election: not leader");
}

#[tokio::test]
async fn an_abandoned_call_does_not_release_a_lock_that_its_retry_got_at_once() {
    let cluster = steady::start("");
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    let gateway = Gateway::at(cluster.endpoint(leader));
    let slow = Gateway::at(cluster.endpoint(follower));
    let held = gateway.ok("/lock/lock", &contender(&gateway, 1));
    let request = contender(&gateway, 2);
    let abandoned = Chunks::post(cluster.endpoint(follower), "/lock/lock", &request);
    wait_for_watches(&slow, 2);
    cluster.pause(follower);
    drop(abandoned);
    gateway.ok("/lock/unlock", &held);
    let held = gateway.ok("/lock/lock", &request);
    cluster.resume(follower);
    wait_for_watches(&slow, 0);
    put(&slow, "after the abandoned call has left", "v");
    assert_eq!(gateway.ok("/kv/range", &json!({"key": held["key"]}))["count"], "1");
    let revision = || gateway.ok("/lock/lock", &request)["header"]["revision"].take();
    assert_eq!(revision(), revision(), "a holder that asks again writes nothing");
}

/// A cluster in which lease 1 holds `n`, with clients of the leader and of a follower.
async fn held_by_another() -> (Cluster, Gateway, u64, Value) {
    let cluster = steady::with_proxies();
    let leader = cluster.leader().await;
    let gateway = Gateway::at(cluster.endpoint(leader));
    let held = gateway.ok("/lock/lock", &contender(&gateway, 1));
    (cluster, gateway, leader % 3 + 1, held)
}

fn own_key(gateway: &Gateway) -> Value {
    gateway.ok("/kv/range", &json!({"key": b64("n/2")}))["kvs"][0].take()
}

/// Waits until no call is waiting at a node, and then makes five writes to give it time to clean
/// up.
fn wait_until_abandoned(node: &Gateway) {
    wait_for_watches(node, 0);
    for _ in 0..5 {
        put(node, "after the abandoned call", "v");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_abandoned_call_that_arrives_last_leaves_the_key_of_its_retry_alone() {
    for path in ["/lock/lock", "/election/campaign"] {
        let (cluster, gateway, follower, held) = held_by_another().await;
        let mut request = contender(&gateway, 2);
        let slow = Gateway::at(cluster.endpoint(follower));
        for other in cluster.ids() {
            cluster.net().change(Way::nodes(follower, other), |rules| rules.clogged = true);
        }
        let abandoned = Chunks::post(cluster.endpoint(follower), path, &request);
        request["value"] = b64("retry").into();
        thread::scope(|scope| {
            let retry = scope.spawn(|| gateway.post(path, &request));
            wait_for_contenders(&gateway, "2");
            let written = own_key(&gateway);
            drop(abandoned);
            wait_for_watches(&slow, 0);
            cluster.net().heal();
            wait_until_abandoned(&slow);
            let found = own_key(&gateway);
            gateway.ok("/lock/unlock", &held);
            assert_eq!(retry.join().unwrap().0, 200);
            assert_eq!(found, written);
        });
    }
}

/// To a node, this case looks the same as an abandoned call whose end it learns of late.
#[tokio::test]
async fn of_the_calls_that_share_a_key_only_the_last_to_give_up_removes_it() {
    let (cluster, gateway, follower, _) = held_by_another().await;
    let other = Gateway::at(cluster.endpoint(follower));
    let request = contender(&gateway, 2);
    let first = Chunks::post(cluster.endpoint(follower % 3 + 1), "/election/campaign", &request);
    wait_for_contenders(&gateway, "2");
    let place = own_key(&gateway)["create_revision"].take();
    for value in ["2", "other", "2"] {
        let mut request = request.clone();
        request["value"] = b64(value).into();
        let later = Chunks::post(cluster.endpoint(follower), "/election/campaign", &request);
        wait_for_watches(&other, 2);
        drop(later);
        wait_until_abandoned(&other);
        assert_eq!(own_key(&gateway)["create_revision"], place);
    }
    drop(first);
    wait_for_contenders(&gateway, "1");
}

#[tokio::test]
async fn an_elected_candidate_has_its_own_value_whatever_an_abandoned_call_wrote() {
    let (cluster, gateway, follower, held) = held_by_another().await;
    let mut request = contender(&gateway, 2);
    let mut campaign = Chunks::post(cluster.endpoint(follower), "/election/campaign", &request);
    wait_for_contenders(&gateway, "2");
    request["value"] = b64("abandoned").into();
    let abandoned = Chunks::post(cluster.endpoint(follower), "/election/campaign", &request);
    wait_until("the other value", || own_key(&gateway)["value"] == b64("abandoned"));
    drop(abandoned);
    gateway.ok("/lock/unlock", &held);
    campaign.wait_for_success();
    assert_eq!(own_key(&gateway)["value"], b64("2"));
}

#[tokio::test]
async fn abandoned_calls_that_arrive_late_neither_take_nor_release_a_lock() {
    let (cluster, gateway, follower, held) = held_by_another().await;
    let slow = Gateway::at(cluster.endpoint(follower));
    let request = contender(&gateway, 2);
    cluster.pause(follower);
    drop(Chunks::post(cluster.endpoint(follower), "/lock/unlock", &held));
    drop(Chunks::post(
        cluster.endpoint(follower),
        "/lock/lock",
        &json!({"name": b64("m"), "lease": 2}),
    ));
    gateway.ok("/lock/unlock", &held);
    gateway.ok("/lock/lock", &json!({"name": request["name"], "lease": 1}));
    cluster.resume(follower);
    wait_until_abandoned(&slow);
    let all = gateway.ok("/kv/range", &json!({"key": b64("m/"), "range_end": b64("n0")}));
    assert_eq!((&all["count"], &all["kvs"][0]["key"]), (&json!("1"), &held["key"]));
}

/// Opens a session, and returns a function that gives its `Idempotency-Key` for an id.
fn keys(gateway: &Gateway) -> impl Fn(u64) -> String + use<> {
    let session = gateway.send("POST", "/v1/session", "").unwrap().1["session"].take();
    move |id| format!("{session}/{id}")
}

/// Tests both remedies of docs/use/locks.md. The first unlock waits at a paused node, and its
/// connection stays open.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_unanswered_unlock_releases_no_later_lock_after_either_remedy() {
    for has_key in [true, false] {
        let (cluster, gateway, follower, held) = held_by_another().await;
        let key = keys(&gateway)(1);
        let header = if has_key { format!("Idempotency-Key: {key}\r\n") } else { String::new() };
        cluster.pause(follower);
        let mut unanswered = Chunks::open(cluster.endpoint(follower), "/lock/unlock", &header);
        unanswered.send(&held);
        unanswered.send("");
        let request = if has_key {
            gateway.with("Idempotency-Key", &key).ok("/lock/unlock", &held);
            json!({"name": b64("n"), "lease": 1})
        } else {
            gateway.ok("/lease/revoke", &json!({"ID": 1}));
            contender(&gateway, 2)
        };
        let again = gateway.ok("/lock/lock", &request);
        cluster.resume(follower);
        unanswered.wait_for_success();
        assert_eq!(gateway.ok("/kv/range", &json!({"key": again["key"]}))["count"], "1");
    }
}

#[test]
fn the_attempts_under_one_key_take_one_place_and_none_after_its_release() {
    let (_cluster, gateway) = start(1, "");
    let key = keys(&gateway);
    let keyed = |id| gateway.with("Idempotency-Key", &key(id));
    let all = json!({"key": b64("n/"), "range_end": b64("n0")});
    let with_lease = contender(&gateway, 1);
    let without = json!({"name": b64("n")});
    for (id, request) in [(10, &with_lease), (20, &without)] {
        let held = keyed(id).ok("/lock/lock", request);
        assert_eq!(keyed(id).ok("/lock/lock", request)["key"], held["key"]);
        keyed(id + 1).ok("/lock/unlock", &held);
        let (_, late) = keyed(id).post("/lock/lock", request);
        assert!(late["message"].as_str().unwrap().ends_with("[place_gone]"), "{late}");
        assert_eq!(gateway.ok("/kv/range", &all)["kvs"], Value::Null);
    }
    let elected = keyed(30).ok("/election/campaign", &with_lease);
    assert_eq!(keyed(30).ok("/election/campaign", &with_lease)["leader"], elected["leader"]);
    let proclamation = |value| json!({"leader": elected["leader"], "value": b64(value)});
    for (id, value) in [(31, "old"), (32, "new"), (31, "old")] {
        keyed(id).ok("/election/proclaim", &proclamation(value));
    }
    assert_eq!(gateway.ok("/kv/range", &all)["kvs"][0]["value"], b64("new"));
    let resigned = keyed(33).ok("/election/resign", &elected);
    assert_eq!(keyed(33).ok("/election/resign", &elected), resigned);
}

#[test]
fn an_attempt_that_is_given_up_leaves_the_place_to_its_retry_under_the_same_key() {
    let (cluster, gateway) = start(1, "");
    let held = gateway.ok("/lock/lock", &contender(&gateway, 1));
    let header = format!("Idempotency-Key: {}\r\n", keys(&gateway)(1));
    let attempt = |watches| {
        let mut call = Chunks::open(cluster.endpoint(1), "/lock/lock", &header);
        call.send(json!({"name": b64("n")}));
        call.send("");
        wait_for_watches(&gateway, watches);
        call
    };
    let first = attempt(2);
    let mut retry = attempt(4);
    drop(first);
    wait_for_watches(&gateway, 2);
    gateway.ok("/lock/unlock", &held);
    retry.wait_for_success();
    wait_until_abandoned(&gateway);
    wait_for_contenders(&gateway, "1");
}
