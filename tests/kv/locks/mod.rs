//! Locks, elections, queues and views on real processes, while nodes and holders are killed and
//! paused.

use std::assert_matches;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::{
    Bytes, Client, Error, ErrorCode, Held, LockError, Op, Put, Resolved, Txn, expired,
};
use quorate_harness::proxy::{Party, Way};
use quorate_harness::{Cluster, Running, Setup, TIMEOUT, signal, wait_for};
use rustix::process::Signal;

use crate::quorate;

mod cancellation;
mod commands;
mod jobs;
mod lists;
mod once;
mod refusals;
mod wait_queues;
mod waiting;

/// The shortest allowed lease, so that a dead holder's lock expires quickly.
const SHORT: Duration = Duration::from_secs(1);

/// A time to live or a deadline that a test waits for, and that outlasts a stall of the machine.
const MEDIUM: Duration = Duration::from_secs(4);

/// A time to live that needs no renewal within a test.
const LONG: Duration = Duration::from_secs(600);

/// The variable that makes this test program run as a lock holder in a child process.
const ROLE: &str = "QUORATE_LOCKS_ENDPOINTS";

fn cluster(size: u64) -> Cluster {
    Cluster::start(quorate(), size, "")
}

/// Increments a counter in two steps, which is safe only under the lock. Most pauses fall between
/// the steps.
async fn add_alone(client: &Client, held: &Held) -> Result<(), LockError> {
    let store = client.store();
    let count = store.get("count").await?.and_then(|entry| entry.number()).unwrap_or(0);
    tokio::time::sleep(SHORT / 20).await;
    let add = Txn::new()
        .put("count", (count + 1).to_string())
        .append("fences", format!("{} ", held.fence()))
        .increment("added", 1);
    held.transaction(add).await.map(drop)
}

/// Increments until `end`. If `heeds` is false, the holder ignores a lost lock, and only the lock's
/// guard stops its late writes.
async fn add_until(client: Client, end: Instant, heeds: bool) {
    let lock = client.lock("count").ttl(SHORT);
    while Instant::now() < end {
        let Ok(held) = lock.acquire().await else { continue };
        // If the lock is lost or the outcome is unknown, `added` still records what was executed.
        if heeds {
            let _ = held.run(async |held| add_alone(&client, held).await).await;
        } else if let Err(LockError::Lost(_)) = add_alone(&client, &held).await {
            let _ = client.increment("late", 1).await;
        }
    }
}

/// The entry point of the holder processes that another test kills and pauses.
#[tokio::test]
#[ignore = "the child process of another test"]
async fn child_that_holds_a_lock() {
    let endpoints = std::env::var(ROLE).expect("only another test starts this one");
    let client = Client::builder().endpoints(endpoints.split(',')).connect().await.unwrap();
    add_until(client, Instant::now() + Duration::from_secs(120), false).await;
}

fn holder(cluster: &Cluster) -> Running {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", "--exact", "kv::locks::child_that_holds_a_lock"])
        .env(ROLE, cluster.endpoints().join(","));
    Running::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
}

