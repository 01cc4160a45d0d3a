//! The services `quorate.Session` and `quorate.Retry`.

use quorate_etcd::messages::{PutResponse, Session, SessionRequest};

use super::client::{Grpc, Status, code, entry};
use crate::etcd::rights::{create, require_tokens};
use crate::etcd::users::{enable, log_in};
use crate::etcd::{Gateway, start, steady};

async fn open(node: &Grpc) -> Result<Session, Status> {
    node.start("/quorate.Session/Open", &()).only().await
}

async fn renew(node: &Grpc, id: u64) -> Result<(), Status> {
    node.start("/quorate.Session/Renew", &SessionRequest { id }).only().await
}

async fn close(node: &Grpc, id: u64) -> Result<(), Status> {
    node.start("/quorate.Session/Close", &SessionRequest { id }).only().await
}

async fn retry(node: &Grpc) -> Result<PutResponse, Status> {
    node.start("/quorate.Retry/Put", &entry("a", 1)).only().await
}

fn keyed(node: &Grpc, session: Session, id: u64) -> Grpc {
    node.with("idempotency-key", &format!("{}/{id}", session.id))
}

#[track_caller]
fn assert_cause<T>(result: Result<T, Status>, words: &str, cause: &str) {
    let (code, text) = result.err().unwrap();
    assert!(code == 9 && text.contains(words) && text.ends_with(cause), "{code}: {text}");
}

#[tokio::test]
async fn any_node_opens_renews_and_closes_a_session_and_answers_a_retry() {
    let cluster = steady::start("");
    for (round, address) in (1..).zip(cluster.endpoints()) {
        let node = Grpc::at(&address).await;
        let other = Grpc::at(cluster.endpoint(round % 3 + 1)).await;
        let session = open(&node).await.unwrap();
        assert_eq!((session.ttl_ms, session.window), (60_000, 1_024));
        let first = keyed(&node, session, 1).put("a", 1).await.unwrap();
        let second = retry(&keyed(&other, session, 1)).await.unwrap();
        assert_eq!(first.header.unwrap().revision, second.header.unwrap().revision);
        assert_eq!(code(retry(&other).await), 3, "a retry without a key");
        assert_eq!(node.everything().await.unwrap().kvs[0].version.cast_unsigned(), round);
        renew(&other, session.id).await.unwrap();
        close(&node, session.id).await.unwrap();
        close(&other, session.id).await.unwrap();
        assert_cause(renew(&other, session.id).await, "has expired", " [session_expired]");
        assert_eq!((code(renew(&node, 0).await), code(close(&node, 0).await)), (3, 3));
    }
}

#[tokio::test]
async fn an_expired_session_and_a_forgotten_reply_are_told_apart() {
    let cluster = start(1, "[limits]\nwindow = 2\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let session = open(&node).await.unwrap();
    for id in 1..=session.window + 1 {
        keyed(&node, session, id).put("a", 1).await.unwrap();
    }
    retry(&keyed(&node, session, 2)).await.unwrap();
    assert_cause(retry(&keyed(&node, session, 1)).await, "exceeded its window", " [stale_request]");
    close(&node, session.id).await.unwrap();
    assert_cause(retry(&keyed(&node, session, 2)).await, "has expired", " [session_expired]");
    assert_eq!(node.everything().await.unwrap().kvs[0].version, 3);
}

#[tokio::test]
async fn a_tenth_of_the_sessions_is_left_to_websockets() {
    let cluster = start(1, "[limits]\nsessions = 10\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    for _ in 0..9 {
        open(&node).await.unwrap();
    }
    let (code, text) = open(&node).await.unwrap_err();
    assert!(code == 8 && text.contains("9 sessions"), "{code}: {text}");
}

/// Checks that a session needs a valid token, and accepts only the token that opened it.
async fn check_owner(node: &Grpc, owner: &str, other: &str) {
    let owner = node.with("token", owner);
    let other = node.with("token", other);
    let session = open(&owner).await.unwrap();
    for (stranger, refusal) in [(node.clone(), 3), (node.with("token", "wrong"), 16)] {
        assert_eq!(code(open(&stranger).await), refusal);
        assert_eq!(code(renew(&stranger, session.id).await), refusal);
        assert_eq!(code(close(&stranger, session.id).await), refusal);
        assert_eq!(code(retry(&keyed(&stranger, session, 1)).await), refusal);
    }
    assert_cause(renew(&other, session.id).await, "another token", " [session_expired]");
    assert_cause(close(&other, session.id).await, "another token", " [session_expired]");
    assert_eq!(code(retry(&keyed(&owner, session, 1)).await), 7, "a key outside `app/`");
    keyed(&owner, session, 2).put("app/a", 1).await.unwrap();
    renew(&owner, session.id).await.unwrap();
    close(&owner, session.id).await.unwrap();
}

#[tokio::test]
async fn a_session_belongs_to_its_token() {
    let cluster = start(1, "");
    let root = require_tokens(&cluster);
    check_owner(&Grpc::at(cluster.endpoint(1)).await, &create(&cluster, "writer"), &root).await;
}

#[tokio::test]
async fn a_session_belongs_to_its_user() {
    let cluster = start(1, "");
    let gateway = Gateway::at(cluster.endpoint(1));
    enable(&gateway);
    let node = Grpc::at(cluster.endpoint(1)).await;
    check_owner(&node, &log_in(&gateway, "ann"), &log_in(&gateway, "root")).await;
}
