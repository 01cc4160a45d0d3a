//! Drives every bound in `actors/README.md` to its limit on real processes. Excess work must
//! wait or be refused with a clear error, and memory must stay bounded.
//!
//! Memory is counted as the peak of allocated bytes. The allowed growth is a few times the capacity
//! of the queues, because buffers grow by doubling. It is far below the amount sent, so an
//! unbounded queue fails the test.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::{Client, Error};
use quorate_harness::disk::Shim;
use quorate_harness::ops::{get, put_bytes};
use quorate_harness::raw::{BlockingSocket, Socket, encoded, http};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{ErrorCode, Hello, KeyRange, Op, Range, Replies};

use crate::quorate;

const MIB: usize = 1 << 20;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_session_that_has_its_window_full_stops_reading_its_socket() {
    let more = "[limits]\nwindow = 8\n[raft]\nelection_timeout_ms = 2_000\n";
    let setup = Setup::new(quorate(), 1).more(more).disk_faults(Shim::compile().unwrap());
    let cluster = setup.count_heap().start();
    cluster.leader().await;
    let before = cluster.heap(1);
    // Eight writes of 64 KiB are answered with each sync, so the session reads a few MiB a second
    // at most; 128 MiB are offered.
    cluster.disk(1).delay_us(300_000);
    let address = cluster.addresses[&1].clone();
    let offered = 128 * MIB;
    let sending = tokio::task::spawn_blocking(move || {
        let mut deaf = BlockingSocket::connect(&address).unwrap();
        deaf.send(&encoded(&[(0, Op::Hello(Hello::default()))]), TIMEOUT);
        let started = Instant::now();
        let mut sent = 0;
        while deaf.taken < offered && started.elapsed() < Duration::from_secs(2) {
            sent += 1;
            // Each request has a new ID, and they share a few keys.
            let message = encoded(&[(sent, put_bytes(format!("key/{}", sent % 8), 64 << 10))]);
            if !deaf.send(&message, Duration::from_millis(500)) {
                break;
            }
        }
        (deaf, sent)
    });
    let (mut deaf, sent) = sending.await.unwrap();
    println!("the socket took {} MiB of {}", deaf.taken / MIB, offered / MIB);
    assert!(deaf.taken < offered / 2, "the session does not stop reading");
    // One session's full window does not limit other sessions.
    let (mut other, _) = Socket::in_session(&cluster.addresses[&1], Some(0)).await;
    assert!(other.ask(1, get("key/1")).await.is_ok());
    cluster.assert_heap_grew_less(1, before, 32);

    // Once the disk recovers, every accepted request is answered.
    cluster.disk(1).heal();
    let reading = tokio::task::spawn_blocking(move || {
        assert!(deaf.go_on(TIMEOUT));
        let mut answered = 0;
        while answered <= sent {
            for reply in Replies::new(&deaf.read().unwrap()) {
                let reply = reply.unwrap();
                assert!(reply.result.is_ok(), "{reply:?}");
                answered += 1;
            }
        }
    });
    reading.await.unwrap();
    cluster.assert_heap_grew_less(1, before, 32);
}

/// Opens a connection that sends `times` requests and never reads an answer.
async fn never_reads(cluster: &Cluster, times: u64, op: fn() -> Op) -> BlockingSocket {
    let address = cluster.addresses[&1].clone();
    let asking = tokio::task::spawn_blocking(move || {
        let mut deaf = BlockingSocket::connect(&address).expect("it connects");
        let hello = Hello { session: Some(0), ..Hello::default() };
        deaf.send(&encoded(&[(0, Op::Hello(hello))]), TIMEOUT);
        for first in (1..=times).step_by(100) {
            let hundred: Vec<_> = (first..first + 100).map(|id| (id, op())).collect();
            deaf.send(&encoded(&hundred), TIMEOUT);
        }
        deaf
    });
    asking.await.expect("it has asked")
}

/// Checks that another client's writes are answered before the node drops the one that never reads.
async fn writes_go_on(cluster: &Cluster, client: &Client) {
    for number in 0..200 {
        client.put("small", format!("{number}")).await.expect("it is written");
    }
    let (_, metrics) = http(cluster.endpoint(1), "GET /metrics", b"").expect("the metrics");
    let open = metrics.lines().find_map(|line| line.strip_prefix("quorate_client_connections "));
    assert!(open.and_then(|count| count.parse::<u64>().ok()) >= Some(2), "{open:?} are open");
}