/// Waits until one of the processes holds the lock, and returns its index.
async fn holding(client: &Client, processes: &[Running]) -> usize {
    let found = wait_for("a process that holds the lock", TIMEOUT, async || {
        let wait_queue = client.lock("count").contenders().await.ok()?;
        let holder = &wait_queue.first()?.value;
        processes.iter().position(|process| *holder == format!("process {}", process.id()))
    });
    found.await
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn two_holders_never_write_while_holders_and_nodes_are_killed_and_paused() {
    let mut cluster = cluster(3);
    let client = cluster.client().await;
    let mut others: Vec<Running> = (0..2).map(|_| holder(&cluster)).collect();
    let end = Instant::now() + Duration::from_secs(20);
    let here = (0..2).map(|_| tokio::spawn(add_until(client.clone(), end, true)));
    let here: Vec<_> = here.collect();
    for _ in 0..4 {
        let leader = cluster.leader().await;
        let stopped = holding(&client, &others).await;
        // Pause for longer than the lease, so that the lock has a new holder on resuming.
        signal(&others[stopped], Signal::STOP);
        cluster.pause(leader);
        tokio::time::sleep(SHORT * 5 / 2).await;
        cluster.resume(leader);
        signal(&others[stopped], Signal::CONT);
        let leader = cluster.leader().await;
        cluster.kill(leader);
        others[1 - stopped] = holder(&cluster);
        cluster.start_node(leader);
    }
    join_all(here).await;
    drop(others);
    let store = client.store();
    // At one revision, because a write of a killed holder may still be on its way.
    let all = store.transaction(Txn::new().get("count").get("added").get("fences")).await.unwrap();
    let [count, added, fences] = [0, 1, 2].map(|place| all.entry(place).unwrap());
    let (count, added) = (count.number(), added.number());
    assert_eq!(count, added, "somebody wrote what another one had not read");
    let fences: Vec<u64> =
        fences.text().unwrap().split_whitespace().map(|fence| fence.parse().unwrap()).collect();
    assert_eq!(Some(i64::try_from(fences.len()).unwrap()), added);
    assert!(fences.is_sorted(), "a fencing token fell: {fences:?}");
    // The key is missing if no holder was paused in the middle of its work.
    let late = store.get("late").await.unwrap().and_then(|late| late.number()).unwrap_or(0);
    println!("{} writes under a lock; {late} came too late, and were not executed", fences.len());
}

#[tokio::test]
async fn a_lost_lock_is_reported_before_its_lease_expires_and_cancels_the_work() {
    let cluster = Setup::new(quorate(), 1).proxies(1).start();
    let held = cluster.client().await.lock("job").ttl(3 * SHORT).acquire().await.unwrap();
    let key = held.key().clone();
    let lease = held.lease().number();
    // Bypass the proxies.
    let leader = &cluster.addresses[&cluster.leader().await];
    let others = Client::builder().endpoint(leader).pinned(true).connect().await.unwrap();
    let lost = held.lost();
    let work = tokio::spawn(held.run(async |_| std::future::pending::<()>().await));
    let cut = Instant::now();
    for node in cluster.ids() {
        let way = Way::new(Party::Clients, Party::Node(node));
        cluster.net().change(way, |rules| rules.cut = true);
    }
    lost.await;
    let told = cut.elapsed();
    let left = others.lease_info(lease).await.unwrap().left_ms;
    assert!(others.get(key.clone()).await.unwrap().entry.is_some(), "lost, and nobody else's yet");
    assert!(work.await.unwrap().is_err(), "the work was dropped");
    let gone = wait_for("the end of the lease", TIMEOUT, async || {
        others.get(key.clone()).await.unwrap().entry.is_none().then(|| cut.elapsed())
    });
    println!("lost after {told:?}, with {left:?} ms left; gone after {:?}", gone.await);
}

#[tokio::test]
async fn a_lock_can_be_requested_in_three_ways_and_lists_its_waiters() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let lock = |name: &'static str| client.lock("one").ttl(LONG).holder(name);
    let first = lock("ann").try_acquire().await.unwrap().unwrap();
    assert!(lock("bob").try_acquire().await.unwrap().is_none());
    assert!(lock("bob").acquire_within(SHORT / 4).await.unwrap().is_none());
    let waiting = lock("carl");
    let waiting = tokio::spawn(async move { waiting.acquire().await.unwrap() });
    let wait_queue = wait_for("a waiter", TIMEOUT, async || {
        let wait_queue = lock("").contenders().await.unwrap();
        let names: Vec<String> =
            wait_queue.iter().map(|one| String::from_utf8_lossy(&one.value).into_owned()).collect();
        (names == ["ann", "carl"]).then_some(wait_queue)
    });
    let wait_queue = wait_queue.await;
    assert_eq!([wait_queue[0].holds, wait_queue[1].holds], [true, false]);
    let fence = first.fence();
    first.announce("ann, at work").await.unwrap();
    assert_eq!(lock("").contenders().await.unwrap()[0].value, "ann, at work");
    drop(first);
    let next = waiting.await.unwrap();
    assert!(next.fence() > fence);

    client.lease_revoke(next.lease().number()).await.unwrap();
    tokio::time::timeout(TIMEOUT, next.lost()).await.expect("it hears so before its next renewal");
    let late = next.transaction(Txn::new().otherwise().put("late", "x")).await;
    assert_matches!(late, Err(LockError::Lost(_)));
    assert!(next.is_lost());
    assert_eq!(client.store().get("late").await.unwrap(), None, "nothing at all is done");
}

