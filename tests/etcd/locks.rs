//! Locks and elections.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_harness::wait_until;
use serde_json::{Value, json};

use crate::chunks::Chunks;
use crate::gateway::{Gateway, b64};
use crate::streams::wait_for_watches;
use crate::watches::{put, start};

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
fn a_lock_has_one_holder_across_all_nodes() {
    let (cluster, _) = start(3, "");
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
    let (cluster, _) = start(3, "");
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