#[tokio::test]
async fn a_client_that_never_reads_its_answers_costs_no_memory_and_hinders_nobody() {
    let cluster =
        Setup::new(quorate(), 1).more("[limits]\nreply_bytes = 1_048_576\n").count_heap().start();
    let client = cluster.client().await;
    client.put("large", vec![b'v'; 256 << 10]).await.unwrap();
    let before = cluster.heap(1);
    // A few hundred KiB of requests ask for a GiB of answers.
    let deaf = never_reads(&cluster, 4_000, || get("large")).await;
    writes_go_on(&cluster, &client).await;
    // Expected: 1 MiB for the socket, 1 MiB in flight, and the value itself.
    cluster.assert_heap_grew_less(1, before, 24);
    drop(deaf);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_crowd_of_long_ranges_costs_little_memory_and_blocks_nobody() {
    let cluster = Setup::new(quorate(), 1)
        .more("[limits]\nrange_page_entries = 20_000\n")
        .count_heap()
        .start();
    let client = cluster.client().await;
    // Short values are copied into each answer, so a range over all of them costs several MiB.
    for thousand in 0..20 {
        let puts = (0..1_000).map(|key| client.put(format!("{thousand}/{key}"), "a short value"));
        join_all(puts).await.into_iter().for_each(|done| drop(done.unwrap()));
    }
    let before = cluster.heap(1);
    let deaf = never_reads(&cluster, 500, || Op::Range(Range::of(KeyRange::all()))).await;
    writes_go_on(&cluster, &client).await;
    cluster.assert_heap_grew_less(1, before, 128);
    drop(deaf);
}

#[tokio::test]
async fn connections_beyond_the_bound_are_answered_503_and_one_that_ends_makes_room() {
    for (limit, said) in
        [("connections", "connections are open"), ("connections_per_address", "from your address")]
    {
        let cluster = Cluster::start(quorate(), 1, &format!("[limits]\n{limit} = 4\n"));
        cluster.leader().await;
        let address = &cluster.addresses[&1];
        // The connections that `leader` opened may still be closing.
        let mut open = Vec::new();
        while open.len() < 4 {
            let connect = async || Socket::connect(address).await.ok();
            open.push(wait_for("a connection", TIMEOUT, connect).await);
        }
        let (status, body) = Socket::connect(address).await.unwrap_err();
        assert_eq!(status, 503, "{body}");
        assert!(body.contains("overloaded") && body.contains(said), "{body}");
        assert!(open[0].hello(None).await.is_ok(), "an admitted client is served");
        // Plain HTTP requests have a separate limit.
        assert_eq!(http(address, "GET /healthz", b"").unwrap().0, 200);
        open.pop();
        wait_for("room for another one", TIMEOUT, async || Socket::connect(address).await.ok())
            .await;
    }
}

#[tokio::test]
async fn sessions_beyond_the_bound_are_overloaded_and_one_that_ends_makes_room() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nsessions = 3\n");
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(Socket::in_session(address, None).await);
    }
    let mut fourth = Socket::connect(address).await.unwrap();
    let failure = fourth.hello(None).await.unwrap_err();
    assert_eq!(failure.code, ErrorCode::Overloaded, "{failure}");
    assert!(fourth.hello(Some(open[0].1)).await.is_ok(), "one that is there can be resumed");
    let (mut third, _) = open.pop().unwrap();
    third.ask(1, Op::Bye).await.unwrap();
    Socket::in_session(address, None).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn http_requests_that_get_no_turn_in_time_are_answered_503() {
    let more = "[limits]\nhttp_requests = 2\n[raft]\nelection_timeout_ms = 2_000\n";
    let setup = Setup::new(quorate(), 1).more(more).disk_faults(Shim::compile().unwrap());
    let cluster = setup.start();
    cluster.leader().await;
    cluster.disk(1).delay_us(800_000);
    let address = &cluster.addresses[&1];
    let mut asking = Vec::new();
    for number in 0..24 {
        let address = address.clone();
        let ask = move || http(&address, &format!("PUT /v1/kv/{number}"), b"value").unwrap();
        asking.push(tokio::task::spawn_blocking(ask));
    }
    let mut by_status: BTreeMap<u16, String> = BTreeMap::new();
    for asked in asking {
        let (status, body) = asked.await.unwrap();
        by_status.insert(status, body);
    }
    assert_eq!(by_status.keys().copied().collect::<Vec<_>>(), [200, 503], "{by_status:?}");
    assert!(
        by_status[&503].contains("requests are waiting (limits.http_requests)"),
        "{by_status:?}"
    );
}

