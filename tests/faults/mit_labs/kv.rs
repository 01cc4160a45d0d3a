//! The key-value lab of the MIT course (4A and 4B of 2021 to 2024), against real processes through
//! the proxies. Set `QUORATE_MIT=full` to run it at full length.
//!
//! The course accepts an "unknown" verdict from its checker; these tests do not. Log size limits
//! are scaled: the smallest configurable bound replaces the course's 1,000 bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_client::Client;
use quorate_harness::judge::judge;
use quorate_harness::mit_labs::{Lab, is_full, length};
use quorate_harness::proxy::Rules;
use quorate_harness::recorder::Recorder;
use quorate_harness::wait_for;
use quorate_harness::{TIMEOUT, history};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Append, Get, Op, Put, Success};
use quorate_raft::Random;
use tokio::time::sleep;

use crate::quorate;

/// A checkpoint after a thousand entries or a mebibyte, and files of a mebibyte: the course's
/// `maxraftstate`.
const SMALL: &str = "
segment_bytes = 1_048_576
[raft]
snapshot_entries = 1_000
snapshot_bytes = 1_048_576
trailing_entries = 100
catch_up_bytes = 0
";

/// No checkpoint. With the default, a busy machine may cause one, because applying takes longer.
const UNLIMITED: &str = "[raft]\nsnapshot_entries = 1_000_000_000\n";

/// The course's limit: eight times `maxraftstate`.
const LOG_BYTES: u64 = 8 << 20;

/// The heartbeat of the speed tests. It is so long that a call that waits for it takes longer than
/// one on any slow machine.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// The parameters of the course's generic test.
#[derive(Clone, Copy, Default)]
struct Generic {
    clients: u64,
    servers: u64,
    unreliable: bool,
    crash: bool,
    partitions: bool,
    snapshots: bool,
    random_keys: bool,
}

fn lab(servers: u64, more: &str) -> Lab {
    Lab::start(quorate(), servers, more)
}

fn client(lab: &Lab, seed: u64) -> Client {
    let builder = Client::builder().endpoints(lab.cluster.endpoints()).seed(seed);
    // The course's clients learn of a lost message at once. A short silence timeout approximates
    // that.
    builder.silence(Duration::from_millis(300)).deadline(TIMEOUT).start().unwrap()
}

impl Generic {
    async fn run(self) {
        let mut lab = lab(self.servers, if self.snapshots { SMALL } else { UNLIMITED });
        lab.cluster.leader().await;
        if self.unreliable {
            lab.network(&Rules::unreliable());
            lab.client_network(&Rules::unreliable());
        }
        let recorder = Arc::new(Recorder::default());
        for round in 0..length(3, 1) {
            self.round(&mut lab, &recorder, round).await;
        }
        lab.network(&Rules::default());
        lab.client_network(&Rules::default());
        lab.cluster.leader().await;
        let calm = lab.cluster.client().await;
        recorder.read_all(&calm).await;
        lab.cluster.settled().await;
        self.check_sizes(&lab).await;
        let needed: &[&str] = if self.random_keys { &["append", "get"] } else { &["append"] };
        let operations = recorder.history();
        history::keep_if_asked(&operations);
        let judgement = judge(&operations, needed);
        judgement.assert_ok();
        println!("{} operations, {} unknown", judgement.operations, judgement.unknown);
    }

    /// Runs clients for five seconds, optionally under partitions. Then optionally crashes all
    /// nodes.
    async fn round(self, lab: &mut Lab, recorder: &Arc<Recorder>, round: u64) {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for number in 0..self.clients {
            let caller = Caller {
                number,
                round,
                clients: self.clients,
                random_keys: self.random_keys,
                pause: self.pause(),
                random: Random::new(number + 1_000 * round),
                client: client(lab, number + 1_000 * round),
                recorder: Arc::clone(recorder),
            };
            tasks.push(tokio::spawn(caller.work(Arc::clone(&stop))));
        }
        let until = Instant::now() + Duration::from_millis(length(5_000, 3_000));
        while self.partitions && Instant::now() < until {
            lab.connect_all();
            // Each node picks a side; one side always has a majority.
            let ids = lab.cluster.ids().into_iter();
            let (one, other) = ids.partition::<Vec<u64>, _>(|_| lab.random.below(2) == 0);
            lab.cluster.net().split(&one, &other);
            sleep(Duration::from_millis(1_000 + lab.random.below(200))).await;
        }
        sleep(until.saturating_duration_since(Instant::now())).await;
        stop.store(true, Ordering::SeqCst);
        lab.connect_all();
        for task in tasks {
            task.await.unwrap();
        }
        if self.crash {
            for id in lab.cluster.ids() {
                lab.crash(id);
            }
            sleep(Duration::from_millis(length(1_000, 200))).await;
            for id in lab.cluster.ids() {
                lab.revive(id);
            }
        }
    }