#[tokio::test]
async fn a_semaphore_admits_no_more_holders_than_its_limit() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let inside = AtomicUsize::new(0);
    let most = AtomicUsize::new(0);
    let all = (0..12).map(|_| async {
        let work = async |_: &Held| {
            most.fetch_max(inside.fetch_add(1, SeqCst) + 1, SeqCst);
            let is_full = async || (most.load(SeqCst) >= 3).then_some(());
            wait_for("three holders", TIMEOUT, is_full).await;
            tokio::time::sleep(SHORT / 20).await;
            inside.fetch_sub(1, SeqCst);
        };
        client.lock("three").slots(3).run(work).await.unwrap();
    });
    join_all(all).await;
    assert_eq!(most.load(SeqCst), 3);
}

#[tokio::test]
async fn taking_several_locks_does_not_deadlock() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let transfers = (0..10).map(|turn| {
        let client = client.clone();
        tokio::spawn(async move {
            let names = if turn % 2 == 0 { ["a", "b"] } else { ["b", "a"] };
            let locks = client.lock_all(names).await.unwrap();
            let both = Txn::new().increment("a", -1).increment("b", 1);
            let both = locks.iter().fold(both, Txn::if_held);
            assert!(client.transaction(both.clone()).await.unwrap().succeeded);
            drop(locks);
            both
        })
    });
    for late in join_all(transfers).await {
        assert!(!client.transaction(late.unwrap()).await.unwrap().succeeded);
    }
    assert_eq!(client.store().get("b").await.unwrap().unwrap().number(), Some(10));
}

#[tokio::test]
async fn a_key_is_deleted_with_its_lease_and_watches_get_the_reason() {
    let cluster = cluster(1);
    let client = cluster.client().await;
    let mut watching = client.store().watch("services/").await.unwrap();
    let left = client.lease_grant(MEDIUM).await.unwrap().lease;
    client.put_on(left, "services/a", "1").await.unwrap();
    assert!(client.leases().await.unwrap().iter().any(|lease| lease.lease == left));
    assert_eq!(expired(&watching.next().await.unwrap().events[0]), None);
    assert_eq!(expired(&watching.next().await.unwrap().events[0]), Some(left));
    let late = client.put_on(left, "services/a", "1").await;
    assert_matches!(late, Err(Error::NotExecuted { code: ErrorCode::NotFound, .. }));
}

#[tokio::test]
async fn a_long_range_is_read_at_one_revision_while_it_is_written() {
    const COUNT: usize = 2_500;
    let cluster = cluster(1);
    let client = cluster.client().await;
    let store = client.store();
    let fill = async |value: &'static str| {
        let puts = (0..COUNT).map(|n| store.put(format!("k/{n:05}"), value));
        join_all(puts).await.into_iter().map(|put| put.unwrap()).max().unwrap()
    };
    let old = fill("old").await;
    let mut scan = store.scan("k/");
    let first = scan.next().await.unwrap().unwrap();
    let newest = fill("new").await;
    assert_eq!(first.text(), Some("old"));
    let mut count = 1;
    while let Some(entry) = scan.next().await {
        assert_eq!(entry.unwrap().text(), Some("old"));
        count += 1;
    }
    assert_eq!((count, scan.revision()), (COUNT, old));
    assert_eq!(store.get_at("k/00000", old).await.unwrap().unwrap().text(), Some("old"));
    client.compact(newest).await.unwrap();
    let gone = store.scan_at("k/", old).all().await.map(|all| all.len());
    assert_matches!(gone, Err(Error::Compacted { .. }));
}

