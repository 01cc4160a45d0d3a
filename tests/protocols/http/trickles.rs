//! Input that has begun must go on. One byte now and then keeps no buffer.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_harness::grpc::{Grpc, RANGE, WATCH, framed};
use tokio::time::timeout;

use super::*;

/// Sends `start`, and then a byte each second, until the node's answers contain `expected`.
fn trickle(address: &str, start: &str, expected: &str) {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    socket.write_all(start.as_bytes()).unwrap();
    let mut answers = Vec::new();
    for _ in 0..60 {
        let read = socket.read_to_end(&mut answers);
        let answers = String::from_utf8_lossy(&answers);
        if answers.contains(expected) {
            return;
        }
        assert!(read.is_err_and(|it| it.kind() == ErrorKind::WouldBlock), "{start}: {answers}");
        // The node may have closed the connection just now, which the next read shows.
        let _ = socket.write_all(b"a");
    }
    panic!("still open: {start}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_head_or_a_body_that_trickles_is_ended() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let second_head =
        "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\nGET /healthz HTTP/1.1\r\nX: ";
    let body = |request: &str| {
        format!("{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 999\r\n\r\n{{\"")
    };
    std::thread::scope(|scope| {
        scope.spawn(|| trickle(address, second_head, " 408 "));
        for request in ["PUT /v1/kv/a", "POST /v3/kv/put", "POST /v3/watch"] {
            scope.spawn(move || trickle(address, &body(request), "less than 1 KiB"));
        }
    });
}

#[tokio::test]
async fn a_grpc_message_that_trickles_is_ended() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let trickle = async |method| {
        // Any stream's progress counts for the whole connection, so each call has its own.
        let node = Grpc::at(cluster.endpoint(1)).await;
        let mut call = node.open(method).sending(framed(&[0; 999])[..6].to_vec(), false);
        for _ in 0..60 {
            if let Ok(ended) = timeout(Duration::from_secs(1), call.message()).await {
                let (code, text) = ended.unwrap_err();
                return assert!(code == 4 && text.contains("less than 1 KiB"), "{code} {text}");
            }
            call = call.offering(vec![0].into());
        }
        panic!("still open: {method}");
    };
    tokio::join!(trickle(RANGE), trickle(WATCH));
}
