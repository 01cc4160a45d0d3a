//! Single calls: their messages, metadata and errors.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::join_all;
use prost::Message;
use quorate_etcd::messages::{PutResponse, SnapshotResponse};
use quorate_harness::Setup;

use super::client::{Grpc, PUT, code, entry, framed};
use crate::etcd::{Gateway, quorate, start, steady};

#[tokio::test]
async fn more_calls_than_slots_each_run_once_through_any_node() {
    let cluster = steady::start("[limits]\nhttp_requests = 64\nwindow = 64\n");
    for (done, address) in (1..).zip(cluster.endpoints()) {
        let node = Grpc::at(&address).await;
        let puts = join_all((0..150).map(|_| node.put("a", 300))).await;
        assert_eq!(puts.into_iter().find_map(Result::err), None);
        assert_eq!(node.everything().await.unwrap().kvs[0].version, done * 150);
    }
}

#[tokio::test]
async fn a_message_may_span_any_number_of_frames() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let mut call = node.open(PUT);
    for byte in framed(&entry("a", 3).encode_to_vec()) {
        call = call.sending(vec![byte], false);
    }
    call.sending(Vec::new(), true).only::<PutResponse>().await.unwrap();
    node.put("b", 1_500_000).await.unwrap();
    let entries = node.everything().await.unwrap().kvs;
    assert!(entries[0].value == vec![7; 3] && entries[1].value == vec![7; 1_500_000]);
}

#[tokio::test]
async fn a_bad_call_names_its_cause_and_writes_nothing() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let good = framed(&entry("a", 1).encode_to_vec());
    let body = |bytes: &[u8]| node.open(PUT).sending(bytes.to_vec(), true);
    let header = |name, value| node.with(name, value).start(PUT, &entry("a", 1));
    for (call, code, text) in [
        (node.start("/etcdserverpb.KV/Unknown", &()), 12, "unknown method"),
        (node.start("/100%", &()), 12, "/100%25"),
        (header("grpc-encoding", "zstd"), 12, "compressed"),
        (header("grpc-timeout", "soon"), 13, "grpc-timeout"),
        (header("grpc-timeout", "0n"), 4, "deadline"),
        (header("idempotency-key", "once"), 3, "SESSION/ID"),
        (body(&[&[1], &good[1..]].concat()), 12, "compressed"),
        (body(&[]), 13, "exactly one"),
        (body(&good.repeat(2)), 13, "exactly one"),
        (body(&good[..3]), 13, "incomplete"),
        (body(&good[..8]), 13, "incomplete"),
        (body(&framed(&[0xff])), 3, "decode"),
        (body(&[0, 0xff, 0xff, 0xff, 0xff]), 8, "larger than max (4294967295 vs. 2097152)"),
        (node.start(PUT, &entry("a", 1_600_000)), 3, "request is too large"),
        (node.start("/etcdserverpb.Auth/Authenticate", &entry("a", 70_000)), 8, "vs. 65536"),
    ] {
        let status = call.status().await;
        assert!(status.0 == code && status.1.contains(text), "{status:?} instead of {text}");
    }
    assert_eq!(header("content-type", "application/json").head.await.unwrap().status(), 403);
    assert_eq!(node.everything().await.unwrap().count, 0);
    assert_eq!(code(node.with("grpc-timeout", "99999999H").put("a", 1).await), 0);
}

#[tokio::test]
async fn a_request_may_be_compressed_but_not_beyond_the_limit() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await.with("grpc-encoding", "gzip");
    let packed = |bytes| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&entry("a", bytes).encode_to_vec()).unwrap();
        [&[1], &framed(&encoder.finish().unwrap())[1..]].concat()
    };
    let put =
        async |message| code(node.open(PUT).sending(message, true).only::<PutResponse>().await);
    assert_eq!(put(packed(3_000_000)).await, 8);
    let mut lying = packed(3_000_000);
    lying.last_chunk_mut().unwrap().clone_from(&100_u32.to_le_bytes());
    assert_eq!(put(lying).await, 13);
    assert_eq!(put(packed(1_000_000)).await, 0);
    let stored = &node.everything().await.unwrap().kvs[0];
    assert_eq!((stored.version, stored.value.len()), (1, 1_000_000));
}

#[tokio::test]
async fn a_write_with_an_idempotency_key_runs_once() {
    let cluster = start(1, "");
    let (_, opened) = Gateway::at(cluster.endpoint(1)).send("POST", "/v1/session", "").unwrap();
    let node = Grpc::at(cluster.endpoint(1)).await;
    let keyed = node.with("idempotency-key", &format!("{}/1", opened["session"]));
    assert_eq!(keyed.put("a", 1).await, keyed.put("a", 1).await);
    assert_eq!(node.everything().await.unwrap().kvs[0].version, 1);
}

#[tokio::test]
async fn a_token_counts_for_its_own_call_and_is_never_logged() {
    let cluster = start(1, "[log]\nlevel = \"trace\"\n");
    let token = cluster.quorate(&["auth", "init"]).trimmed().success();
    let node = Grpc::at(cluster.endpoint(1)).await;
    assert_eq!(code(node.with("token", &token).put("a", 1).await), 0);
    assert_eq!(code(node.with("authorization", &format!("Bearer {token}")).put("a", 1).await), 0);
    assert_eq!(code(node.with("token", "wrong").put("a", 1).await), 16);
    assert_eq!(code(node.put("a", 1).await), 3);
    let log = cluster.log(1);
    assert!(!log.contains(&token) && !log.contains("StreamId"));
}

#[tokio::test]
async fn a_snapshot_has_the_length_that_etcdctl_expects_and_can_be_restored() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    node.put("a", 1_500_000).await.unwrap();
    let mut call = node.start("/etcdserverpb.Maintenance/Snapshot", &());
    let mut bytes = Vec::new();
    while let Ok(response) = call.next::<SnapshotResponse>().await {
        bytes.extend(response.blob);
    }
    assert_eq!(bytes.len() % 512, 32);
    let file = cluster.dir.path().join("snapshot.db");
    std::fs::write(&file, bytes).unwrap();
    let mut restored = Setup::new(quorate(), 1).prepare();
    restored.quorate(&["restore", file.to_str().unwrap()]).success();
    restored.start_node(1);
    Gateway::at(restored.endpoint(1)).wait_until_healthy();
    let entries = Grpc::at(restored.endpoint(1)).await.everything().await.unwrap().kvs;
    assert!(entries[0].value == vec![7; 1_500_000]);
}