#[tokio::test]
async fn resolve_gives_a_final_answer() {
    let cluster = cluster(3);
    let others = cluster.client().await;
    let mut executed = 0;
    let mut never = 0;
    for turn in 0..4 {
        let client = cluster.client().await;
        let key = format!("k/{turn}");
        client.put("warm", "x").await.unwrap();
        let leader = cluster.leader().await;
        // In every second round, the write is in flight when the leader stops.
        let put = Op::Put(Put { key: key.clone().into(), value: "x".into(), ..Put::default() });
        let put = client.submit(put, Some(SHORT / 4));
        if turn % 2 == 0 {
            tokio::time::sleep(Duration::from_micros(400 * turn)).await;
        }
        cluster.pause(leader);
        let put = put.await;
        if let Err(Error::Unknown { session, id, .. }) = put {
            let resolved = others.resolve_in(session, id).await.unwrap();
            cluster.resume(leader);
            cluster.settled().await;
            let is_there = others.get(key).await.unwrap().entry.is_some();
            match &resolved {
                Resolved::Executed(result) => assert!(result.is_ok() && is_there),
                Resolved::NotExecuted => assert!(!is_there, "it was executed after resolve"),
                Resolved::Forgotten => panic!("nobody acknowledged it"),
            }
            *(if is_there { &mut executed } else { &mut never }) += 1;
            assert_eq!(others.resolve_in(session, id).await.unwrap(), resolved);
        } else {
            cluster.resume(leader);
        }
    }
    println!("{executed} were executed, {never} never will be");
    assert!(executed + never > 0, "no outcome was unknown");
}

#[tokio::test]
async fn an_election_reports_its_leader_and_the_next_candidate_takes_over() {
    let cluster = cluster(3);
    let client = cluster.client().await;
    let election = client.election("scheduler").ttl(LONG);
    let mut leaders = election.leaders();
    assert_eq!(leaders.changed().await, Ok(None));
    let ann = election.campaign("ann").await.unwrap();
    assert_eq!(leaders.changed().await.unwrap().unwrap().value, "ann");
    let other = election.clone();
    let bob = tokio::spawn(async move { other.campaign("bob").await.unwrap() });
    // To the election, a pause of the Raft leader is an outage shorter than the lease.
    let paused = cluster.leader().await;
    cluster.pause(paused);
    tokio::time::sleep(SHORT / 4).await;
    cluster.resume(paused);
    assert!(!ann.is_lost());
    ann.release().await.unwrap();
    let bob = bob.await.unwrap();
    let told = wait_for("bob", TIMEOUT, async || {
        leaders.changed().await.unwrap().filter(|leader| leader.value == "bob")
    });
    assert_eq!(told.await.fence, bob.fence());
    assert_eq!(election.leader().await.unwrap().unwrap().value, "bob");
}

