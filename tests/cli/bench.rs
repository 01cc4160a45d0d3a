//! Checks that `bench` and `fsync` report what really happened. Speed itself is not checked.
//!
//! A run without `--rate` fills the processors, so only tests of the closed loop leave it out.

use std::process::Command;

use quorate_harness::{Cluster, TIMEOUT, free_addresses, run, split, wait_for};
use serde_json::Value;

use crate::quorate;

/// Runs a one-second benchmark, checks what must hold for every run, and returns its JSON.
fn bench(cluster: &Cluster, words: &str) -> Value {
    // On a busy machine, hundreds of swaps of long values take more than the default five seconds.
    let command = format!("--timeout-ms 40000 bench {words} --seconds 1 --warm-up 0 --json");
    let output = cluster.quorate(&split(&command));
    assert_eq!(output.code, Some(0), "{words}: {}", output.err);
    assert_eq!(output.err, "", "{words}");
    let found: Value = serde_json::from_slice(&output.raw_out).unwrap();
    assert_eq!((count(&found, "/failed"), &found["last_error"]), (0, &Value::Null), "{found}");
    assert!(count(&found, "/completed") > 0, "{found}");
    let of = |name: &str| found["latency_ms"][name].as_f64().unwrap();
    let times = ["min", "p50", "p90", "p99", "p999", "max"].map(of);
    assert!(times.is_sorted() && times[0] > 0.0, "{words}: {times:?}");
    let seconds = found["seconds"].as_f64().unwrap();
    let rate = found["per_second"].as_f64().unwrap();
    let completed = found["completed"].as_f64().unwrap();
    assert!(seconds >= 1.0 && (rate * seconds / completed - 1.0).abs() < 1e-6, "{found}");
    let answered: u64 = numbers(&found["per_second_over_time"]).iter().sum();
    assert!(answered <= count(&found, "/completed"), "late answers are in no second: {found}");
    found
}

fn numbers(list: &Value) -> Vec<u64> {
    list.as_array().unwrap().iter().map(|number| number.as_u64().unwrap()).collect()
}

fn count(found: &Value, place: &str) -> u64 {
    found.pointer(place).and_then(Value::as_u64).unwrap_or_else(|| panic!("{place}: {found}"))
}