/// An oversized key, value, request or nesting depth is refused with the limit in the message. The
/// connection stays open if possible. An oversized frame is refused from its header.
#[tokio::test]
async fn what_is_too_large_or_too_deep_is_refused_by_name() {
    let more = "[limits]\nkey_bytes = 100\nvalue_bytes = 1_000\nrequest_bytes = 70_000\n";
    let cluster = Setup::new(quorate(), 1).more(more).count_heap().start();
    cluster.leader().await;
    let address = &cluster.addresses[&1];
    let (mut socket, _) = Socket::in_session(address, None).await;
    let key = "k".repeat(101);
    for (id, op, words) in [
        (1, put_bytes(key.clone(), 1), "key is 101 bytes, the limit is 100"),
        (2, get(key.clone()), "key is 101 bytes, the limit is 100"),
        (3, put_bytes("key", 1_001), "value is 1001 bytes, the limit is 1000"),
    ] {
        let failure = socket.ask(id, op).await.unwrap_err();
        assert_eq!(failure.code, ErrorCode::TooLarge, "{failure}");
        assert!(failure.message.contains(words), "{failure}");
    }
    assert!(
        socket.ask(5, put_bytes("k".repeat(100), 1_000)).await.is_ok(),
        "the limits themselves"
    );
    for (head, body) in [(format!("PUT /v1/kv/{key}"), 1), ("PUT /v1/kv/key".to_owned(), 1_001)] {
        let (status, body) = http(address, &head, &vec![b'v'; body]).unwrap();
        assert_eq!(status, 413, "{body}");
        assert!(body.contains("the limit"), "{body}");
    }
    // An oversized request closes the connection, and the close frame gives the reason.
    let (mut long, _) = Socket::in_session(address, None).await;
    long.send(&[(1, put_bytes("key", 70_000))]).await;
    let (code, reason) = long.closed().await.unwrap();
    assert_eq!((code, reason.as_str()), (1009, "a request is 70028 bytes, the limit is 70000"));
    // 32 levels are allowed, including the request itself.
    for (levels, ends) in [(20, false), (40, true)] {
        let nested = [vec![0x91; levels], vec![0xc0]].concat();
        let request = [&[0x92, 6, 0x81, 0xa4][..], b"ping", &[0x81, 0xa1, b'x'], &nested].concat();
        let (mut socket, _) = Socket::in_session(address, None).await;
        let request = tokio_tungstenite::tungstenite::Message::binary(request);
        futures_util::SinkExt::send(&mut socket.inner, request).await.unwrap();
        if ends {
            let (code, reason) = socket.closed().await.unwrap();
            assert_eq!(code, 1007, "{reason}");
            assert!(reason.contains("32"), "{reason}");
        } else {
            assert!(socket.reply(6).await.is_ok());
        }
    }
    let before = cluster.heap(1);
    let (mut socket, _) = Socket::in_session(address, None).await;
    let frame = tokio_tungstenite::tungstenite::Message::binary(vec![0; 64 * MIB]);
    let _ = futures_util::SinkExt::send(&mut socket.inner, frame).await;
    if let Some((code, reason)) = socket.closed().await {
        assert_eq!(code, 1009, "{reason}");
        assert!(reason.contains("the limit is 280000"), "{reason}");
    }
    cluster.assert_heap_grew_less(1, before, 16);
}

