//! A different request under a used id is refused by every protocol, and a true repeat is not.

use quorate_harness::json::{Gateway, b64};
use quorate_harness::raw::Socket;
use quorate_protocol::wire::client::{ErrorCode, Op, Put};
use serde_json::{Value, json};

use crate::etcd::{open_session, start, steady};

fn put(key: &str, value: &str) -> Value {
    json!({"key": b64(key), "value": b64(value)})
}

/// Pairs of a request and one that differs from it, as method, path and body.
fn pairs() -> Vec<[(&'static str, String, String); 2]> {
    let etcd = |path: &str, body: Value| ("POST", format!("/v3{path}"), body.to_string());
    let http = |method, path: &str, body: &str| (method, format!("/v1/kv/{path}"), body.to_owned());
    let txn = |put| etcd("/kv/txn", json!({"success": [{"request_put": put}]}));
    let user = |word| etcd("/auth/user/add", json!({"name": "ann", "password": word}));
    let grant = |id: u64, ttl| etcd("/lease/grant", json!({"ID": id, "TTL": ttl}));
    let delete = |key| etcd("/kv/deleterange", json!({"key": b64(key)}));
    vec![
        [etcd("/kv/put", put("a", "1")), etcd("/kv/put", put("b", "1"))],
        [etcd("/kv/put", put("a", "1")), etcd("/kv/put", put("a", "2"))],
        [txn(put("a", "1")), txn(put("b", "1"))],
        [delete("c"), delete("a")],
        [grant(0, 600), grant(0, 700)],
        [grant(5, 600), grant(6, 600)],
        [user("one"), user("other")],
        [http("PUT", "a", "1"), http("PUT", "b", "1")],
        [http("PUT", "t?ttl_ms=600000", "1"), http("PUT", "t?ttl_ms=700000", "1")],
        [http("POST", "a?op=append", "1"), http("POST", "a?op=append", "2")],
        [http("DELETE", "c", ""), http("DELETE", "a", "")],
    ]
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_used_key_refuses_another_request_at_every_member_and_after_a_restart() {
    let mut cluster = steady::start("");
    let members = cluster.endpoints().iter().map(|it| Gateway::at(it)).collect::<Vec<_>>();
    let session = open_session(&members[0]);
    let send = |member: &Gateway, id: usize, (method, path, body): &(&str, String, String)| {
        let keyed = member.with("Idempotency-Key", &format!("{session}/{}", id + 1));
        let (status, mut answer) = keyed.send(method, path, body).unwrap();
        answer.as_object_mut().unwrap().remove("header");
        (status, answer)
    };
    let pairs = pairs();
    let firsts = pairs.iter().enumerate().map(|(id, [first, _])| send(&members[0], id, first));
    let firsts: Vec<_> = firsts.collect();
    let all = json!({"key": b64("a"), "range_end": b64("z")});
    let data = members[0].ok("/kv/range", &all)["kvs"].take();
    for restarts in [false, true] {
        if restarts {
            cluster.quorate(&["snapshot"]).success();
            steady::restart_all(&mut cluster);
        }
        for member in &members {
            for (id, [first, other]) in pairs.iter().enumerate() {
                let (status, refusal) = send(member, id, other);
                assert_eq!(status, 400, "{other:?}: {refusal}");
                assert!(refusal["message"].as_str().unwrap().contains(" used for a"), "{refusal}");
                assert_eq!(firsts[id].0, 200, "{first:?}");
                assert_eq!(send(member, id, first), firsts[id], "{first:?}");
            }
        }
        assert_eq!(members[0].ok("/kv/range", &all)["kvs"], data);
    }
}

#[tokio::test]
async fn a_native_write_under_a_used_id_is_refused() {
    let cluster = start(1, "");
    let (mut bare, _) = Socket::in_session(cluster.endpoint(1), None).await;
    let put = |key: &'static str| Op::Put(Put { key: key.into(), ..Put::default() });
    let first = bare.ask(1, put("a")).await.unwrap();
    let refusal = bare.ask(1, put("b")).await.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::BadRequest);
    assert!(refusal.message.starts_with("id 1 of session"), "{refusal}");
    assert_eq!(bare.ask(1, put("a")).await.unwrap(), first);
}

#[test]
fn a_refused_or_repeated_put_with_a_time_to_live_leaves_no_lease() {
    let cluster = start(1, "");
    let gateway = Gateway::at(cluster.endpoint(1));
    let keyed = gateway.with("Idempotency-Key", &format!("{}/1", open_session(&gateway)));
    let put = |gateway: &Gateway, value| gateway.send("PUT", "/v1/kv/k?ttl_ms=600000", value);
    let leases = || gateway.ok("/lease/leases", &json!({}))["leases"].take();
    assert_eq!(put(&keyed.with("Content-Range", "bytes 0-1/9"), "v").unwrap().0, 400);
    assert!(leases().is_null(), "{}", leases());
    assert_eq!(put(&keyed, "v").unwrap().0, 200);
    let used = gateway.ok("/kv/range", &json!({"key": b64("k")}))["kvs"][0]["lease"].take();
    assert_eq!(put(&keyed, "v").unwrap().0, 200);
    assert_eq!(put(&keyed, "other").unwrap().0, 400);
    assert_eq!(leases(), json!([{"ID": used}]));
}
