//! Many clients at once: two thousand connections of which few are busy, and a thousand that
//! all lose their leader at the same moment.

use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use quorate_client::Client;
use quorate_harness::ops::put;
use quorate_harness::raw::{Socket, allow_open_files};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};

use crate::quorate;

/// Enough for one end of each connection, plus the process's other files.
const OPEN_FILES: u64 = 4_096;

#[tokio::test]
#[ignore = "needs a hard limit of 4,096 open files"]
async fn two_thousand_connections_stay_open_while_some_write() {
    allow_open_files(OPEN_FILES).expect("this test needs more open files");
    let more = "[limits]\nconnections_per_address = 2_000\n";
    let cluster = Setup::new(quorate(), 1).more(more).count_heap().start();
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let before = cluster.heap(1).live;
    let mut open = Vec::new();
    // The connections that `leader` opened may still be closing, and they count towards the limit.
    while open.len() < 1_990 {
        let more = (0..100.min(1_990 - open.len())).map(|_| Socket::in_session(address, None));
        open.extend(join_all(more).await);
    }
    let each = (cluster.heap(1).live - before) / 1_990 / 1_024;
    for (place, (socket, session)) in open.iter_mut().enumerate().step_by(20) {
        socket.ask(1, put("key", &format!("{place} in {session}"))).await.unwrap();
    }
    // A connection has two socket buffers, two tasks and an actor, which take about 33 KiB.
    assert!(each < 48, "{each} KiB for each connection");
    let status = wait_for("a status", TIMEOUT, async || cluster.status(1).await).await;
    assert!(status.sessions >= 1_990, "{}", status.sessions);
    drop(open);
    wait_for("the end of all of them", TIMEOUT, async || {
        let (_, text) = quorate_harness::raw::http(address, "GET /metrics", b"").ok()?;
        let line = text.lines().find(|line| line.starts_with("quorate_client_connections "))?;
        line.ends_with(" 0").then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs a hard limit of 4,096 open files"]
async fn a_thousand_sessions_that_lose_their_leader_are_all_answered_and_none_twice() {
    allow_open_files(OPEN_FILES).expect("this test needs more open files");
    const SESSIONS: usize = 1_000;
    let more = "[limits]\nconnections_per_address = 2_000\n";
    let mut cluster = Cluster::start(quorate(), 3, more);
    cluster.leader().await;
    let mut clients = Vec::new();
    while clients.len() < SESSIONS {
        let opening = (0..100).map(|_| {
            let builder = Client::builder().endpoints(cluster.endpoints());
            builder.deadline(TIMEOUT).connect()
        });
        for client in join_all(opening).await {
            clients.push(client.unwrap());
        }
    }
    // Every session increments its own key and a shared key, before and during the kill.
    let done = AtomicUsize::new(0);
    let count = async |client: &Client, place: usize| {
        client.increment(format!("own/{place}"), 1).await.unwrap();
        done.fetch_add(1, Ordering::Relaxed);
        client.increment("all", 1).await.unwrap();
    };
    join_all(clients.iter().enumerate().map(|(place, client)| count(client, place))).await;
    let leader = cluster.leader().await;
    let asked = join_all(clients.iter().enumerate().map(|(place, client)| count(client, place)));
    let killed = async {
        // Kill the leader while the increments are in progress.
        while done.load(Ordering::Relaxed) < SESSIONS + SESSIONS / 10 {
            tokio::task::yield_now().await;
        }
        cluster.kill(leader);
    };
    tokio::join!(asked, killed);
    let client = cluster.client().await;
    let read = client.get("all").await.unwrap().entry.unwrap();
    assert_eq!(read.value, format!("{}", 2 * SESSIONS));
    for place in (0..SESSIONS).step_by(10) {
        let read = client.get(format!("own/{place}")).await.unwrap().entry.unwrap();
        assert_eq!(read.value, "2", "session {place}");
    }
    cluster.start_node(leader);
    cluster.settled().await;
}

/// Connections must not use up the file descriptors that the log needs for its next segment.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_crowd_does_not_take_the_open_files_that_the_log_needs() {
    let more = "segment_bytes = 1_048_576\n[limits]\nconnections_per_address = 2_000\n\
                [raft]\nsnapshot_entries = 1_000\n";
    let cluster = Setup::new(quorate(), 1).more(more).open_files(300).start();
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let (mut busy, _) = Socket::in_session(address, None).await;

    // Connect until the node refuses with an error.
    let mut open = Vec::new();
    let refusal = loop {
        match Socket::connect(address).await {
            Ok(socket) => open.push(socket),
            Err(refusal) => break refusal,
        }
        assert!(open.len() < 300, "there are no more open files than 300");
    };
    println!("{} connections were taken, then: {refusal:?}", open.len() + 1);
    assert_eq!(refusal.0, 503, "{refusal:?}");
    assert!((120..=140).contains(&(open.len() + 1)), "{}", open.len() + 1);
    // Add connections that never send anything.
    let silent: Vec<_> = (0..300).map(|_| TcpStream::connect(address).unwrap()).collect();

    // These writes keep creating segments and checkpoints.
    for id in 1..=1_200 {
        busy.ask(id, put(&format!("key/{}", id % 100), &"v".repeat(10_000))).await.unwrap();
    }
    let log = cluster.log(1);
    assert!(log.contains("ulimit -n"), "{log}");
    assert!(!log.contains("Too many open files"), "{log}");
    drop((silent, open));
    wait_for("room for others", TIMEOUT, async || Socket::connect(address).await.ok()).await;
}
