//! The metrics, the alerts and dashboard that use them, and the warnings of `doctor`.

use std::collections::BTreeSet;
use std::process::Command;

use quorate_harness::disk::Shim;
use quorate_harness::raw::{Socket, http};
use quorate_harness::{
    Cluster, Running, Setup, TIMEOUT, run, run_with_input, split, wait_for, wait_until,
};
use quorate_protocol::wire::client::{Op, Watch, WatchOp, Watched};
use serde_json::Value;

use crate::quorate;

const ALERTS: &str = include_str!("../../../packaging/monitoring/alerts.yml");
const ALERT_TESTS: &str = concat!(
    include_str!("../../../packaging/monitoring/alerts_test.yml"),
    include_str!("../../../packaging/monitoring/long_alerts_test.yml")
);
const DASHBOARD: &str = include_str!("../../../packaging/monitoring/dashboard.json");
const ETCD_PUT: &[u8] = br#"{"key": "YQ==", "value": "YQ=="}"#;

fn metrics(cluster: &Cluster, id: u64) -> String {
    http(cluster.endpoint(id), "GET /metrics", b"").unwrap().1
}

fn value(cluster: &Cluster, id: u64, series: &str) -> Option<f64> {
    let start = format!("quorate_{series} ");
    metrics(cluster, id).lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
}

fn puts(cluster: &Cluster, outcome: &str) -> Option<f64> {
    let labels = format!("operation=\"put\",outcome=\"{outcome}\"");
    value(cluster, 1, &format!("client_request_outcomes_total{{{labels}}}"))
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let names = words.filter(|word| word.starts_with("quorate_") || word.starts_with("process_"));
    names.filter(|name| *name != "quorate_docs").collect()
}

fn promtool(args: &str) -> Command {
    Command::new("promtool").arg("--version").output().expect("this test needs promtool");
    let mut command = Command::new("promtool");
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/monitoring"));
    command.args(split(args));
    command
}

#[test]
fn each_alert_is_tested_firing_and_silent() {
    for rule in ALERTS.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let severity = rule.split_once("severity: ").unwrap().1.split_once('}').unwrap().0;
        for expected in ["exp_samples: []", &format!("severity=\"{severity}\"")] {
            let mut cases = ALERT_TESTS.split("- name: '").filter(|case| case.starts_with(name));
            assert!(cases.any(|case| case.contains(expected)), "{name}: no test has {expected}");
        }
    }
}

#[tokio::test]
#[ignore = "needs promtool"]
async fn prometheus_accepts_the_alerts_its_configuration_and_the_metrics() {
    run(promtool("test rules alerts_test.yml long_alerts_test.yml")).success();
    run(promtool("check config --syntax-only prometheus.yml")).success();
    // etcd uses these names for gauges, although Prometheus reserves `_total` for counters.
    let text = metrics_of_a_leader().await.replace("mvcc_watcher_total", "mvcc_watchers");
    let text = text.replace("mvcc_keys_total", "mvcc_keys");
    run_with_input(promtool("check metrics"), text.as_bytes()).success();
}

/// The metrics of a leader that has a peer, a certificate and an archive.
async fn metrics_of_a_leader() -> String {
    let mut cluster = Setup::new(quorate(), 2).more("[tls]\nmode = \"accept\"\n").prepare();
    cluster.quorate(&split("certs init")).success();
    cluster.quorate(&split("certs node 1 2 --days 2")).success();
    cluster.start_node(1);
    cluster.start_node(2);
    cluster.leader().await;
    cluster.quorate(&split("put a 1")).success();
    cluster.quorate(&split("quota set a 1MB")).success();
    let archive = cluster.log_of(1).with_extension("archive");
    let _follower =
        Running::start(cluster.command(&split("-q backup follow --within 1s")).arg(archive));
    let mut text = String::new();
    wait_until("a leader that has measured a round trip", || {
        let mut all = [1, 2].into_iter().map(|id| metrics(&cluster, id));
        text = all.find(|text| text.contains("\nquorate_raft_is_leader 1")).unwrap_or_default();
        text.contains("\nquorate_peer_round_trip_seconds{")
            && text.contains("\nquorate_archive_lag_seconds{")
    });
    text
}

