//! What the comparison with etcd's recorded responses cannot show: steps, limits, concurrent
//! writes, and edge cases of JSON.

use quorate_core::gateway::MAX_NESTING;
use quorate_etcd::messages::{
    AuthenticateRequest, PutRequest, RangeRequest, TxnRequest, WatchRequest,
};
use quorate_etcd::{Code, Error, json};
use quorate_protocol::wire::client::Limits;
use quorate_state::kv::{Step, WriteOp};
use serde_json::{Value, json};

use crate::etcd::b64;
use crate::etcd::in_memory::InMemory;

fn put(key: &str) -> Value {
    json!({"request_put": {"key": b64(key), "value": b64("v")}})
}

fn get(key: &str) -> Value {
    json!({"request_range": {"key": b64(key)}})
}

fn everything() -> Value {
    json!({"request_range": {"key": "AA==", "range_end": "AA=="}})
}

fn if_absent(key: &str, success: &[Value], failure: &[Value]) -> Value {
    json!({"request_txn": {"compare": [{"key": b64(key)}], "success": success, "failure": failure}})
}

fn run(store: &InMemory, ops: &[Value]) -> Value {
    store.post("/kv/txn", &json!({"success": ops}))
}

#[test]
fn comparisons_in_advance_and_whole_scans_are_used_only_where_plain_steps_would_differ() {
    let old_range = json!({"request_range": {"key": "AA==", "range_end": "AA==", "revision": 1}});
    for (ops, is_needed) in [
        (vec![if_absent("a", &[put("a")], &[get("a")])], false),
        (vec![if_absent("a", &[put("a")], &[if_absent("a", &[], &[put("a")])])], false),
        (vec![put("a"), if_absent("b", &[], &[])], false),
        (vec![put("a"), old_range], false),
        (vec![put("a"), if_absent("a", &[], &[])], true),
        (vec![put("a"), everything()], true),
    ] {
        let store = InMemory::new();
        assert_eq!(run(&store, &ops)["succeeded"], true);
        let Some(WriteOp::Transaction(txn)) = store.written.take() else { panic!("{ops:?}") };
        let has_whole_scan = txn.success.iter().any(|step| matches!(step, Step::WholeScan(_)));
        assert_eq!(txn.upfront.is_some() || has_whole_scan, is_needed, "{ops:?}");
    }
}

#[test]
fn a_read_only_transaction_sees_one_revision_while_others_write() {
    for (history_bytes, uses_log) in [(1 << 20, false), (0, true)] {
        let mut store = InMemory::with_history(history_bytes);
        run(&store, &[put("a")]);
        store.after_reads = Some(WriteOp::Append { key: "a".into(), value: "+".into() });
        let response = run(&store, &[get("a"), everything(), get("a")]);
        let first = &response["responses"][0];
        assert_eq!(response["responses"], json!([first, first, first]));
        assert_eq!(
            first["response_range"]["kvs"][0]["mod_revision"],
            response["header"]["revision"]
        );
        assert_eq!(store.written.take().is_some(), uses_log);
    }
}

#[test]
fn a_range_in_a_transaction_is_not_cut_at_a_page() {
    let store = InMemory::new();
    for number in 0..1_500 {
        run(&store, &[put(&number.to_string())]);
    }
    for ops in [vec![everything()], vec![everything(), put("a")]] {
        let range = &run(&store, &ops)["responses"][0]["response_range"];
        assert_eq!(range["kvs"].as_array().unwrap().len(), 1_500);
    }
}

#[test]
fn compacting_what_the_size_limit_dropped_succeeds_once() {
    let store = InMemory::with_history(64 << 10);
    for _ in 0..2_000 {
        run(&store, &[put("a")]);
    }
    assert_eq!(store.post("/kv/range", &json!({"key": b64("a"), "revision": 5}))["code"], 11);
    let compact = || store.post("/kv/compaction", &json!({"revision": 5}));
    assert_eq!(compact(), json!({"header": {"revision": "2001"}}));
    assert_eq!(compact()["code"], 11);
}

#[test]
fn requests_beyond_a_limit_are_refused_before_anything_is_written() {
    let nested = |levels| (1..levels).fold(put("a"), |op, _| if_absent("a", &[op], &[]));
    let full = |op: Value| if_absent("a", &vec![op.clone(); 64], &vec![op; 64]);
    let sized = |key: &str, bytes: u64| {
        let value = b64(vec![0; bytes.try_into().unwrap()]);
        json!({"request_put": {"key": b64(key), "value": value}})
    };
    let most = Limits::default().value_bytes;
    let store = InMemory::new();
    for (ops, text) in [
        (vec![get("a"); 129], "too many operations"),
        (vec![if_absent("a", &vec![get("a"); 128], &[])], "too many operations"),
        (vec![nested(MAX_NESTING + 1)], "levels of nested"),
        (vec![full(get("a")); 64], "the limit is 8192"),
        (vec![full(everything()); 4], "512 ranges"),
        (vec![put(&"k".repeat(4_097))], "4097 bytes in a key"),
        (vec![sized("a", most + 1)], "request is too large"),
        (vec![sized("a", most), sized("b", most), sized("c", most)], "larger than max"),
        (vec![json!({"request_put": {}, "request_range": {}})], "only one request"),
        (vec![json!({"request_range": {"key": "AA==", "sort_target": 9}})], "invalid sort"),
        (vec![json!({"request_txn": {"compare": [{"key": "AA==", "result": 9}]}})], "result 9"),
    ] {
        let error = run(&store, &ops);
        assert!(error["message"].to_string().contains(text), "{text}: {error}");
        assert_eq!(store.written.take(), None);
    }
    for ops in [vec![get("a"); 128], vec![nested(MAX_NESTING)], vec![sized("a", most)]] {
        assert_eq!(run(&store, &ops)["succeeded"], true);
    }
}

