//! A transaction with a range at a given revision appears to run at a single moment. This holds
//! whatever another client does between the read of that range and the transaction's entry in the
//! log.

use quorate_harness::json::b64;
use quorate_state::kv::WriteOp;
use serde_json::{Value, json};

use crate::etcd::in_memory::InMemory;

/// A store at revision 3, in which another client's write follows every read.
fn racing(write: WriteOp) -> InMemory {
    let mut store = InMemory::new();
    for value in ["old", "new"] {
        store.post("/kv/put", &json!({"key": b64("t"), "value": b64(value)}));
    }
    store.after_reads = Some(write);
    store
}

fn read_at(revision: u64) -> Value {
    json!({"request_range": {"key": b64("t"), "revision": revision}})
}

fn put() -> Value {
    json!({"request_put": {"key": b64("u")}})
}

fn has_put(mut store: InMemory) -> bool {
    store.after_reads = None;
    store.post("/kv/range", &json!({"key": b64("u")}))["count"] == "1"
}

fn write_of_t() -> WriteOp {
    WriteOp::Put { key: "t".into(), value: "newest".into(), return_previous: false, lease: 0 }
}

#[test]
fn a_revision_that_the_comparison_has_seen_is_not_in_the_future() {
    let store = racing(write_of_t());
    let compare = json!({"key": b64("t"), "target": "MOD", "mod_revision": 4});
    let txn = store.post("/kv/txn", &json!({"compare": [compare], "success": [read_at(4), put()]}));
    assert_eq!(txn["responses"][0]["response_range"]["kvs"][0]["value"], b64("newest"), "{txn}");
    assert!(has_put(store));
}

#[test]
fn a_revision_that_is_still_in_the_future_fails_the_transaction() {
    let store = racing(write_of_t());
    let txn = store.post("/kv/txn", &json!({"success": [put(), read_at(5)]}));
    assert_eq!(txn["message"], "etcdserver: mvcc: required revision is a future revision");
    assert!(!has_put(store));
}

#[test]
fn a_compaction_that_precedes_the_transaction_fails_it() {
    let store = racing(WriteOp::Compact { revision: 3 });
    let txn = store.post("/kv/txn", &json!({"success": [read_at(2), put()]}));
    assert_eq!(txn["message"], "etcdserver: mvcc: required revision has been compacted");
    assert!(!has_put(store));
}

#[test]
fn a_reading_transaction_does_not_mix_an_old_comparison_with_a_newer_compaction() {
    let store = racing(write_of_t());
    store.post("/kv/compaction", &json!({"revision": 3}));
    let compare = json!({"key": b64("t"), "target": "VALUE", "value": b64("new")});
    let txn = store.post("/kv/txn", &json!({"compare": [compare], "success": [read_at(2)]}));
    assert_eq!(txn["succeeded"], Value::Null, "the log sees the newest value: {txn}");
    assert!(txn["header"].is_object(), "{txn}");
}

#[test]
fn a_serializable_transaction_learns_of_a_compaction_without_the_log() {
    let store = racing(write_of_t());
    store.post("/kv/compaction", &json!({"revision": 3}));
    let mut reads = [read_at(0), read_at(2)];
    reads.iter_mut().for_each(|read| read["request_range"]["serializable"] = true.into());
    let txn = store.post("/kv/txn", &json!({"success": reads}));
    assert_eq!(txn["message"], "etcdserver: mvcc: required revision has been compacted");
    assert_eq!(store.written.take(), None, "it made no write");
}
