//! Calls through followers: a failover only delays them, and each write is executed once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_harness::disk::Shim;
use quorate_harness::json::{Gateway, b64};
use quorate_harness::proxy::{Rules, Way};
use quorate_harness::{Cluster, Setup, wait_for, wait_until};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::etcd::{gateway, quorate};

/// Half the time after which the session of a node expires by itself.
const SOON: Duration = Duration::from_secs(30);

async fn follower(cluster: &Cluster) -> Gateway {
    gateway(cluster, cluster.others(cluster.leader().await)[0])
}

fn put(key: &str) -> Value {
    json!({"key": b64(key), "value": b64("value"), "prev_kv": true})
}

/// The key's version on that node, without asking the leader.
fn local_version(gateway: &Gateway, key: &str) -> u64 {
    let range = gateway.ok("/kv/range", &json!({"key": b64(key), "serializable": true}));
    range["kvs"][0]["version"].as_str().map_or(0, |version| version.parse().unwrap())
}

/// A thread that writes one key repeatedly, and checks that its version equals the number of
/// writes. It panics on an error or a wrong version.
struct Counter {
    count: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    pause_ms: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Counter {
    fn start(gateway: Gateway, key: String) -> Self {
        let count = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let pause_ms = Arc::new(AtomicU64::new(0));
        let pause = Arc::clone(&pause_ms);
        let counted = Arc::clone(&count);
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::SeqCst) {
                gateway.ok("/kv/put", &put(&key));
                let expected = counted.fetch_add(1, Ordering::SeqCst) + 1;
                assert_eq!(local_version(&gateway, &key), expected, "{key}");
                std::thread::sleep(Duration::from_millis(pause.load(Ordering::SeqCst)));
            }
        });
        Self { count, stop, pause_ms, thread }
    }

    fn wait_for_progress(&self) {
        let goal = self.count.load(Ordering::SeqCst) + 3;
        let is_done = || self.count.load(Ordering::SeqCst) >= goal || self.thread.is_finished();
        wait_until("three more writes", is_done);
    }

    fn finish(self) -> u64 {
        self.stop.store(true, Ordering::SeqCst);
        self.thread.join().unwrap();
        self.count.load(Ordering::SeqCst)
    }
}