#[test]
fn leases_last_two_seconds_at_least_and_are_listed_by_expiry() {
    let store = InMemory::new();
    let grant = |id: i64, ttl: i64| store.post("/lease/grant", &json!({"ID": id, "TTL": ttl}));
    assert_eq!(grant(-1, 60)["code"], 3);
    assert_eq!(grant(1, 60)["TTL"], "60");
    assert_eq!(grant(2, -5)["TTL"], "2");
    let chosen = &grant(0, 30)["ID"];
    let list = store.post("/lease/leases", &json!({}));
    assert_eq!(list["leases"], json!([{"ID": "2"}, {"ID": chosen}, {"ID": "1"}]));
    assert_eq!(store.post("/lease/timetolive", &json!({"ID": 1}))["TTL"], "59");
    for id in [0, -1, i64::MIN] {
        assert_eq!(store.post("/lease/timetolive", &json!({"ID": id}))["TTL"], "-1");
        assert_eq!(store.post("/lease/revoke", &json!({"ID": id}))["code"], 5);
    }
}

#[test]
fn json_may_have_nulls_unknown_fields_and_base64_in_lines() {
    let body = br#"{"key":"Zm9v\nYmFy\n","value":null,"lease":"-7","prevKv":true,"new":[{}]}"#;
    let request: PutRequest = json::decode(body).unwrap();
    assert_eq!(json::encode(&request), r#"{"key":"Zm9vYmFy","lease":"-7","prev_kv":true}"#);
    assert_eq!(json::decode(b" "), Ok(PutRequest::default()));
}

#[test]
fn invalid_json_is_refused_with_its_cause() {
    for (body, text) in [
        (r#"{"key":"#, "unexpected EOF"),
        (r#"{"key":"Zm9vY"}"#, "illegal base64 data at input byte 4"),
        (r#"{"key":"*_8="}"#, "illegal base64 data at input byte 0"),
        (r#"{"sort_order":"UP"}"#, r#"unknown value "UP" for enum etcdserverpb.RangeRequest_Sort"#),
        (r#"{"limit":"9223372036854775808"}"#, "out of range"),
        (r#"{"limit":7.587848875712e18}"#, "expected a 64-bit integer"),
        (r#"["AA=="]"#, "must be a JSON object"),
    ] {
        let error = json::decode::<RangeRequest>(body.as_bytes()).unwrap_err();
        assert_eq!(error.code, Code::InvalidArgument);
        assert!(error.message.contains(text), "{body}: {error}");
    }
}

#[test]
fn a_message_of_a_stream_may_be_split_at_any_byte() {
    let first = r#" {"create_request":{"key":"AA==","watch_id":-12,"filters":["NOPUT",1]}}"#;
    for end in 0..first.len() {
        assert_eq!(json::decode_next::<WatchRequest>(&first.as_bytes()[..end]), Ok(None), "{end}");
    }
    let both = format!("{first}{{}}");
    let (request, used) = json::decode_next::<WatchRequest>(both.as_bytes()).unwrap().unwrap();
    assert_eq!(request.create_request.unwrap().filters, [0, 1]);
    assert_eq!(used, first.len());
}

#[test]
fn a_printed_request_shows_no_password() {
    let request = AuthenticateRequest { name: "root".into(), password: "secret".into() };
    assert_eq!(format!("{request:?}"), "AuthenticateRequest { .. }");
}

#[test]
fn a_flood_of_empty_operations_is_refused_while_decoding() {
    for op in ["{}", "[]"] {
        let body = format!(r#"{{"success":[{}]}}"#, vec![op; 70_000].join(","));
        assert_eq!(json::decode::<TxnRequest>(body.as_bytes()).err(), Some(Error::TOO_MANY_OPS));
    }
}

/// etcd documents this behaviour, but inside a transaction it reports a compacted revision instead.
#[test]
fn a_negative_revision_means_the_current_one_in_a_transaction_too() {
    let range = json!({"request_range": {"key": b64("a"), "revision": -1}});
    let store = InMemory::new();
    for first in [put("a"), get("a")] {
        let response = run(&store, &[first, range.clone()]);
        assert_eq!(response["responses"][1]["response_range"]["count"], "1");
    }
}

#[test]
fn the_fields_of_an_error_are_in_etcds_order() {
    let body = quorate_etcd::json::encode_error(&quorate_etcd::Error::NO_LEADER);
    let text = "etcdserver: no leader";
    assert_eq!(body, format!(r#"{{"error":"{text}","message":"{text}","code":14}}"#));
}
