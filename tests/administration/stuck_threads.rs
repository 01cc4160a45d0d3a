//! Nodes with a frozen thread, and slow nodes that must not be taken for such.

use std::process::Command;
use std::time::Duration;

use quorate_client::Client;
use quorate_harness::disk::Shim;
use quorate_harness::freeze::Freezer;
use quorate_harness::grpc::Grpc;
use quorate_harness::load::Load;
use quorate_harness::raw::http;
use quorate_harness::{Cluster, Setup, TIMEOUT, free_addresses, wait_for, wait_until};
use tokio::time::{sleep, timeout};

use crate::quorate;

const SERVING: [&str; 5] = ["raft", "clock", "clients", "log", "state"];
const UPKEEP: &[&str] = &[
    "checkpoint",
    "snapshot",
    "floor",
    "space",
    "pressure",
    "checkup",
    "reload",
    "recovery",
    "alarms",
    "scrub",
    "repack",
    "observer",
    "upkeep",
    "directory",
    "supervisor",
];
const READINESS: [&str; 5] = ["/readyz", "/readyz?verbose", "/health", "/leaderz", "/voterz"];
const LIVENESS: [&str; 2] = ["/healthz", "/livez"];
const ONE_CLIENT_THREAD: &str = "[runtime]\nthreads = 1\n";

fn get(address: &str, path: &str) -> (u16, String) {
    http(address, &format!("GET {path}"), b"").unwrap()
}

/// Whether the text has this thread in its list of stuck ones.
fn names(text: &str, thread: &str) -> bool {
    let mut lists = text.split("stuck thread").skip(1).filter_map(|rest| rest.split(')').next());
    lists.any(|list| list.contains(thread))
}

fn wait_for_failure(address: &str, path: &str, thread: &str) {
    wait_until(&format!("{path} that names {thread}"), || {
        let (status, text) = get(address, path);
        status == 503 && names(&text, thread)
    });
}

fn wait_for_diagnosis(cluster: &Cluster, id: u64, thread: &str) {
    wait_until(&format!("doctor that names {thread} of n{id}"), || {
        let doctor = cluster.quorate(&["doctor"]);
        let is_it = |line: &str| line.contains(&format!("n{id} has")) && names(line, thread);
        doctor.code != Some(0) && doctor.err.lines().any(is_it)
    });
}

/// One node, and its address for probes.
async fn alone() -> (Cluster, String) {
    let probes = free_addresses(1).remove(0);
    let more = format!("{ONE_CLIENT_THREAD}[metrics]\naddress = '{probes}'\n");
    let cluster = Cluster::start(quorate(), 1, &more);
    cluster.client().await.put("a", "1").await.unwrap();
    (cluster, probes)
}