/// A node counts its memory and its open files only on Linux.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_leader_exports_every_metric_of_the_alerts_and_the_dashboard() {
    let text = metrics_of_a_leader().await;
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    let mut exported: BTreeSet<&str> = samples.flat_map(metric_names).collect();
    // Some file systems, such as btrfs, do not count inodes.
    if rustix::fs::statvfs(std::env::temp_dir()).unwrap().f_files == 0 {
        exported.extend(["quorate_disk_free_inodes", "quorate_disk_min_free_inodes"]);
    }
    serde_json::from_str::<Value>(DASHBOARD).unwrap();
    // An alert's advice names this metric, which appears only with the first error.
    let alerts = ALERTS.replace("`quorate_client_errors_total`", "");
    for file in [alerts.as_str(), DASHBOARD] {
        assert_eq!(&metric_names(file) - &exported, BTreeSet::new());
    }
}

#[tokio::test]
async fn every_end_of_a_watch_is_counted_and_logged_with_its_reason() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let begin = |prefix: &'static str| {
        let watch = Watch { return_previous: true, ..Watch::of(Watched::Prefix(prefix.into())) };
        Op::Watch(WatchOp::Begin(watch.into()))
    };
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), Some(0)).await;
    for (id, op) in (1..).zip([begin("a"), begin("b"), begin("c"), Op::Watch(WatchOp::End(1))]) {
        socket.send(&[(id, op)]).await;
        socket.reply(id).await.unwrap();
    }
    drop(socket);
    for number in 0..17 {
        client.put(format!("long/{number}"), vec![0; 1 << 20]).await.unwrap();
    }
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), Some(0)).await;
    for (id, op) in [(1, begin("long/")), (2, begin("other/"))] {
        socket.send(&[(id, op)]).await;
        socket.reply(id).await.unwrap();
    }
    client.delete_range("long/".into()).await.unwrap();
    for (reason, count) in [("cancelled", 1.0), ("closed", 2.0), ("compacted", 1.0)] {
        let series = format!("watch_ends_total{{reason=\"{reason}\"}}");
        wait_until(&series, || value(&cluster, 1, &series) == Some(count));
    }
    assert_eq!(value(&cluster, 1, "client_watches"), Some(1.0));
    cluster.stop(1);
    let log = cluster.log(1);
    assert!(log.contains("ended: compacted") && log.contains("ended: stopping"), "{log}");
}

#[tokio::test]
async fn requests_of_every_protocol_are_counted_and_timed_once() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    let send = |head, body| http(cluster.endpoint(1), head, body).unwrap().0;
    assert_eq!(send("PUT /v1/kv/a", b"2"), 200);
    assert_eq!(send("POST /v3/kv/put", ETCD_PUT), 200);
    assert_eq!(send("PUT /v1/kv/a?lease=x", b"2"), 400);
    assert_eq!(send("POST /v3/kv/put", b"{}"), 400);
    assert_eq!(puts(&cluster, "ok"), Some(3.0));
    assert_eq!(puts(&cluster, "rejected"), Some(2.0));
    let of_put = |name| value(&cluster, 1, &format!("{name}{{operation=\"put\"}}")).unwrap();
    assert_eq!(of_put("client_requests_total"), 5.0);
    assert_eq!(of_put("client_request_duration_seconds_count"), 3.0);
}

