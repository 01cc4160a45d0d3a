//! The pace of the cluster's clock on real nodes. The simulator checks the bounds themselves; these
//! tests count entries and compare the clock with itself, so that a busy machine cannot fail them.

use std::time::{Duration, Instant};

use quorate_harness::json::{Gateway, b64};
use quorate_harness::proxy::{Delay, Rules, Way};
use quorate_harness::wait_until;
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::{start, steady};

fn number(text: &Value) -> u64 {
    text.as_str().map_or(0, |text| text.parse().unwrap())
}

#[tokio::test]
async fn a_lease_ends_on_time_while_another_is_renewed_over_slow_links() {
    let cluster = steady::with_proxies();
    let leader = cluster.leader().await;
    let rules = Rules { delay: Delay::Fixed(Duration::from_millis(100)), ..Rules::default() };
    for other in (1..=3).filter(|other| *other != leader) {
        cluster.net().set(Way::nodes(leader, other), rules.clone());
        cluster.net().set(Way::nodes(other, leader), rules.clone());
    }
    let gateway = Gateway::at(cluster.endpoint(leader));
    gateway.ok("/lease/grant", &json!({"ID": 1, "TTL": 600}));
    let asked = Instant::now();
    gateway.ok("/lease/grant", &json!({"ID": 2, "TTL": 6}));
    gateway.ok("/kv/put", &json!({"key": b64("holder"), "lease": 2}));
    let holder = json!({"key": b64("holder"), "serializable": true});
    // Each renewal takes at least 200 ms, so 40 of them take 8 s however busy the machine is.
    let renewals = (1..=40).find(|_| {
        gateway.ok("/lease/keepalive", &json!({"ID": 1}));
        gateway.ok("/kv/range", &holder)["kvs"].is_null()
    });
    assert!(renewals.is_some(), "a lease of 6 s is there after {:?}", asked.elapsed());
    assert!(asked.elapsed() >= Duration::from_secs(6), "it ended early");
}

#[test]
fn renewals_that_come_together_share_entries() {
    let cluster = start(1, "");
    let gateway = Gateway::at(cluster.endpoint(1));
    gateway.ok("/lease/grant", &json!({"ID": 1, "TTL": 600}));
    let index = || number(&gateway.ok("/maintenance/status", &json!({}))["raftIndex"]);
    let before = index();
    let mut stream = Chunks::open(cluster.endpoint(1), "/lease/keepalive", "");
    stream.send(json!({"ID": 1}).to_string().repeat(1_000));
    (0..1_000).for_each(|_| assert_eq!(stream.result()["TTL"], "600"));
    wait_until("the entries are committed", || index() > before);
    assert!(index() - before < 100, "{} entries for 1,000 renewals", index() - before);
}