    /// A client's pause between calls. Snapshots need many entries, and an unreliable network slows
    /// the clients by itself.
    fn pause(self) -> Duration {
        if is_full() || self.snapshots || self.unreliable {
            return Duration::ZERO;
        }
        Duration::from_millis(15 * self.clients)
    }

    async fn check_sizes(self, lab: &Lab) {
        for status in lab.cluster.statuses().await {
            let bytes = status.log_bytes;
            if self.snapshots {
                assert!(bytes <= LOG_BYTES, "node {}: {bytes} bytes of log", status.node);
            } else {
                assert_eq!(status.snapshot_index, 0, "node {} has a snapshot", status.node);
            }
        }
    }
}

/// One of the course's clients.
struct Caller {
    number: u64,
    round: u64,
    clients: u64,
    random_keys: bool,
    pause: Duration,
    random: Random,
    client: Client,
    recorder: Arc<Recorder>,
}

impl Caller {
    /// Half of the calls append and the rest read; with random keys, some put. On a slow machine, a
    /// client may not have done both by the time it is stopped. It then does so before returning,
    /// when all nodes are connected again.
    async fn work(mut self, stop: Arc<AtomicBool>) {
        let mut mine = Vec::new();
        let mut appended = 0;
        let mut has_appended = false;
        let mut has_read = false;
        let mut late = 0;
        while !stop.load(Ordering::SeqCst) || (late < 100 && !(has_appended && has_read)) {
            late += u32::from(stop.load(Ordering::SeqCst));
            sleep(self.pause).await;
            let key = self.key();
            let op = if self.random.below(2) == 0 {
                appended += 1;
                let value = Bytes::from(format!("x {} {appended} y;", self.number));
                Op::Append(Append { key, value })
            } else if self.random_keys && self.random.below(10) == 0 {
                appended += 1;
                let value = Bytes::from(format!("x {} {appended} y;", self.number));
                Op::Put(Put { key, value, ..Put::default() })
            } else {
                Op::Get(Get { key, ..Get::default() })
            };
            let outcome = self.recorder.call(self.number, &self.client, op.clone()).await;
            let done = matches!(outcome, Outcome::Done(_));
            has_appended |= done && matches!(op, Op::Append(_));
            has_read |= done && matches!(op, Op::Get(_));
            if !self.random_keys {
                compare(&mut mine, &op, &outcome);
            }
        }
        let _ = self.client.close().await;
    }

    /// Picks either the client's own key, whose tokens are counted at the end, or a shared key.
    fn key(&mut self) -> Bytes {
        let round = self.round;
        let number = self.number;
        if self.random_keys {
            return format!("k{}.{round}", self.random.below(self.clients)).into();
        }
        format!("t{number}.{round}").into()
    }
}

/// A client that is alone on its key always knows the value.
fn compare(mine: &mut Vec<u8>, op: &Op, outcome: &Outcome) {
    match (op, outcome) {
        (Op::Append(append), Outcome::Done(_)) => mine.extend_from_slice(&append.value),
        (Op::Get(_), Outcome::Done(Success::Get { entry, .. })) => {
            let value = entry.as_ref().map(|entry| entry.value.clone()).unwrap_or_default();
            assert_eq!(value, mine.as_slice());
        }
        (_, outcome) => panic!("a call ended with {outcome:?}"),
    }
}

/// One test of the course's table.
macro_rules! generic {
    ($($name:ident: $clients:literal, $servers:literal $(, $flag:ident)*;)*) => {
        $(
            #[tokio::test]
            #[ignore = "slow: `cargo xtask ci slow` runs it"]
            async fn $name() {
                let test = Generic { clients: $clients, servers: $servers, ..Generic::default() };
                $(let test = Generic { $flag: true, ..test };)*
                test.run().await;
            }
        )*
    };
}

