//! Counters over HTTP.

use quorate_harness::wait_for;

use super::raw_client::{Answer, ask};
use super::*;

async fn start() -> Cluster {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    cluster
}

fn increment(cluster: &Cluster, query: &str, headers: &[(&str, &str)]) -> Answer {
    ask(cluster.endpoint(1), "POST", &format!("/v1/kv/n?op=increment{query}"), headers, "")
}

#[tokio::test]
async fn an_increment_adds_its_amount_or_changes_nothing() {
    let cluster = start().await;
    assert_eq!(increment(&cluster, "", &[]).json()["number"], 1);
    let second = increment(&cluster, "&by=-8", &[]).json();
    assert_eq!((&second["number"], &second["revision"]), (&(-7).into(), &3.into()));
    for (query, status, why) in [
        ("&by=1.5", 400, "must be an integer"),
        ("&by=-99999999999999999999", 400, "too large"),
        ("&by=-9223372036854775808", 400, "bad_request"),
        ("&ttl=60000", 400, "`ttl_ms`"),
        ("&ttl_ms=999", 400, "must be from 1000"),
        ("&if_mod_revision=2", 412, "mod_revision is 3"),
        ("&if_mod_revision=2&ttl_ms=60000", 412, "mod_revision is 3"),
    ] {
        let answer = increment(&cluster, query, &[]);
        assert!(answer.status == status && answer.body.contains(why), "{query}: {answer:?}");
    }
    for (path, why) in [("n?op=increment", "takes no body"), ("n?op=append&by=5", "`by`")] {
        let answer = ask(cluster.endpoint(1), "POST", &format!("/v1/kv/{path}"), &[], "5");
        assert!(answer.status == 400 && answer.body.contains(why), "{path}: {answer:?}");
    }
    assert_eq!(increment(&cluster, "&if_mod_revision=3&ttl_ms=60000", &[]).json()["number"], -6);
    let metrics = ask(cluster.endpoint(1), "GET", "/metrics", &[], "").body;
    let counts_five = |line: &str| {
        line.contains("=\"increment\"") && line.contains("=\"ok\"") && line.ends_with(" 5")
    };
    assert!(metrics.lines().any(counts_five), "{metrics}");
}

#[tokio::test]
async fn a_counter_expires_counted_from_its_creation() {
    let cluster = start().await;
    let store = cluster.client().await.store();
    assert_eq!(increment(&cluster, "&by=5&ttl_ms=1000", &[]).json()["number"], 5);
    let starts_again =
        async || (increment(&cluster, "&ttl_ms=600000", &[]).json()["number"] == 1).then_some(());
    wait_for("a new counter", TIMEOUT, starts_again).await;
    assert_ne!(store.get("n").await.unwrap().unwrap().lease, 0);
    let leases = store.client().leases().await.unwrap();
    assert_eq!(leases.len(), 1, "an increment keeps no lease of its own: {leases:?}");
}

#[tokio::test]
async fn a_repeated_increment_counts_once() {
    let cluster = start().await;
    let session = ask(cluster.endpoint(1), "POST", "/v1/session", &[], "").json()["session"].take();
    for (id, query) in (1..).zip(["&ttl_ms=600000", "&ttl_ms=600000", ""]) {
        let key = format!("{session}/{id}");
        let send = |query| increment(&cluster, query, &[("Idempotency-Key", &key)]);
        let first = send(query).json();
        assert_eq!(first["number"], id);
        assert_eq!(send(query).json(), first);
        assert_eq!(send("&ttl_ms=700000").status, 400, "another request under the same id");
    }
    assert_eq!(ask(cluster.endpoint(1), "GET", "/v1/kv/n", &[], "").body, "3");
}