/// Each thread gets a new cluster, because a leader is slow to choose a voter that has failed before.
async fn freeze_in_turn(threads: &[&str], of_leader: bool) {
    let freezer = Freezer::compile();
    for thread in threads {
        let cluster = Cluster::start(quorate(), 3, ONE_CLIENT_THREAD);
        let load = Load::start_light(3, &cluster.endpoints()).await;
        let leader = cluster.leader().await;
        let id = if of_leader { leader } else { leader % 3 + 1 };
        let frozen = freezer.freeze(cluster.pid(id), thread);
        if UPKEEP.contains(thread) {
            load.slow_down();
        }
        let began = std::time::Instant::now();
        cluster.leader_of(&[id % 3 + 1, (id + 1) % 3 + 1]).await;
        load.next_ack().await;
        println!("{thread}: a write at another leader after {:?}", began.elapsed());
        wait_for_diagnosis(&cluster, id, thread);
        load.speed_up();
        load.next_ack().await;
        drop(frozen);
        wait_until("recovery", || cluster.quorate(&["doctor"]).code == Some(0));
        load.finish(&cluster.client().await).await;
        cluster.settled().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn a_leader_with_a_stuck_thread_is_replaced_and_no_write_is_lost() {
    freeze_in_turn(&SERVING, true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn a_leader_with_stuck_upkeep_steps_aside() {
    freeze_in_turn(UPKEEP, true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn a_follower_with_a_stuck_thread_is_named_and_writes_go_on() {
    freeze_in_turn(&SERVING, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn a_follower_with_stuck_upkeep_is_named() {
    freeze_in_turn(UPKEEP, false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn doctor_gives_no_all_clear_if_its_request_needed_a_failover() {
    let cluster = Cluster::start(quorate(), 3, "");
    let freezer = Freezer::compile();
    wait_until("an all-clear", || cluster.quorate(&["doctor"]).code == Some(0));
    let id = cluster.leader().await;
    let _frozen = freezer.freeze(cluster.pid(id), "state");
    let (code, said) = cluster.quorate(&["doctor"]).code_and_text();
    assert!(code != Some(0) && !said.contains("nothing is wrong"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn probes_and_metrics_name_a_thread_that_holds_the_lock_of_the_state() {
    let (cluster, probes) = alone().await;
    let freezer = Freezer::compile();
    let reader = Client::builder().endpoint(cluster.endpoint(1)).deadline(TIMEOUT);
    let reader = reader.connect().await.unwrap();
    let load = Load::start(16, &cluster.endpoints()).await;
    let frozen = wait_for("freeze under the lock", TIMEOUT, async || {
        let frozen = freezer.freeze_at_work(cluster.pid(1), "state");
        timeout(Duration::from_secs(2), reader.get_stale("a")).await.is_err().then_some(frozen)
    })
    .await;
    load.slow_down();
    assert_eq!(get(&probes, "/metrics").0, 200);
    wait_for_failure(&probes, "/readyz", "state");
    assert_eq!(LIVENESS.map(|path| get(&probes, path).0), [200; 2]);
    for path in READINESS.iter().chain(&LIVENESS) {
        wait_for_failure(&probes, path, "state");
    }
    assert!(get(&probes, "/metrics").1.contains("{alarm=\"thread_stuck\"} 1"));
    drop(frozen);
    for path in READINESS.iter().chain(&LIVENESS) {
        wait_until(path, || get(&probes, path).0 == 200);
    }
    assert!(cluster.quorate(&["events"]).success().contains("thread_stuck begins"));
    load.finish(&cluster.client().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn a_stuck_node_sends_clients_on_and_sigterm_ends_it() {
    let freezer = Freezer::compile();
    for thread in ["raft", "state", "clients", "log"] {
        let (mut cluster, probes) = alone().await;
        let node = Grpc::at(cluster.endpoint(1)).await.with("user-agent", "grpc-go/1.70.0");
        let watch = node.watch("a").await.unwrap();
        let _frozen = freezer.freeze(cluster.pid(1), thread);
        // The supervisor has noticed nothing yet.
        assert_ne!(cluster.quorate(&["--timeout-ms", "1000", "doctor"]).code, Some(0), "{thread}");
        wait_for_failure(&probes, "/readyz", thread);
        if ["raft", "state"].contains(&thread) {
            assert_eq!(node.put("a", 1).await.unwrap_err().1, "there is no connection available");
            assert!(names(&http(cluster.endpoint(1), "PUT /v1/kv/a", b"2").unwrap().1, thread));
            assert_eq!(watch.status().await.0, 14);
            let health = node.start("/grpc.health.v1.Health/Check", &()).only::<i32>().await;
            assert_eq!(health, Ok(2), "NOT_SERVING");
            assert!(names(&cluster.quorate(&["status"]).out, thread));
        }
        cluster.signal(1, rustix::process::Signal::TERM);
        assert_eq!(cluster.exit_code(1, TIMEOUT).await, 70, "{thread}");
        cluster.start_node(1);
        wait_until("the stored value", || cluster.quorate(&["get", "a"]).out.trim() == "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for ptrace"]
async fn a_stuck_measurement_of_the_disk_slows_no_client() {
    let cluster = Cluster::start(quorate(), 1, "[runtime]\nmemory_bytes = 268_435_456\n");
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    let _frozen = Freezer::compile().freeze(cluster.pid(1), "space");
    // This is more than the node reads at full speed between two measurements of its memory.
    for _ in 0..70 {
        client.put("a", vec![0; 1_000_000]).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_pause_and_a_stall_of_all_disks_are_no_stuck_threads() {
    let cluster = Setup::new(quorate(), 3).disk_faults(Shim::compile().unwrap()).start();
    let load = Load::start_light(2, &cluster.endpoints()).await;
    (1..=3).for_each(|id| cluster.disk(id).stall(true));
    cluster.pause(3);
    sleep(Duration::from_secs(22)).await;
    cluster.resume(3);
    for id in [3, 2, 1] {
        assert_eq!(LIVENESS.map(|path| get(cluster.endpoint(id), path).0), [200; 2]);
        cluster.disk(id).stall(false);
    }
    load.finish(&cluster.client().await).await;
    for id in 1..=3 {
        let log = cluster.last_lines(id, usize::MAX);
        assert!(!log.contains("stuck"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_stuck_event_log_file_stops_neither_alarms_nor_token_recovery_nor_reloads() {
    let (cluster, _) = alone().await;
    cluster.quorate(&["auth", "init"]).success();
    let log = || cluster.last_lines(1, usize::MAX);
    let fifo = cluster.dir.path().join("fifo");
    wait_until("the alarm in the log", || {
        // Opening a FIFO blocks. Until the node has done so, it may replace the file.
        assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
        std::fs::rename(&fifo, cluster.data_dir(1).join("events")).unwrap();
        log().lines().any(|line| line.contains("alarm: upkeep_stuck") && names(line, "checkup"))
    });
    assert!(cluster.quorate(&["auth", "recover"]).success().starts_with("qt_"));
    cluster.edit_config("[runtime]", "[runtime");
    wait_until("a reload", || log().contains("alarm: cannot_restart"));
}