/// The store's revision after all nodes have caught up.
async fn revision(cluster: &Cluster) -> u64 {
    cluster.settled().await;
    wait_for("a status", TIMEOUT, async || cluster.status(1).await).await.revision
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn what_is_counted_is_what_the_cluster_did() {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let before = revision(&cluster).await;
    let put = bench(&cluster, "put --clients 3 --outstanding 10 --keys 100");
    assert_eq!(revision(&cluster).await - before, count(&put, "/completed"));
    assert_eq!((&put["operation"], count(&put, "/outstanding")), (&"put".into(), 10));
    assert_eq!((count(&put, "/clients"), count(&put, "/value_bytes")), (3, 256));
    // Every node reports its resource use.
    let servers = put["servers"].as_array().unwrap();
    assert_eq!(servers.len(), 3);
    for server in servers {
        assert!(server["cpu_us_per_operation"].as_f64() > Some(0.0), "{server}");
        assert!(server["resident_bytes"].as_f64() > Some(1e6), "{server}");
    }
    assert!(put["generator"]["cpu_us_per_operation"].as_f64() > Some(0.0), "{put}");
    assert!(put["machine"]["wake_us"].as_f64() > Some(0.0), "{put}");

    let before = revision(&cluster).await;
    let mixed = bench(&cluster, "mixed --reads 30 --prefill --keys 100 --distribution zipf");
    let reads = &mixed["read_latency_ms"];
    let writes = &mixed["write_latency_ms"];
    assert!(reads["p50"].as_f64() > Some(0.0) && writes["p50"].as_f64() > Some(0.0), "{mixed}");
    let written = revision(&cluster).await - before;
    assert!(written > 100 && written < 100 + count(&mixed, "/completed"), "{written}: {mixed}");
    assert_eq!(count(&mixed, "/not_found"), 0);

    let before = revision(&cluster).await;
    bench(&cluster, "append --value-bytes 3000 --keys 3 --distribution sequential");
    let cas = bench(&cluster, "cas --keys 3");
    assert!(count(&cas, "/conflicts") > 0, "256 at once on three keys: {cas}");
    assert!(revision(&cluster).await > before + 3);

    let before = revision(&cluster).await;
    let txn = bench(&cluster, "txn --keys 3");
    let completed = count(&txn, "/completed");
    let conflicts = count(&txn, "/conflicts");
    assert!(conflicts > 0, "256 at once on three keys: {txn}");
    assert_eq!(revision(&cluster).await - before, completed - conflicts);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn reads_change_nothing_and_say_when_they_find_nothing() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let before = revision(&cluster).await;
    let empty = bench(&cluster, "get --rate 200 --keys 50");
    assert_eq!(count(&empty, "/not_found"), count(&empty, "/completed"));
    let text =
        cluster.quorate(&split("bench get --rate 200 --keys 50 --seconds 1 --warm-up 0")).out;
    assert!(text.contains("found no key: --prefill writes all keys first"), "{text}");
    assert_eq!(revision(&cluster).await, before);
    for consistency in ["linearizable", "lease", "stale"] {
        let words = format!(
            "get --rate 200 --keys 50 --key-bytes 20 --prefill --consistency {consistency}"
        );
        let full = bench(&cluster, &words);
        assert_eq!((count(&full, "/not_found"), count(&full, "/conflicts")), (0, 0));
        assert_eq!(full["settings"]["consistency"], consistency);
    }
    assert_eq!(revision(&cluster).await, before + 150);
    let last = cluster.quorate(&split("get bench/00000000000049"));
    assert_eq!((last.code, last.raw_out.len()), (Some(0), 256));
}

#[tokio::test]
async fn an_open_loop_keeps_its_rate_and_reports_the_shortfall() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let before = revision(&cluster).await;
    let open = bench(&cluster, "put --rate 200");
    let unsent = count(&open, "/unfinished/unsent");
    assert_eq!(count(&open, "/completed") + unsent, 200, "{open}");
    assert_eq!(revision(&cluster).await - before, count(&open, "/completed"));
    assert!(open["send_delay_ms"]["p50"].as_f64().is_some(), "{open}");
    let random = bench(&cluster, "get --rate 1000 --arrivals poisson");
    assert!(
        (800..1_200)
            .contains(&(count(&random, "/completed") + count(&random, "/unfinished/unsent"))),
        "{random}"
    );
    // No cluster can serve this rate one request at a time, so the queue and the latencies grow.
    let much = bench(&cluster, "put --rate 10000000 --clients 1 --outstanding 1");
    assert_eq!(
        count(&much, "/completed") + count(&much, "/unfinished/unsent"),
        10_000_000,
        "{much}"
    );
    assert!(much["latency_ms"]["max"].as_f64() > Some(900.0), "counted from when due: {much}");
}

#[tokio::test]
async fn only_runs_of_the_same_kind_are_compared() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("old.json");
    let old = bench(&cluster, "put --rate 200 --keys 100");
    std::fs::write(&file, old.to_string()).unwrap();
    let compare = format!("--rate 200 --keys 100 --compare {}", file.display());
    let new = bench(&cluster, &format!("put {compare}"));
    let rate = &new["compared"]["per_second"];
    assert_eq!((&rate["old"], &rate["new"]), (&old["per_second"], &new["per_second"]));
    let text = cluster.quorate(&split(&format!("bench put --seconds 1 {compare}"))).out;
    for word in ["put  ", "latency", "over time", "machine", "servers", "generator", "compared"] {
        assert!(text.lines().any(|line| line.starts_with(word)), "no {word}: {text}");
    }
    let other = cluster.quorate(&split(&format!("bench get {compare}")));
    assert_eq!(other.code, Some(2));
    assert!(other.err.contains("operation was put and is get"), "{}", other.err);
    std::fs::write(&file, "{}").unwrap();
    let wrong = cluster.quorate(&split(&format!("bench put {compare}")));
    assert_eq!(wrong.code, Some(2));
    assert!(wrong.err.contains("is not what `bench --json` prints"), "{}", wrong.err);
    let missing = cluster.quorate(&split("bench put --compare nowhere.json"));
    assert_eq!(missing.code, Some(74), "{}", missing.err);
}