/// Runs counters at both followers while the leader fails and comes back, twice.
async fn count_through(setup: Setup, fail: fn(&mut Cluster, u64), recover: fn(&mut Cluster, u64)) {
    let mut cluster = setup.start();
    let mut writes = 0;
    for round in 0..2 {
        let leader = cluster.leader().await;
        let nodes = cluster.others(leader).repeat(4).into_iter().enumerate();
        let start = |(n, node)| Counter::start(gateway(&cluster, node), format!("{round}/{n}"));
        let counters: Vec<Counter> = nodes.map(start).collect();
        counters.iter().for_each(Counter::wait_for_progress);
        fail(&mut cluster, leader);
        counters.iter().for_each(Counter::wait_for_progress);
        // Only the failure has to meet many writes in flight.
        counters.iter().for_each(|counter| counter.pause_ms.store(100, Ordering::SeqCst));
        recover(&mut cluster, leader);
        gateway(&cluster, leader).wait_until_healthy();
        writes += counters.into_iter().map(Counter::finish).sum::<u64>();
    }
    let range = gateway(&cluster, 1).ok("/kv/range", &json!({"key": b64("none")}));
    assert_eq!(range["header"]["revision"], (1 + writes).to_string());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn counters_are_exact_and_see_no_error_when_the_leader_is_killed() {
    count_through(Setup::new(quorate(), 3), Cluster::kill, Cluster::start_node).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn counters_are_exact_and_see_no_error_when_the_leader_is_frozen() {
    let setup = Setup::new(quorate(), 3);
    count_through(setup, |cluster, id| cluster.pause(id), |cluster, id| cluster.resume(id)).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn counters_are_exact_and_see_no_error_when_the_leaders_disk_hangs() {
    let setup = Setup::new(quorate(), 3).disk_faults(Shim::compile().unwrap());
    count_through(setup, |it, id| it.disk(id).stall(true), |it, id| it.disk(id).heal()).await;
}

#[tokio::test]
async fn a_counter_is_exact_over_a_link_that_repeats_damages_and_breaks() {
    let cluster = Setup::new(quorate(), 3).proxies(1).start();
    let leader = cluster.leader().await;
    let node = cluster.others(leader)[0];
    let counter = Counter::start(gateway(&cluster, node), "key".to_owned());
    counter.wait_for_progress();
    let rules = Rules {
        double_millionths: 30_000,
        corrupt_millionths: 30_000,
        reset_millionths: 30_000,
        ..Rules::default()
    };
    cluster.net().set(Way::nodes(node, leader), rules.clone());
    cluster.net().set(Way::nodes(node, leader).back(), rules);
    (0..15).for_each(|_| counter.wait_for_progress());
    let count = counter.finish();
    assert_eq!(local_version(&gateway(&cluster, leader), "key"), count);
}

#[tokio::test]
async fn a_lease_is_renewed_although_the_leader_is_frozen() {
    let cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let follower = gateway(&cluster, cluster.others(leader)[0]);
    follower.ok("/lease/grant", &json!({"ID": 7, "TTL": 60}));
    cluster.pause(leader);
    assert_eq!(follower.ok("/lease/keepalive", &json!({"ID": 7}))["result"]["TTL"], "60");
}

#[tokio::test]
async fn without_a_quorum_a_write_gets_code_14_in_time_and_no_leader_means_not_executed() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let node = cluster.others(cluster.leader().await)[0];
    let survivor = gateway(&cluster, node);
    cluster.others(node).into_iter().for_each(|id| cluster.kill(id));
    let started = Instant::now();
    let (status, error) = survivor.post("/kv/put", &put("refused"));
    assert!(started.elapsed() < Duration::from_secs(10));
    assert_eq!((status, &error["code"]), (503, &json!(14)));
    assert_eq!(error["message"], "etcdserver: no leader");
    cluster.others(node).into_iter().for_each(|id| cluster.start_node(id));
    cluster.leader().await;
    survivor.ok("/kv/put", &put("later"));
    assert_eq!(local_version(&survivor, "refused"), 0);
}

#[tokio::test]
async fn large_values_pass_both_ways_and_the_idle_session_is_closed() {
    let cluster = Cluster::start(quorate(), 3, "");
    let follower = follower(&cluster).await;
    let large = b64(vec![7; 1 << 20]);
    follower.ok("/kv/put", &json!({"key": b64("key"), "value": large}));
    assert!(follower.ok("/kv/put", &put("key"))["prev_kv"]["value"] == large);
    // Write again before each look: reading a large reply may take so long that the session closes.
    let has_one = async || {
        follower.ok("/kv/put", &put("key"));
        cluster.status(1).await.filter(|it| it.sessions == 1)
    };
    wait_for("open session", SOON, has_one).await;
    let has_none = async || cluster.status(1).await.filter(|it| it.sessions == 0);
    wait_for("end of the idle session", SOON, has_none).await;
}

#[tokio::test]
async fn an_idempotency_key_gives_the_same_result_on_every_node() {
    let cluster = Cluster::start(quorate(), 3, "");
    let leader = gateway(&cluster, cluster.leader().await);
    let (_, opened) = leader.send("POST", "/v1/session", "").unwrap();
    let key = format!("{}/1", opened["session"]);
    for node in cluster.ids() {
        let gateway = gateway(&cluster, node).with("Idempotency-Key", &key);
        assert_eq!(gateway.ok("/kv/put", &put("key"))["header"]["revision"], "2");
    }
}

#[tokio::test]
async fn writes_go_on_when_clients_have_taken_all_sessions() {
    let cluster = Cluster::start(quorate(), 3, "[limits]\nsessions = 1\n");
    let follower = follower(&cluster).await;
    let _client = cluster.client().await;
    follower.ok("/kv/put", &put("key"));
    assert_eq!(local_version(&follower, "key"), 1);
}

/// Several forwarders in each node, and the longest time for a stop.
const PATIENT_STOP: &str = "
[runtime]
threads = 4
[raft]
election_timeout_ms = 2_000
transfer_on_stop_ms = 60_000
";

#[tokio::test]
async fn a_follower_that_stops_waits_until_a_slow_leader_has_closed_its_session() {
    let mut cluster = Cluster::start(quorate(), 3, PATIENT_STOP);
    let leader = cluster.leader().await;
    let node = cluster.others(leader)[0];
    gateway(&cluster, node).wait_until_healthy();
    gateway(&cluster, node).ok("/kv/put", &put("key"));
    cluster.pause(leader);
    cluster.signal(node, Signal::TERM);
    // A node that does not wait hangs up in this time.
    tokio::time::sleep(Duration::from_millis(300)).await;
    cluster.resume(leader);
    assert_eq!(cluster.wait(node), Some(0));
    let has_none = async || cluster.status(leader).await.filter(|it| it.sessions == 0);
    wait_for("close of the session before it expires", SOON, has_none).await;
}

/// Writes until a write fails, and counts the successful writes.
fn write_until_refused(gateway: &Gateway, count: &AtomicU64) {
    while let Ok((200, _)) = gateway.send("POST", "/v3/kv/put", &put("key").to_string()) {
        count.fetch_add(1, Ordering::SeqCst);
    }
}

#[tokio::test]
async fn a_node_that_stops_answers_its_writes_and_closes_its_sessions() {
    let mut cluster = Cluster::start(quorate(), 3, PATIENT_STOP);
    let count = AtomicU64::new(0);
    for stops_leader in [false, true] {
        let leader = cluster.leader().await;
        let node = if stops_leader { leader } else { cluster.others(leader)[0] };
        let stopping = gateway(&cluster, node);
        stopping.wait_until_healthy();
        let goal = count.load(Ordering::SeqCst) + 50;
        std::thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| write_until_refused(&stopping, &count));
            }
            wait_until("some writes", || count.load(Ordering::SeqCst) >= goal);
            cluster.stop(node);
        });
        cluster.start_node(node);
        stopping.wait_until_healthy();
        assert_eq!(local_version(&stopping, "key"), count.load(Ordering::SeqCst));
        let has_none = async || cluster.status(node).await.filter(|it| it.sessions == 0);
        wait_for("close of the sessions before they expire", SOON, has_none).await;
    }
}