/// Any one connection may start an 8 MiB message, but not all connections at once.
#[tokio::test]
async fn messages_that_never_end_are_bounded_on_all_connections_together() {
    let cluster = Setup::new(quorate(), 1)
        .more("[limits]\narriving_bytes = 33_554_432\n")
        .count_heap()
        .start();
    let client = cluster.client().await;
    let before = cluster.heap(1);
    let address = cluster.addresses[&1].clone();
    let beginning = tokio::task::spawn_blocking(move || {
        let mut begun = Vec::new();
        let mut ended = 0;
        for _ in 0..40 {
            let mut deaf = BlockingSocket::connect(&address).unwrap();
            // Send all but the last byte, if the node accepts it.
            match deaf.begin(8 * MIB - 1_000, TIMEOUT) {
                Ok(()) => begun.push(deaf),
                Err(_) => ended += 1,
            }
        }
        // No room was left for the last message.
        let why =
            begun.last_mut().map(|deaf: &mut BlockingSocket| deaf.read().unwrap_err().to_string());
        (begun, ended, why)
    });
    let (begun, ended, why) = beginning.await.unwrap();
    println!("{} messages of 8 MiB were sent, {ended} refused before: {why:?}", begun.len());
    assert!(why.is_none_or(|why| why.contains("1013")));
    // Four 8 MiB messages fit, buffers grow by doubling, and each connection has a read buffer.
    cluster.assert_heap_grew_less(1, before, 160);
    // Short requests are still served. Long ones are served again once those connections close.
    client.put("key", vec![b'v'; 10_000]).await.unwrap();
    drop(begun);
    client.put("key", vec![b'v'; 1_000_000]).await.unwrap();
    let (mut socket, _) = Socket::in_session(&cluster.addresses[&1], Some(0)).await;
    wait_for("room for what is long", TIMEOUT, async || {
        socket.ask(1, put_bytes("key", 1_000_000)).await.ok()
    })
    .await;
}

/// Starts three nodes, of which node 1 leads and stays the leader for 50 s without a quorum.
/// Node 3 has a short election timeout, or the first election would take that long too.
async fn led_patiently_by_node_1(raft: &str) -> Cluster {
    let more = format!("[session]\nttl_ms = 600_000\n[raft]\nelection_timeout_ms = 50_000\n{raft}");
    let mut cluster = Setup::new(quorate(), 3).more(&more).count_heap().prepare();
    for id in [1, 2] {
        cluster.start_node(id);
        wait_for("start with the long timeout", TIMEOUT, async || cluster.status(id).await).await;
    }
    cluster.edit_config("election_timeout_ms = 50_000", "election_timeout_ms = 2_000");
    cluster.start_node(3);
    cluster.leader().await;
    cluster.quorate(&["leader", "transfer", "--to", "1"]).success();
    cluster
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_without_a_quorum_is_overloaded_at_once_and_its_memory_stays_flat() {
    let cluster = led_patiently_by_node_1("uncommitted_bytes = 1_048_576\n").await;
    let leader = cluster.leader().await;
    let (mut socket, _) = Socket::in_session(&cluster.addresses[&leader], None).await;
    let before = cluster.heap(leader);
    for other in cluster.others(leader) {
        cluster.pause(other);
    }
    // Send 32 MiB in messages of 16 writes. Writes that fit wait; the rest are refused as not
    // executed. The followers stay paused, so no refusal can have waited for room.
    let mut refused = Vec::new();
    for message in 0..128u64 {
        let ids = message * 16 + 1..=message * 16 + 16;
        let writes: Vec<_> = ids.map(|id| (id, put_bytes(format!("key/{id}"), 16 << 10))).collect();
        socket.send(&writes).await;
        // The bound is reached during the fourth message.
        if message < 4 {
            continue;
        }
        for _ in 0..16 {
            let reply = socket.any_reply().await;
            let failure = reply.result.unwrap_err();
            assert_eq!(failure.code, ErrorCode::Overloaded, "{}: {failure}", reply.id);
            refused.push(reply.id);
        }
    }
    cluster.assert_heap_grew_less(leader, before, 12);
    // Node 3 stays paused, because with its short timeout it could win an election.
    cluster.resume(2);
    // The leader is unchanged: the waiting writes are executed, and the refused ones never are.
    let mut done = 0;
    for _ in 0..2_048 - refused.len() {
        let reply = socket.any_reply().await;
        match reply.result {
            Ok(_) => done += 1,
            Err(failure) => assert_eq!(failure.code, ErrorCode::Overloaded, "{failure}"),
        }
    }
    assert!((48..=64).contains(&done), "{done} waited");
    let mut id = 10_000;
    for (place, refused) in refused.iter().enumerate().filter(|(place, _)| place % 97 == 0) {
        id += 1;
        let read = socket.ask(id, get(format!("key/{refused}"))).await.unwrap();
        let absent = format!("{read:?}").contains("entry: None");
        assert!(absent, "refused write {refused} ({place}) was done: {read:?}");
    }
    cluster.resume(3);
    cluster.settled().await;
}

/// If a follower accepts nothing, the leader limits the data in flight and drops old entries.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_stopped_and_a_dead_follower_cost_the_leader_no_memory() {
    let more = "segment_bytes = 4_194_304\nsled_cache_bytes = 4_194_304\nhistory_bytes = 4_194_304\n\
                [raft]\nuncommitted_bytes = 2_097_152\ninflight_bytes = 1_048_576\n\
                snapshot_bytes = 2_097_152\nelection_timeout_ms = 3_000\n";
    let mut cluster = Setup::new(quorate(), 3).more(more).count_heap().start();
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    // Overwrite the same keys, so that the state stays at 2 MiB.
    write_mib(&cluster, leader, 24).await;
    for dead in [false, true] {
        let before = cluster.heap(leader);
        if dead {
            cluster.kill(follower);
        } else {
            cluster.pause(follower);
        }
        write_mib(&cluster, leader, 40).await;
        // Expected, in MiB: 1 in flight, 2 for the log's tail (8 during a snapshot), 2 for a
        // checkpoint. The 40 MiB of entries must not stay in memory.
        cluster.assert_heap_grew_less(leader, before, 28);
        if dead {
            cluster.start_node(follower);
        } else {
            cluster.resume(follower);
        }
        cluster.settled().await;
        assert_eq!(cluster.leader().await, leader, "it led all the time");
    }
}

