//! Moving in from etcd, and back: `restore`, `migrate`, `backup save --format etcd` and `import`.

use quorate_harness::{Cluster, Setup};
use serde_json::{Value, json};

use crate::etcd::{Gateway, b64, quorate};

mod certificates;
mod checks;
mod etcd;
mod files;
mod hosts;
mod import;
mod interrupted_tools;
mod logins;
mod migrate;
mod predictions;
mod runbooks;
mod seeded_steps;
mod takeover;

fn number(value: &Value) -> u64 {
    value.as_str().map_or(0, |digits| digits.parse().unwrap())
}

fn put(store: &Gateway, key: &str, value: impl AsRef<[u8]>, lease: u64) -> u64 {
    let request = json!({"key": b64(key), "value": b64(value), "lease": lease});
    number(&store.ok("/kv/put", &request)["header"]["revision"])
}

fn everything(revision: u64) -> Value {
    json!({"key": b64("\0"), "range_end": b64("\0"), "revision": revision})
}

fn revision(store: &Gateway) -> u64 {
    number(&store.ok("/kv/range", &json!({"key": b64("none")}))["header"]["revision"])
}

/// Writes keys, deletes and leases, with a compaction among them. Returns its revision.
fn fill(store: &Gateway) -> u64 {
    for (lease, seconds) in [(7, 600), (8, 900), (9, 700)] {
        store.ok("/lease/grant", &json!({"ID": lease, "TTL": seconds}));
    }
    let round = |round: usize| {
        for key in 0..20 {
            put(store, &format!("k/{key:02}"), "v".repeat(key * key * round), [0, 7, 9][key % 3]);
        }
        store.ok("/kv/deleterange", &json!({"key": b64("k/05"), "range_end": b64("k/08")}));
    };
    round(1);
    put(store, "large", vec![1; 1_000_000], 0);
    let compacted = put(store, "k/01", "at the compaction", 7);
    round(2);
    store.ok("/kv/compaction", &json!({"revision": compacted, "physical": true}));
    store.ok("/lease/revoke", &json!({"ID": 9}));
    let both = ["t/b", "t/a"].map(|key| json!({"request_put": {"key": b64(key)}}));
    store.ok("/kv/txn", &json!({"success": both}));
    compacted
}

/// Adds `root`, and `ann` who may use `k/`, and requires logins.
fn add_users(store: &Gateway) {
    let auth = |path: &str, request| store.ok(&format!("/auth/{path}"), &request);
    let keys = json!({"permType": "READWRITE", "key": b64("k/"), "range_end": b64("k0")});
    for (user, role) in [("root", "root"), ("ann", "keys")] {
        auth("user/add", json!({"name": user, "password": format!("{user}'s word")}));
        auth("role/add", json!({"name": role}));
        auth("user/grant", json!({"user": user, "role": role}));
    }
    auth("role/grant", json!({"name": "keys", "perm": keys}));
    auth("enable", json!({}));
}

fn log_in(store: &Gateway, user: &str) -> Gateway {
    let login = json!({"name": user, "password": format!("{user}'s word")});
    store.with("Authorization", store.ok("/auth/authenticate", &login)["token"].as_str().unwrap())
}

/// What clients can see from revision `first` on: keys then and now, all events, and the leases.
fn contents(store: &Gateway, first: u64) -> Value {
    let now = revision(store);
    let keys =
        [first, now].map(|revision| store.ok("/kv/range", &everything(revision))["kvs"].take());
    let mut watch = everything(0);
    watch["start_revision"] = first.into();
    watch["prev_kv"] = true.into();
    let mut responses = store.stream("/watch", &json!({"create_request": watch}));
    let mut events: Vec<Value> = Vec::new();
    while events.last().is_none_or(|last| number(&last["kv"]["mod_revision"]) < now) {
        let response = responses.next().unwrap()["result"].take();
        assert!(response.is_object() && response["canceled"] != true, "{response}");
        events.extend(response["events"].as_array().into_iter().flatten().cloned());
    }
    let listed = store.ok("/lease/leases", &json!({}));
    let mut leases: Vec<_> = listed["leases"].as_array().into_iter().flatten().collect();
    leases.sort_by_key(|lease| number(&lease["ID"]));
    let time = |lease: &&Value| store.ok("/lease/timetolive", lease)["grantedTTL"].take();
    let times: Vec<_> = leases.iter().map(time).collect();
    json!({"revision": now, "keys": keys, "events": events, "leases": leases, "times": times})
}

#[track_caller]
fn assert_same(one: &Value, other: &Value) {
    for (name, part) in one.as_object().unwrap() {
        assert!(
            other[name] == *part,
            "the {name} differ: {:.600} {:.600}",
            part.to_string(),
            other[name].to_string()
        );
    }
}

fn restored(size: u64, args: &[&str]) -> (Cluster, Gateway) {
    let mut cluster = Setup::new(quorate(), size).prepare();
    cluster.quorate(&[&["restore"], args].concat()).success();
    cluster.start_all();
    let gateway = Gateway::at(cluster.endpoint(size));
    gateway.wait_until_healthy();
    (cluster, gateway)
}