generic! {
    basic_4a: 1, 5;
    concurrent_4a: 5, 5;
    unreliable_4a: 5, 5, unreliable;
    many_partitions_one_client_4a: 1, 5, partitions;
    many_partitions_many_clients_4a: 5, 5, partitions;
    persist_one_client_4a: 1, 5, crash;
    persist_concurrent_4a: 5, 5, crash;
    persist_concurrent_unreliable_4a: 5, 5, unreliable, crash;
    persist_partition_4a: 5, 5, crash, partitions;
    persist_partition_unreliable_4a: 5, 5, unreliable, crash, partitions;
    persist_partition_unreliable_linearizable_4a: 15, 7, unreliable, crash, partitions, random_keys;
    snapshot_recover_4b: 1, 5, crash, snapshots;
    snapshot_recover_many_clients_4b: 20, 5, crash, snapshots;
    snapshot_unreliable_4b: 5, 5, unreliable, snapshots;
    snapshot_unreliable_recover_4b: 5, 5, unreliable, crash, snapshots;
    snapshot_unreliable_recover_concurrent_partition_4b:
        5, 5, unreliable, crash, partitions, snapshots;
    snapshot_unreliable_recover_concurrent_partition_linearizable_4b:
        15, 7, unreliable, crash, partitions, snapshots, random_keys;
}

/// `more` must end in the section `[raft]`.
fn lab_with_long_heartbeat(more: &str) -> Lab {
    let ms = HEARTBEAT.as_millis();
    lab(3, &format!("{more}heartbeat_ms = {ms}\nelection_timeout_ms = {}\n", 4 * ms))
}

/// The course requires three or four calls in each heartbeat interval. The first calls get extra
/// time for a stall.
fn assert_faster_than_heartbeats(started: Instant, calls: u64) {
    let time = started.elapsed();
    let limit = HEARTBEAT * u32::try_from(calls.max(100)).unwrap() / 4;
    assert!(time < limit, "{calls} calls in {time:?}: a call waits for a heartbeat");
}