#[tokio::test]
async fn writes_refused_for_space_count_as_failed_and_doctor_names_the_alert() {
    let cluster = Cluster::start(quorate(), 1, "min_free_bytes = 1_000_000_000_000_000\n");
    cluster.leader().await;
    for head in ["PUT /v1/kv/a", "POST /v3/kv/put"].repeat(2) {
        assert_ne!(http(cluster.endpoint(1), head, ETCD_PUT).unwrap().0, 200);
    }
    assert_eq!(puts(&cluster, "not_executed"), Some(4.0));
    assert_eq!(value(&cluster, 1, "alarm_active{alarm=\"low_space\"}"), Some(1.0));
    let (code, text) = cluster.quorate(&["doctor"]).code_and_text();
    assert!(code == Some(1) && text.contains("QuorateRequestsFailing"), "{text}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn doctor_warns_of_a_slow_disk_and_slow_requests() {
    let setup = Setup::new(quorate(), 1).more("[raft]\nelection_timeout_ms = 3_000\n");
    let cluster = setup.disk_faults(Shim::compile().unwrap()).start();
    let client = cluster.client().await;
    cluster.disk(1).delay_us(550_000);
    for _ in 0..3 {
        client.put("a", "1").await.unwrap();
    }
    cluster.disk(1).heal();
    let text = cluster.quorate(&["doctor"]).text();
    assert!(text.contains("QuorateSlowDisk") && text.contains("QuorateSlowRequests"), "{text}");
}

#[tokio::test]
async fn a_stopped_follower_lags_and_then_reaches_the_same_hash() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let follower = cluster.leader().await % 3 + 1;
    cluster.settled().await;
    cluster.kill(follower);
    let client = cluster.client().await;
    let writes = (0..1_100).map(|number| client.put(format!("k{number}"), "1"));
    futures_util::future::try_join_all(writes).await.unwrap();
    let others: Vec<u64> = (1..=3).filter(|id| *id != follower).collect();
    let lag = |cluster: &Cluster, unit: &str| {
        let series = format!("follower_lag_{unit}{{peer=\"{follower}\"}}");
        others.iter().find_map(|id| value(cluster, *id, &series))
    };
    wait_until("a lag in entries", || lag(&cluster, "entries") >= Some(1_100.0));
    wait_until("a lag in seconds", || lag(&cluster, "seconds") > Some(0.5));
    cluster.start_node(follower);
    wait_until("no lag", || lag(&cluster, "seconds") == Some(0.0));
    cluster.settled().await;
    let hashes = [1, 2, 3].map(|id| value(&cluster, id, "state_hash{stride=\"1024\"}").unwrap());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[tokio::test]
async fn a_damaged_checkpoint_is_reported_until_it_is_deleted() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    cluster.kill(1);
    let aside = cluster.data_dir(1).join("state.damaged-1");
    std::fs::create_dir(&aside).unwrap();
    cluster.start_node(1);
    cluster.leader().await;
    assert!(cluster.quorate(&["doctor"]).text().contains("QuorateDamage"));
    std::fs::remove_dir_all(aside).unwrap();
    wait_until("no damage", || value(&cluster, 1, "damaged_checkpoints") == Some(0.0));
}

/// The proxy keeps the connections open, so only the unanswered pings show the fault.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_silent_link_between_followers_is_reported() {
    let cluster = Setup::new(quorate(), 3).proxies(1).start();
    let one = cluster.leader().await % 3 + 1;
    let other = one % 3 + 1;
    let link = |name| value(&cluster, one, &format!("peer_{name}{{peer=\"{other}\"}}"));
    wait_until("a round trip", || link("round_trip_seconds").is_some());
    cluster.net().split(&[one], &[other]);
    let is_down = async || (link("connected") == Some(0.0)).then_some(());
    wait_for("a broken link", TIMEOUT, is_down).await;
    wait_until("a complaint", || cluster.quorate(&["doctor"]).code == Some(1));
    cluster.net().heal();
    wait_until("a working link", || link("connected") == Some(1.0));
}

#[tokio::test]
async fn the_json_log_has_one_object_a_line() {
    let mut cluster = Cluster::start(quorate(), 1, "[log]\nformat = \"json\"\n");
    cluster.leader().await;
    cluster.stop(1);
    let log = cluster.log(1);
    assert!(log.contains("serves clients"), "{log}");
    for line in log.lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let fields = ["time", "level", "target", "message"];
        assert!(fields.iter().all(|field| record[field].is_string()), "{line}");
    }
}
