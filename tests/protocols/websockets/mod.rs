//! What a node does with plain sockets, without a client that retries or follows redirects.

use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use quorate_harness::disk::Shim;
use quorate_harness::ops::put;
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{Append, Consistency, Get, Op, Success};
use tokio_tungstenite::tungstenite::Message;

use crate::{STEADY, quorate};

mod limits;
mod other_libraries;
mod unknown_peers;

/// A socket with a new session at whichever of these nodes leads.
async fn at_leader(cluster: &Cluster, among: &[u64]) -> (Socket, u64) {
    wait_for("a session at the leader", TIMEOUT, async || {
        for id in among {
            let Ok(mut socket) = Socket::connect(cluster.endpoint(*id)).await else { continue };
            if let Ok(session) = socket.hello(None).await {
                return Some((socket, session));
            }
        }
        None
    })
    .await
}

fn append(key: &str, value: &str) -> Op {
    Op::Append(Append { key: key.to_owned().into(), value: value.to_owned().into() })
}

fn get(key: &str, consistency: Consistency) -> Op {
    Op::Get(Get { key: key.to_owned().into(), consistency, ..Get::default() })
}

fn value(success: &Success) -> Option<String> {
    match success {
        Success::Get { entry, .. } => {
            entry.as_ref().map(|entry| String::from_utf8_lossy(&entry.value).into_owned())
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn pipelined_requests_after_hello_are_all_answered() {
    let cluster = Cluster::start(quorate(), 3, STEADY);
    cluster.leader().await;
    cluster.settled().await;
    for id in cluster.ids() {
        let mut socket = Socket::connect(cluster.endpoint(id)).await.unwrap();
        let mut requests = vec![(0, Op::Hello(Default::default()))];
        requests.extend((1..=3_000).map(|id| (id, append("many", "y"))));
        socket.send(&requests).await;
        let welcome = socket.reply(0).await;
        let mut executed = 0;
        for id in 1..=3_000 {
            let reply = socket.reply(id).await;
            assert_eq!(reply.is_ok(), welcome.is_ok());
            executed += u64::from(reply.is_ok());
        }
        if executed > 0 {
            let read = socket.ask(4_000, get("many", Consistency::Linearizable)).await.unwrap();
            assert_eq!(value(&read).map(|value| value.len()), Some(3_000));
        }
    }
}

/// Even a single node must not answer before its own sync, and many proposals share one sync.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn no_write_is_answered_before_its_sync_and_many_share_one() {
    let cluster = Setup::new(quorate(), 1).disk_faults(Shim::compile().unwrap()).start();
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    let disk = cluster.disk(1);
    disk.stall(true);
    let before = disk.done().syncs;
    let requests: Vec<_> = (1..=1_000).map(|id| (id, append("key", "z"))).collect();
    socket.send(&requests).await;
    let early = tokio::time::timeout(Duration::from_millis(200), socket.reply(1)).await;
    assert!(early.is_err(), "answered before its sync");
    disk.stall(false);
    for id in 1..=1_000 {
        assert!(socket.reply(id).await.is_ok());
    }
    let syncs = disk.done().syncs - before;
    assert!(syncs < 50, "{syncs} syncs for 1,000 writes");
}

/// Requests that precede the malformed one in a message are answered before the connection closes.
#[tokio::test]
async fn requests_before_a_malformed_one_are_answered() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    let mut frame = bytes::BytesMut::new();
    quorate_protocol::wire::client::encode_request(&mut frame, 1, &append("key", "kept"), 0);
    frame.extend_from_slice(&[0xc1]);
    socket.inner.send(Message::binary(frame.freeze())).await.unwrap();
    assert!(socket.reply(1).await.is_ok());
    assert_eq!(socket.closed().await.unwrap().0, 1007);
}
