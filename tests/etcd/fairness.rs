//! A greedy client is slowed down, and a modest one beside it is served.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::{join_all, select_all};
use futures_util::stream::{self, FuturesUnordered};
use prost::Message;
use quorate_etcd::messages::{
    AuthenticateRequest, AuthenticateResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LockRequest, PutResponse, RangeRequest, RangeResponse,
};
use quorate_harness::heavy;
use serde_json::json;

use crate::etcd::grpc::client::{Call, PUT, RANGE, all_keys, entry, framed, until};
use crate::etcd::memory::start_counted;
use crate::etcd::users::{enable, log_in};
use crate::etcd::{Gateway, Grpc, b64, start};

const THREADS: &str = "[runtime]\nthreads = 4\n";

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lists_that_nobody_reads_take_little_memory_and_hold_up_no_other() {
    let cluster = start_counted(1, "[limits]\narriving_bytes = 8_388_608\n");
    let slow = Grpc::at(cluster.endpoint(1)).await;
    for key in 0..40 {
        slow.put(&format!("k/{key:02}"), 1 << 20).await.unwrap();
    }
    let before = cluster.heap(1);
    let mut unread: Vec<Call> = (0..40).map(|_| slow.start(RANGE, &all_keys())).collect();
    select_all(unread.iter_mut().map(|list| &mut list.head)).await.0.unwrap();
    let modest = Grpc::at(cluster.endpoint(1)).await.unhindered();
    let page = RangeRequest { limit: 2, ..all_keys() };
    for page in join_all((0..100).map(|_| modest.start(RANGE, &page).only::<RangeResponse>())).await
    {
        assert_eq!(page.unwrap().kvs.len(), 2);
    }
    let page = json!({"key": b64("k/"), "range_end": b64("k0"), "limit": 2});
    assert_eq!(Gateway::at(cluster.endpoint(1)).ok("/kv/range", &page)["more"], true);
    cluster.assert_heap_grew_less(1, before, 96);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_burst_of_renewals_ends_no_stream() {
    const EACH: usize = 500;
    let cluster = start(1, THREADS);
    let node = Grpc::at(cluster.endpoint(1)).await;
    heavy::grant(&node, 7).await;
    let renewal = framed(&LeaseKeepAliveRequest { id: 7 }.encode_to_vec());
    let streams = (0..100).map(async |_| {
        let stream = node.open("/etcdserverpb.Lease/LeaseKeepAlive");
        let mut stream = (0..EACH).fold(stream, |stream, _| stream.sending(renewal.clone(), false));
        for _ in 0..EACH {
            assert!(stream.next::<LeaseKeepAliveResponse>().await.unwrap().ttl > 0);
        }
    });
    join_all(streams).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn more_large_puts_than_fit_in_memory_wait_and_all_succeed() {
    let cluster = start(1, "[limits]\narriving_bytes = 8_388_608\n");
    let greedy = Grpc::at(cluster.endpoint(1)).await;
    let modest = Grpc::at(cluster.endpoint(1)).await;
    let many = join_all((0..100).map(|_| greedy.put("a", 1_000_000)));
    let (many, one) = tokio::join!(many, modest.put("b", 1_000_000));
    let last = many.into_iter().map(|put| put.unwrap().header.unwrap().revision).max().unwrap();
    assert!(one.unwrap().header.unwrap().revision < last - 50, "it waited for the greedy client");
}

#[tokio::test]
async fn requests_that_share_a_slow_link_may_take_longer_than_the_limit_on_silence() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let request = framed(&entry("a", 120_000).encode_to_vec());
    // The last call sends nothing until the others have sent their whole request.
    let mut calls: Vec<Call> = (0..3).map(|_| node.open(PUT)).collect();
    let last = calls.pop().unwrap();
    for (number, piece) in request.chunks(10_001).enumerate() {
        calls = calls.into_iter().map(|call| call.sending(piece.to_vec(), number == 11)).collect();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    calls.push(last.sending(request, true));
    for call in calls {
        call.only::<PutResponse>().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn callers_without_a_token_take_no_turn_from_those_with_one() {
    let cluster = start(1, "[limits]\nhttp_requests = 8\n");
    let gateway = Gateway::at(cluster.endpoint(1));
    enable(&gateway);
    let token = log_in(&gateway, "root");
    let mut late = Vec::new();
    for _ in 0..16 {
        let stranger = Grpc::at(cluster.endpoint(1)).await;
        late.extend((0..4).map(|_| stranger.open("/etcdserverpb.Maintenance/Status")));
        // A connection's calls start in order, so once this put is answered, the late calls have
        // started.
        assert_eq!(stranger.put("a", 1).await.unwrap_err().0, 3);
    }
    log_in(&gateway, "root");
    let known = Grpc::at(cluster.endpoint(1)).await.with("token", &token);
    known.with("grpc-timeout", "4S").put("a", 1).await.unwrap();
}

fn login(node: &Grpc, name: &str, password: &str) -> Call {
    let request = AuthenticateRequest { name: name.into(), password: password.into() };
    node.start("/etcdserverpb.Auth/Authenticate", &request)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn outdated_passwords_and_guesses_from_one_address_do_not_lock_out_a_right_one() {
    let cluster = start(1, THREADS);
    enable(&Gateway::at(cluster.endpoint(1)));
    // A wrong password costs a pause of 200 ms, and a login waits for at most 15 s. So a login that
    // had to wait for all the retries, or for all the guesses, would be refused on any machine.
    let outdated = join_all((0..80).map(|_| Grpc::at(cluster.endpoint(1)))).await;
    let guesser = Grpc::at(cluster.endpoint(1)).await;
    let guess = |number: u32| login(&guesser, "root", &number.to_string()).status();
    let mut guesses: FuturesUnordered<_> = (0..100).map(guess).collect();
    let retries = outdated.iter().map(|node| login(node, "root", "outdated").status());
    let modest = async {
        let node = Grpc::at(cluster.endpoint(1)).await;
        login(&node, "root", "correct horse").only::<AuthenticateResponse>().await.unwrap();
    };
    let (refusals, ()) = tokio::join!(join_all(retries), modest);
    assert!(refusals.iter().all(|(code, _)| *code == 3), "{refusals:?}");
    assert_eq!(guesses.next().await.unwrap().0, 3);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn ten_guesses_are_all_called_wrong_and_take_two_seconds() {
    let cluster = start(1, THREADS);
    enable(&Gateway::at(cluster.endpoint(1)));
    let guesser = Grpc::at(cluster.endpoint(1)).await;
    let guess = |number: u32| login(&guesser, "root", &number.to_string()).status();
    let started = Instant::now();
    // Three at a time: they compete, but none waits for more than two hashes.
    let answers: Vec<_> = stream::iter(0..10).map(guess).buffered(3).collect().await;
    assert!(answers.iter().all(|(code, _)| *code == 3), "{answers:?}");
    assert!(started.elapsed() >= Duration::from_secs(2), "guessing is fast");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn every_outdated_token_from_one_address_is_called_invalid() {
    let cluster = start(1, THREADS);
    enable(&Gateway::at(cluster.endpoint(1)));
    let node = Grpc::at(cluster.endpoint(1)).await.with("token", "outdated");
    for _ in 0..60 {
        assert_eq!(
            node.put("a", 1).await.unwrap_err(),
            (16, "etcdserver: invalid auth token".into())
        );
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lists_that_wait_for_room_or_were_given_up_keep_no_slot() {
    let cluster = start(1, "[runtime]\nmemory_bytes = 268_435_456\n[limits]\nhttp_requests = 64\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    heavy::fill(&node, 20_000, 0).await;
    let mut unread = Vec::new();
    loop {
        assert!(unread.len() < 100, "unread lists never fill their room");
        let slow = Grpc::at(cluster.endpoint(1)).await;
        let mut call = slow.start(RANGE, &all_keys());
        if tokio::time::timeout(Duration::from_secs(3), &mut call.head).await.is_err() {
            break;
        }
        unread.push(call);
    }
    let given_up = (0..80).map(async |_| {
        let impatient = Grpc::at(cluster.endpoint(1)).await.with("grpc-timeout", "200m");
        assert_eq!(impatient.everything().await.unwrap_err().0, 4);
    });
    join_all(given_up).await;
    let patient = join_all((0..80).map(|_| Grpc::at(cluster.endpoint(1)))).await;
    let _waiting: Vec<_> = patient.iter().map(|it| it.start(RANGE, &all_keys())).collect();
    // A connection's calls start in order, so these puts come after the lists.
    for client in &patient {
        client.with("grpc-timeout", "15S").put("b", 1).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn keep_alive_streams_that_nobody_reads_hold_up_no_other_renewal() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    heavy::grant(&node, 7).await;
    let renewal = framed(&LeaseKeepAliveRequest { id: 7 }.encode_to_vec());
    let renew = |node: &Grpc, count| {
        node.open("/etcdserverpb.Lease/LeaseKeepAlive").sending(renewal.repeat(count), false)
    };
    let mut unread = Vec::new();
    for _ in 0..20 {
        let deaf = Grpc::deaf(cluster.endpoint(1)).await;
        unread.extend([renew(&deaf, 3_000), renew(&deaf, 3_000)]);
        // These take long enough for the unread streams to stall.
        for _ in 0..5 {
            assert!(renew(&node, 1).next::<LeaseKeepAliveResponse>().await.unwrap().ttl > 0);
        }
    }
}

#[tokio::test]
async fn waiters_for_a_lock_with_a_long_queue_hold_up_no_large_list() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    heavy::fill(&node, 5_000, 0).await;
    let mut waiting = Vec::new();
    for lease in 1..=10 {
        heavy::grant(&node, lease).await;
        let waiter = Grpc::at(cluster.endpoint(1)).await;
        waiting.push(waiter.start("/v3lockpb.Lock/Lock", &LockRequest { name: "k".into(), lease }));
        until("its key", async || node.everything().await.unwrap().count == 5_000 + lease).await;
    }
}
