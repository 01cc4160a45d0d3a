//! What takes the space, and which locks are held.

use std::time::Duration;

use quorate_harness::json::{Gateway, b64};
use quorate_harness::raw::http;
use quorate_harness::{Cluster, wait_until};
use serde_json::{Value, json};

use super::history_and_rollback::{json, run};
use crate::quorate;

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[tokio::test]
async fn du_lists_the_largest_prefix_first_and_counts_deleted_keys_as_history() {
    let cluster = Cluster::start(quorate(), 3, "");
    let client = cluster.client().await;
    for (key, bytes) in [
        ("a/x/1", 10),
        ("a/x/2", 10),
        ("a/y/1", 5_000),
        ("top", 1),
        ("\x1b[2J/k", 400),
        ("gone/k", 2_000),
    ] {
        client.put(key, vec![b'.'; bytes]).await.unwrap();
    }
    client.delete("gone/k").await.unwrap();
    let follower = cluster.endpoint(cluster.leader().await % 3 + 1);
    let usage = json(&cluster, &format!("--endpoints {follower} du --depth 1"));
    assert_eq!(column(&usage["rows"], "prefix"), json!(["a/", "gone/", "\x1b[2J/", ""]));
    assert_eq!(column(&usage["rows"], "keys"), json!([3, 0, 1, 1]));
    assert_eq!(usage["rows"][0]["bytes"], 5_035);
    assert!(usage["rows"][1]["history_bytes"].as_u64().unwrap() > 2_000);
    let limited = json(&cluster, "du a/ --limit 1");
    assert_eq!(
        (column(&limited["rows"], "prefix"), &limited["omitted"]),
        (json!(["a/y/"]), &json!(1))
    );
    let text = run(&cluster, "du").success();
    assert!(text.contains("\\x1b[2J/") && !text.contains('\x1b'), "{text}");
    assert_eq!(run(&cluster, "du --limit 0").code, Some(2));
}

#[tokio::test]
async fn locks_and_elections_of_both_apis_are_listed_with_holders_and_waiters() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let held = client.lock("backup").holder("first").acquire().await.unwrap();
    let _leads = client.election("scheduler").campaign("host-1").await.unwrap();
    let etcd = Gateway::at(cluster.endpoint(1));
    etcd.ok("/lease/grant", &json!({"ID": "2748", "TTL": "600"}));
    etcd.ok("/lock/lock", &json!({"name": b64("/jobs"), "lease": "2748"}));
    client.put_on(2748, "ordinary/key", "").await.unwrap();
    client.put_on(2748, "lock/backup/0000000000000abc", "second").await.unwrap();

    let locks = json(&cluster, "lock --list")["locks"].clone();
    assert_eq!(column(&locks, "name"), json!(["backup", "scheduler", "/jobs"]));
    assert_eq!(column(&locks, "kind"), json!(["lock", "election", "etcd"]));
    assert_eq!(
        [&locks[0]["holder"]["value"], &locks[0]["waiters"][0]["value"]],
        ["first", "second"]
    );
    assert!(run(&cluster, "lock --list").success().contains("2748 (0000000000000abc)"));
    assert!(run(&cluster, "lease show abc").success().contains("ordinary/key"));

    // The holding time counts from the handover of the lock, even once the history no longer has
    // it.
    let held_ms =
        || json(&cluster, "lock --list")["locks"][0]["holder"]["for_ms"].as_u64().unwrap();
    wait_until("a second", || held_ms() > 1_000);
    held.release().await.unwrap();
    assert_eq!(
        column(&json(&cluster, "lock --list")["locks"], "name"),
        json!(["scheduler", "/jobs", "backup"])
    );
    client.compact(client.put("later", "").await.unwrap().revision).await.unwrap();
    let holder = &json(&cluster, "lock --list")["locks"][0]["holder"];
    assert!(holder["is_exact"] == false && holder["for_ms"].as_u64().unwrap() > 900, "{holder}");
}

#[tokio::test]
async fn all_holders_of_a_semaphore_are_listed_as_holding() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for (lease, name) in [(1, "ann"), (2, "bob"), (3, "eve")] {
        Gateway::at(cluster.endpoint(1)).ok("/lease/grant", &json!({"ID": lease, "TTL": "600"}));
        let value = format!("{name} [quorate-slots=2]");
        client.put_on(lease, format!("lock/pool/{lease:016x}"), value).await.unwrap();
    }
    let text = run(&cluster, "lock --list").success();
    let states: Vec<_> = text.lines().filter_map(|row| row.split_whitespace().nth(2)).collect();
    assert_eq!(states, ["STATE", "holds", "holds", "waits"], "{text}");
    assert!(text.contains("bob") && !text.contains("slots"), "{text}");
}