/// Writes of 64 KiB over a connection to the leader, a few at a time.
async fn write_mib(cluster: &Cluster, leader: u64, mib: u64) {
    let (mut socket, _) = Socket::in_session(&cluster.addresses[&leader], None).await;
    let mut next = 0u64;
    let mut waiting = 0;
    let mut done = 0;
    while done < mib * 16 {
        while waiting < 8 && next < mib * 16 {
            next += 1;
            waiting += 1;
            socket.send(&[(next, put_bytes(format!("key/{}", next % 32), 64 << 10))]).await;
        }
        let reply = socket.any_reply().await;
        assert!(reply.result.is_ok(), "{reply:?}");
        waiting -= 1;
        done += 1;
    }
}

/// Values of the largest configurable size can be written and read in every way, without causing an
/// election.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_longest_values_that_the_configuration_allows_work() {
    let more = "[limits]\nvalue_bytes = 67_108_864\nrequest_bytes = 68_157_440\nrange_page_bytes = 67_108_864\n";
    let cluster = Cluster::start(quorate(), 3, more);
    let leader = cluster.leader().await;
    let term = async || Some(cluster.status(leader).await?.term);
    let before = wait_for("its term", TIMEOUT, term).await;
    let client = cluster.client().await;
    let longest = 64 * MIB - 128 * 1_024;
    client.call(put_bytes("long", longest), Some(TIMEOUT)).await.unwrap();
    let refused = client.call(put_bytes("longer", longest + 1), Some(TIMEOUT)).await.unwrap_err();
    let too_large = matches!(refused, Error::NotExecuted { code: ErrorCode::TooLarge, .. });
    assert!(too_large, "{refused}");
    let read = client.get("long").await.unwrap();
    assert_eq!(read.entry.map(|entry| entry.value.len()), Some(longest));
    let page = client.page(Range::of(KeyRange::prefix("long"))).await.unwrap();
    assert_eq!((page.entries.len(), page.count, page.more), (1, 1, false));
    assert_eq!(wait_for("its term", TIMEOUT, term).await, before, "it still leads");
}