/// Takes a job with a client that stops before it can release anything.
fn take_and_die(endpoints: Vec<String>) -> Bytes {
    let taker = std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let taken = runtime.block_on(async {
            let client = Client::builder().endpoints(endpoints).connect().await.unwrap();
            client.queue("jobs").ttl(MEDIUM).take().await.unwrap()
        });
        drop(runtime);
        // A program that is killed drops nothing.
        std::mem::ManuallyDrop::new(taken).value().clone()
    });
    taker.join().unwrap()
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unacknowledged_queue_items_return_and_each_counts_once() {
    const COUNT: i64 = 30;
    let mut cluster = cluster(3);
    let client = cluster.client().await;
    let queue = client.queue("jobs").ttl(MEDIUM).retry_delay(Duration::ZERO);
    for number in 0..COUNT {
        queue.put(number.to_string()).await.unwrap();
    }
    let lazy = queue.take().await.unwrap();
    assert_eq!(lazy.value(), "0");
    lazy.give_back().await.unwrap();
    assert_eq!(take_and_die(cluster.endpoints()), "0", "it came back at once");
    assert_eq!(queue.try_take().await.unwrap().unwrap().value(), "1", "the first one is taken");
    let takers = (0..3).map(|_| {
        let queue = queue.clone();
        tokio::spawn(async move {
            let began = Instant::now();
            while queue.count().await.unwrap() != (0, 0) {
                assert!(began.elapsed() < TIMEOUT, "an item does not return");
                let Some(job) = queue.take_within(SHORT).await.unwrap() else { continue };
                let sum = job.value().clone();
                let sum = std::str::from_utf8(&sum).unwrap().parse().unwrap();
                let done = Txn::new().increment("jobs done", 1).increment("sum", sum);
                // If the lease is lost or the outcome unknown, the item is either redelivered or
                // already done.
                let _ = job.acknowledge_with(done).await;
            }
        })
    });
    let takers: Vec<_> = takers.collect();
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.start_node(leader);
    join_all(takers).await.into_iter().for_each(|taker| taker.unwrap());
    let store = client.store();
    let sum = store.get("sum").await.unwrap().unwrap().number();
    assert_eq!(store.get("jobs done").await.unwrap().unwrap().number(), Some(COUNT));
    assert_eq!(sum, Some(COUNT * (COUNT - 1) / 2));
    assert_eq!(queue.count().await.unwrap(), (0, 0));
}

#[tokio::test]
async fn an_item_whose_put_got_no_answer_is_queued_once_by_following_the_error() {
    let cluster = cluster(1);
    cluster.leader().await;
    let client = Client::builder().endpoints(cluster.endpoints()).deadline(MEDIUM);
    let client = client.connect().await.unwrap();
    let queue = client.queue("jobs");
    queue.put("first").await.unwrap();
    cluster.pause(1);
    let mut put = queue.put("second").await.map(drop);
    assert!(put.is_err(), "nobody could answer");
    cluster.resume(1);
    while let Err(error) = put {
        put = if error.is_certain() {
            queue.put("second").await.map(drop)
        } else {
            client.resolve(&error).await.map(drop)
        };
    }
    assert_eq!(queue.count().await.unwrap(), (2, 0));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_view_is_complete_across_a_restart_of_all_nodes() {
    let mut cluster = cluster(3);
    let client = cluster.client().await;
    let store = client.store();
    store.put("k/before", "1").await.unwrap();
    let mut view = client.view("k/");
    view.ready().await.unwrap();
    assert_eq!(view.get("k/before").unwrap().text(), Some("1"));
    let writer = store.clone();
    let writing = tokio::spawn(async move {
        for number in 0..120 {
            writer.put(format!("k/{}", number % 40), number.to_string()).await.unwrap();
            if number % 7 == 0 {
                writer.delete(format!("k/{}", number % 11)).await.unwrap();
            }
            tokio::time::sleep(SHORT / 100).await;
        }
    });
    while view.get("k/39").is_none() {
        view.changed().await;
    }
    cluster.restart_all();
    assert!(view.age().unwrap() > Duration::ZERO);
    writing.await.unwrap();
    let last = store.put("k/last", "x").await.unwrap();
    while view.revision() < last {
        view.changed().await;
    }
    let entries: Vec<_> = view.entries().values().cloned().collect();
    assert_eq!(entries, store.scan("k/").all().await.unwrap());
    assert!(view.age().unwrap() < 10 * SHORT);
}