#[tokio::test]
async fn an_impossible_measurement_is_refused_with_a_reason() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    for words in [
        "put --clients 0",
        "put --clients 9 --outstanding 8",
        "put --rate 0",
        "mixed --reads 101",
        "put --seconds 18446744073709551615",
        "put --keys 18446744073709551615",
        "put --value-bytes 18446744073709551615",
        "put --value-bytes 1572865",
        "put --key-bytes 18446744073709551615",
    ] {
        let output = cluster.quorate(&split(&format!("bench {words}")));
        assert_eq!(output.code, Some(2), "{words}: {}", output.err);
        let said = output.err;
        let flag = words.split_whitespace().find(|word| word.starts_with("--")).unwrap();
        assert!(said.starts_with("quorate: --") && said.lines().count() == 1, "{words}: {said}");
        assert!(flag == "--clients" || said.contains(flag), "{words}: {said}");
    }
    let nobody = free_addresses(1).remove(0);
    let words = format!("--endpoints {nobody} --timeout-ms 300 bench put --seconds 1");
    let away = cluster.quorate(&split(&words));
    assert_eq!(away.code, Some(69), "{}", away.err);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_key_that_the_benchmark_did_not_create_is_never_overwritten() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for (words, key, value) in [
        ("get --key-bytes 8 --prefill", "b/000042", "mine"),
        ("put --key-bytes 4", "1234", "mine"),
        ("append --key-bytes 5", "b0000", "mine"),
        ("mixed", "bench/0000009999", ""),
        ("cas", "bench/0000000001", "=="),
        ("txn", "bench/0000009999+", "mine"),
        ("watch --watchers 1", "bench-watch/7", "my value"),
    ] {
        let written = client.put(key, value).await.unwrap().revision;
        let output = cluster.quorate(&split(&format!("bench {words} --seconds 1")));
        assert!(output.code == Some(2) && output.err.contains(key), "{words}: {}", output.err);
        assert_eq!(client.delete(key).await.unwrap().revision, written + 1, "{words}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_benchmark_runs_again_over_its_own_keys_and_beside_others() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for key in ["b/000020", "b/00001", "b/00000x", "b/000001+", "bench-watch/01"] {
        client.put(key, "mine").await.unwrap();
    }
    for words in ["append --value-bytes 3", "put"] {
        bench(&cluster, &format!("{words} --rate 200 --keys 20 --key-bytes 8"));
        cluster.quorate(&split("bench watch --watchers 1 --seconds 1")).success();
    }
    bench(&cluster, "get --rate 200 --keys 21 --key-bytes 8");
    bench(&cluster, "put --rate 200 --keys 21 --key-bytes 9");
}

#[tokio::test]
async fn nodes_without_metrics_are_unknown() {
    let cluster = Cluster::start(quorate(), 1, "[metrics]\nenabled = false\n");
    cluster.leader().await;
    let put = bench(&cluster, "put --rate 200");
    assert_eq!(put["servers"][0]["cpu_seconds"], Value::Null, "{put}");
    let text = cluster
        .quorate(&split("bench put --rate 200 --seconds 1 --warm-up 0 --fsync-in nowhere"))
        .out;
    assert!(text.contains("n1 unknown") && text.contains("sync time unknown: nowhere"), "{text}");
}

#[test]
fn fsync_rates_a_disk_and_refuses_a_missing_directory() {
    let dir = tempfile::tempdir().unwrap();
    let fsync =
        |words: &[&str]| run(Command::new(quorate()).arg("fsync").arg(dir.path()).args(words));
    let output = fsync(&["--count", "100", "--json"]);
    let found: Value = serde_json::from_slice(&output.raw_out).unwrap();
    let zeros = &found["zero_filled_ms"];
    let fresh = &found["fresh_ms"];
    assert!(count(zeros, "/syncs") > 0 && count(fresh, "/syncs") > 0, "{found}");
    let suitable = found["suitable"].as_bool().unwrap();
    assert_eq!(output.code, Some(i32::from(!suitable)), "{}", output.err);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    let text = fsync(&["--count", "100"]);
    assert!(format!("{}{}", text.out, text.err).contains("suitable: "));
    assert_eq!(fsync(&["--count", "0"]).code, Some(2));
    let nowhere = run(Command::new(quorate()).args(["fsync", "nowhere"]));
    assert_eq!(nowhere.code, Some(74), "{}", nowhere.err);
    assert!(nowhere.err.contains("nowhere"), "{}", nowhere.err);
}