#[tokio::test]
async fn reports_of_long_names_come_in_pages_and_the_commands_join_them() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nkey_bytes = 65536\n");
    let client = cluster.client().await;
    let lease = client.lease_grant(Duration::from_secs(600)).await.unwrap().lease;
    for number in 0..24 {
        let key = format!("{number:02}{}/{lease:x}", "n".repeat(60_000));
        client.put_on(lease, key, "").await.unwrap();
    }
    for (path, list, command) in
        [("/v1/locks", "locks", "lock --list"), ("/v1/usage", "rows", "du --limit 24")]
    {
        let (_, page) = http(cluster.endpoint(1), &format!("GET {path}"), b"").unwrap();
        assert!(page.len() < 3 << 20, "{path} has {} bytes", page.len());
        let page: Value = serde_json::from_str(&page).unwrap();
        let listed = page[list].as_array().unwrap().len();
        assert_eq!([&page["next"], &page["omitted"]], [listed, 24 - listed]);
        let all = json(&cluster, command);
        let names = column(&all[list], if list == "rows" { "prefix" } else { "name" });
        let numbers = names.as_array().unwrap().iter().map(|it| &it.as_str().unwrap()[..2]);
        assert!(numbers.map(|it| it.parse::<u8>().unwrap()).eq(0..24), "{command}");
    }
    assert_eq!(json(&cluster, "du --limit 20")["omitted"], 4);
}

#[tokio::test]
async fn the_pages_of_holders_reach_every_lease() {
    let cluster = Cluster::start(quorate(), 1, "");
    let mut clients = Vec::new();
    for _ in 0..5 {
        let client = cluster.client().await;
        let grants = (0..820).map(|_| client.lease_grant(Duration::from_secs(600)));
        futures_util::future::try_join_all(grants).await.unwrap();
        clients.push(client);
    }
    let page = |skip: &str| {
        let request = format!("GET /v1/holders?skip={skip}");
        serde_json::from_str::<Value>(&http(cluster.endpoint(1), &request, b"").unwrap().1).unwrap()
    };
    let first = page("0");
    let second = page(first["next"].as_str().unwrap());
    let rows = [&first, &second].map(|it| it["holders"].as_array().unwrap().len());
    assert_eq!(first["omitted"], rows[1]);
    assert_eq!((rows[0] + rows[1], &second["next"]), (4_100, &Value::Null));
}

#[tokio::test]
async fn a_refusal_quotes_little_of_a_long_parameter() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let request = format!("GET /v1/usage?{}=1", "x".repeat(30_000));
    let (status, body) = http(cluster.endpoint(1), &request, b"").unwrap();
    assert!(status == 400 && body.len() < 3_000 && body.contains("it takes `prefix`"), "{body}");
}

#[tokio::test]
async fn a_token_with_a_prefix_learns_nothing_about_other_keys() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let lease = client.lease_grant(Duration::from_secs(600)).await.unwrap().lease;
    for name in ["mine", "secret"] {
        client.put_on(lease, format!("{name}/{lease:x}"), "").await.unwrap();
    }
    run(&cluster, "auth init --out DIR/root").success();
    run(
        &cluster,
        "--token-file DIR/root token create app --role writer --prefix mine/ --out DIR/app",
    )
    .success();
    for line in ["du", "lock --list"] {
        let text = run(&cluster, &format!("--token-file DIR/app {line}")).success();
        assert!(text.contains("mine") && !text.contains("secret"), "{text}");
        assert_eq!(run(&cluster, line).code, Some(77));
    }
    assert_eq!(json(&cluster, "--token-file DIR/app du")["total"]["keys"], 1);
    let token = std::fs::read_to_string(cluster.dir.path().join("app")).unwrap();
    let http =
        Gateway::at(cluster.endpoint(1)).with("authorization", &format!("Bearer {}", token.trim()));
    assert_eq!(http.get("/v1/history?key=mine/a").0, 200);
    assert_eq!(http.get("/v1/history?key=secret/a").0, 403);
    assert_eq!(
        run(&cluster, "--token-file DIR/app rollback --prefix s --to 1 --yes").code,
        Some(77)
    );
}

#[test]
fn history_has_the_times_also_at_a_node_with_few_connections() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nconnections = 2\n");
    run(&cluster, "put k first").success();
    let history = run(&cluster, "history k --json");
    let answer: Value = serde_json::from_str(&history.success()).unwrap();
    assert_eq!(answer["changes"][0]["revision"], 2);
    assert!(answer["changes"][0]["time"].is_string(), "{answer}");
}