async fn speed(more: &str) {
    let lab = lab_with_long_heartbeat(more);
    lab.cluster.leader().await;
    let client = lab.cluster.client().await;
    let started = Instant::now();
    for number in 1..=length(1_000, 100) {
        client.append("key", format!("x 0 {number} y")).await.unwrap();
        assert_faster_than_heartbeats(started, number);
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn speed_4a() {
    speed(UNLIMITED).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn speed_4b() {
    speed(SMALL).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unreliable_one_key_4a() {
    let lab = lab(3, "");
    lab.cluster.leader().await;
    lab.network(&Rules::unreliable());
    lab.client_network(&Rules::unreliable());
    let mut tasks = Vec::new();
    for number in 0..5 {
        let client = client(&lab, number);
        tasks.push(tokio::spawn(async move {
            for token in 0..10 {
                client.append("key", format!("x {number} {token} y;")).await.unwrap();
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    let value = client(&lab, 9).get("key").await.unwrap().entry.unwrap().value;
    let text = String::from_utf8(value.to_vec()).unwrap();
    assert_eq!(text.matches('x').count(), 50, "{text}");
    for number in 0..5 {
        let places: Vec<usize> = (0..10)
            .map(|token| {
                let token = format!("x {number} {token} y;");
                let found: Vec<_> = text.match_indices(&token).collect();
                assert_eq!(found.len(), 1, "{token} in {text}");
                found[0].0
            })
            .collect();
        assert!(places.is_sorted(), "client {number} out of order in {text}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn one_partition_4a() {
    let mut lab = lab(5, "");
    let leader = lab.cluster.leader().await;
    let all = lab.cluster.client().await;
    all.put("1", "13").await.unwrap();
    let others = lab.others(leader);
    let minority = vec![leader, others[0]];
    let majority = others[1..].to_vec();
    lab.cluster.net().split(&minority, &majority);
    let addresses = lab.cluster.addresses.clone();
    let of = |ids: &[u64]| {
        let endpoints: Vec<String> = ids.iter().map(|id| addresses[id].clone()).collect();
        Client::builder().endpoints(endpoints).deadline(TIMEOUT)
    };
    lab.cluster.leader_of(&majority).await;
    let strong = of(&majority).connect().await.unwrap();
    strong.put("1", "14").await.unwrap();
    assert_eq!(strong.get("1").await.unwrap().entry.unwrap().value, "14");
    // A client that reaches only the minority can neither write nor read.
    let weak = of(&minority).pinned(true).deadline(Duration::from_secs(1)).start().unwrap();
    let put =
        weak.call(Op::Put(Put { key: "1".into(), value: "15".into(), ..Put::default() }), None);
    let get = weak.call(Op::Get(Get { key: "1".into(), ..Get::default() }), None);
    let (put, get) = tokio::join!(put, get);
    assert!(put.is_err() && get.is_err(), "the minority served: {put:?} {get:?}");
    assert_eq!(strong.get("1").await.unwrap().entry.unwrap().value, "14");
    strong.put("1", "16").await.unwrap();
    lab.connect_all();
    let late = of(&minority).connect().await.unwrap();
    late.put("1", "17").await.unwrap();
    assert_eq!(strong.get("1").await.unwrap().entry.unwrap().value, "17");
    lab.cluster.settled().await;
}

/// Puts of a kilobyte, many at a time, on a hundred keys.
async fn fill(client: &Client, count: u64) {
    let value = Bytes::from(vec![b'v'; 1_000]);
    for from in (0..count).step_by(100) {
        let puts: Vec<_> = (from..from + 100)
            .map(|number| {
                let key = format!("key/{}", number % 100).into();
                let value = value.clone();
                client.submit(Op::Put(Put { key, value, ..Put::default() }), None)
            })
            .collect();
        for put in puts {
            put.await.unwrap();
        }
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_rpc_4b() {
    let mut lab = lab(3, SMALL);
    let leader = lab.cluster.leader().await;
    let lagging = lab.others(leader)[0];
    let client = lab.cluster.client().await;
    client.put("a", "A").await.unwrap();
    lab.cut(lagging);
    fill(&client, 4_000).await;
    client.put("b", "B").await.unwrap();
    let behind =
        wait_for("a status", TIMEOUT, async || lab.cluster.status(lagging).await).await.last_index;
    for id in lab.others(lagging) {
        wait_for("short log without the missed entries", Duration::from_secs(90), async || {
            let status = lab.cluster.status(id).await?;
            (status.log_bytes <= LOG_BYTES && status.first_index > behind).then_some(())
        })
        .await;
    }
    // The lagging node and one other must serve: it needs the snapshot for that.
    lab.connect_all();
    let third = lab.others(lagging).into_iter().find(|id| *id != leader).unwrap();
    lab.cut(third);
    client.put("c", "C").await.unwrap();
    for (key, value) in [("a", "A"), ("b", "B"), ("c", "C")] {
        assert_eq!(client.get(key).await.unwrap().entry.unwrap().value, value);
    }
    lab.connect_all();
    client.put("d", "D").await.unwrap();
    lab.cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_size_4b() {
    let lab = lab_with_long_heartbeat(SMALL);
    lab.cluster.leader().await;
    let client = lab.cluster.client().await;
    let started = Instant::now();
    for round in 1..=length(2_000, 600) {
        client.put("x", "0").await.unwrap();
        assert_eq!(client.get("x").await.unwrap().entry.unwrap().value, "0");
        client.put("x", "1").await.unwrap();
        assert_eq!(client.get("x").await.unwrap().entry.unwrap().value, "1");
        assert_faster_than_heartbeats(started, 4 * round);
    }
    lab.cluster.settled().await;
    for id in lab.cluster.ids() {
        let saved = async || lab.cluster.status(id).await.filter(|it| it.snapshot_index > 0);
        let status = wait_for("snapshot", TIMEOUT, saved).await;
        assert!(status.log_bytes <= LOG_BYTES, "{} bytes of log", status.log_bytes);
        // The course allows 500 bytes for one small key. Our state also holds members and a
        // session.
        assert!(status.state_bytes <= 1_000, "{} bytes of state", status.state_bytes);
        // Each checkpoint appends its changes to the file, up to 4 MiB.
        assert!(status.snapshot_bytes <= LOG_BYTES, "{} bytes on disk", status.snapshot_bytes);
    }
}
