//! Single commands wait for as few replies as possible.

use std::time::Duration;

use quorate_harness::proxy::{Delay, Party, Way};
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, wait_for};
use quorate_protocol::wire::client::{ErrorCode, Grant, Mode, Op};

use super::{Relay, TIMEOUT, Three, append};
use crate::quorate;

const HELLO: &str = "quorate-hello";

/// No session expires within a test.
const LASTING: &str = "[session]\nttl_ms = 3_600_000\n";

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn commands_end_their_sessions_at_a_leader_and_at_a_follower() {
    let three = Three::with_raft_settings(LASTING).await;
    three.move_apart().await;
    three.served(Some(0), Relay::Near).await;
    for node in [three.leader, three.follower] {
        // Delay the link, so that the command exits before its `bye` arrives.
        let way = Way::new(Party::Clients, Party::Node(node));
        let delay = Delay::Fixed(Duration::from_millis(20));
        three.cluster.net().change(way, |rules| rules.delay = delay);
        for line in ["put a 1", "incr a", "append log x", "del a", "lease grant 60s"] {
            let at = ["--endpoints", three.cluster.endpoint(node)];
            three.cluster.quorate(&line.split(' ').chain(at).collect::<Vec<_>>()).success();
        }
    }
    assert_eq!(three.cluster.quorate(&["get", "log"]).success().trim(), "xx");
    wait_for("no session", TIMEOUT, async || {
        three.cluster.status(three.leader).await.filter(|status| status.sessions == 0)
    })
    .await;
}

#[tokio::test]
async fn a_bye_that_arrives_with_the_end_of_the_connection_is_executed() {
    let cluster = Cluster::start(quorate(), 1, LASTING);
    cluster.leader().await;
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), None).await;
    cluster.pause(1);
    socket.send(&[(1, Op::Bye)]).await;
    drop(socket);
    cluster.resume(1);
    wait_for("no session", TIMEOUT, async || {
        cluster.status(1).await.filter(|status| status.sessions == 0)
    })
    .await;
}

#[tokio::test]
async fn a_hello_in_the_upgrade_request_is_answered_like_any_other() {
    let three = Three::start().await;
    // Only a session shows that the follower relays. It welcomes a sessionless client even before it
    // has the store.
    three.served(None, Relay::Always).await;
    let follower = three.cluster.endpoint(three.follower);
    let (mut socket, response) = Socket::with_headers(follower, &[(HELLO, "session, relay")]).await;
    assert_eq!(response[HELLO], "accepted");
    socket.reply(0).await.unwrap();
    let first = socket.ask(1, append("a")).await.unwrap();
    assert_eq!(socket.ask(1, append("a")).await.unwrap(), first);

    let (mut socket, _) = Socket::with_headers(follower, &[(HELLO, "session")]).await;
    assert_eq!(socket.reply(0).await.unwrap_err().code, ErrorCode::NotLeader);

    for unusable in ["", "relay", "session, newer", "session, token"] {
        let (mut socket, response) = Socket::with_headers(follower, &[(HELLO, unusable)]).await;
        assert_eq!(response[HELLO], "expected", "{unusable}");
        assert_eq!(socket.hello(Some(0)).await, Ok(0));
    }
}

#[tokio::test]
async fn a_hello_in_the_upgrade_request_needs_a_valid_token() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let secret = client.create_token("root", Grant::all(), None).await.unwrap();
    cluster.show(&secret);
    cluster.client().await.set_access(Mode::Require).await.unwrap();
    let refused = Some(ErrorCode::Unauthenticated);
    for (words, token, expected) in [
        ("sessionless, token", secret.as_str(), None),
        ("sessionless, token", "wrong", refused),
        ("sessionless", secret.as_str(), refused),
    ] {
        let bearer = format!("Bearer {token}");
        let headers = [(HELLO, words), ("authorization", bearer.as_str())];
        let leader = cluster.endpoint(1);
        let (mut socket, _) = Socket::with_headers(leader, &headers).await;
        assert_eq!(socket.ask(1, Op::Members).await.err().map(|it| it.code), expected, "{words}");
    }
}
