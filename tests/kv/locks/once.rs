//! `quorate lock --once-per` runs a job once in a period, whichever machines start it or die.

use std::net::TcpListener;
use std::time::UNIX_EPOCH;

use quorate_harness::{exit_code, wait_until};
use serde_json::Value;

use super::commands::{command, output};
use super::*;

const DAILY: [&str; 4] = ["lock", "job", "--once-per", "24h"];
const HOUR_MS: u64 = 3_600_000;

/// A machine's start of a job that notes its holder, and then runs `script`.
fn job(cluster: &Cluster, holder: &str, flags: &[&str], script: &str) -> Command {
    let mut job = command(cluster, &DAILY);
    job.args(["--holder", holder]).args(flags).args(["--", "sh", "-c"]);
    job.arg(format!("echo {holder} >> runs; {script}"));
    job
}

/// Runs a job to its end. Returns the exit code and all that was printed.
fn run(cluster: &Cluster, holder: &str, flags: &[&str], script: &str) -> (i32, String) {
    let ended = job(cluster, holder, flags, script).output().unwrap();
    (
        ended.status.code().unwrap(),
        String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap(),
    )
}

fn runs(cluster: &Cluster) -> String {
    let runs = std::fs::read_to_string(cluster.dir.path().join("runs")).unwrap_or_default();
    Vec::from_iter(runs.lines()).join(" ")
}

fn last_run(cluster: &Cluster) -> Value {
    serde_json::from_str(&output(cluster, &["lock", "job", "--last-run", "--json"])).unwrap()
}

/// Starts a job that lasts until [`finish`], and waits until it has a place in the wait queue.
fn join(cluster: &Cluster, holder: &str, flags: &[&str]) -> Running {
    let script = "until [ -e finish ]; do sleep 0.05; done";
    let process = Running::start(job(cluster, holder, flags, script).stderr(Stdio::piped()));
    let place = format!("  {holder}  ");
    wait_until("its place", || output(cluster, &["lock", "job", "--list"]).contains(&place));
    process
}

fn finish(cluster: &Cluster) {
    std::fs::write(cluster.dir.path().join("finish"), "").unwrap();
}

fn said(process: &mut Running) -> String {
    std::io::read_to_string(process.stderr.take().unwrap()).unwrap()
}

/// Changes the times of the last successful run.
fn shift(cluster: &Cluster, change: impl Fn(u64) -> u64) {
    let stored = output(cluster, &["get", "lock/job/0"]);
    let mut record: Value = serde_json::from_str(&stored).unwrap();
    for field in ["started_ms", "planned_ms"] {
        record["schedule"][field] = change(record["schedule"][field].as_u64().unwrap()).into();
    }
    output(cluster, &["put", "lock/job/0", &record.to_string()]);
}

#[test]
fn a_job_runs_again_only_in_the_next_period_or_by_force() {
    let cluster = cluster(1);
    let quiet = (0, String::new());
    assert_eq!(command(&cluster, &["lock", "job", "--last-run"]).status().unwrap().code(), Some(1));
    for (holder, flags) in [("ann", &[][..]), ("bob", &[]), ("eve", &["--wait", "0"])] {
        assert_eq!(run(&cluster, holder, flags, ""), quiet);
    }
    assert_eq!(runs(&cluster), "ann");
    let first = last_run(&cluster);
    assert!(first["state"] == "succeeded" && first["holder"] == "ann", "{first}");
    assert!(run(&cluster, "bob", &["--verbose"], "").1.contains("has run in this period"));

    assert_eq!(run(&cluster, "operator", &["--force"], ""), quiet);
    assert_eq!(last_run(&cluster)["due_ms"], first["due_ms"]);
    shift(&cluster, |time| time - 21 * HOUR_MS);
    assert_eq!(run(&cluster, "early", &[], ""), quiet);
    shift(&cluster, |time| time - 2 * HOUR_MS);
    for holder in ["bob", "eve"] {
        assert_eq!(run(&cluster, holder, &[], ""), quiet);
    }
    assert_eq!(runs(&cluster), "ann operator bob");
    // The record is not a place in the wait queue.
    assert_eq!(output(&cluster, &["lock", "job", "--list"]), "");
    output(&cluster, &["lock", "job", "--wait", "0", "--", "true"]);
}

#[test]
fn the_period_counts_from_the_start_although_the_cluster_answers_late() {
    let cluster = cluster(1);
    let witness = TcpListener::bind("127.0.0.1:0").unwrap();
    witness.set_nonblocking(true).unwrap();
    let endpoints = format!("{},{}", witness.local_addr().unwrap(), cluster.endpoint(1));
    cluster.pause(1);
    let mut process = Running::start(&mut job(&cluster, "ann", &["--endpoints", &endpoints], ""));
    wait_until("the command's first connection", || witness.accept().is_ok());
    drop(witness);
    std::thread::sleep(Duration::from_millis(100));
    let resumed_ms = UNIX_EPOCH.elapsed().unwrap().as_millis();
    cluster.resume(1);
    assert_eq!(exit_code(&mut process), Some(0));
    let record: Value = serde_json::from_str(&output(&cluster, &["get", "lock/job/0"])).unwrap();
    let started_ms = record["schedule"]["started_ms"].as_u64().unwrap();
    assert!(u128::from(started_ms) < resumed_ms, "{record} {resumed_ms}");
}

#[test]
fn a_failed_run_does_not_count() {
    let cluster = cluster(1);
    assert_eq!(run(&cluster, "ann", &[], "exit 7"), (7, String::new()));
    let failed = last_run(&cluster);
    assert!(failed["state"] == "failed" && failed["exit_code"] == 7, "{failed}");
    assert_eq!(run(&cluster, "bob", &[], "").0, 0);
    assert_eq!(run(&cluster, "operator", &["--force"], "exit 3").0, 3);
    assert_eq!(run(&cluster, "eve", &[], "").0, 0);
    assert_eq!(runs(&cluster), "ann bob operator");
}

#[test]
fn one_waiter_takes_over_from_a_killed_machine() {
    let cluster = cluster(1);
    let first = join(&cluster, "ann", &["--ttl", "6s"]);
    wait_until("the job", || runs(&cluster) == "ann");
    let [mut second, mut third] = ["bob", "eve"].map(|holder| join(&cluster, holder, &[]));
    assert_eq!(last_run(&cluster)["state"], "running");
    assert_eq!(run(&cluster, "impatient", &["--wait", "0"], "").0, 75);
    signal(&first, Signal::KILL);
    wait_until("the takeover", || runs(&cluster) == "ann bob");
    finish(&cluster);
    assert_eq!([exit_code(&mut second), exit_code(&mut third)], [Some(0); 2]);
    assert_eq!(runs(&cluster), "ann bob");
    assert!(said(&mut second).contains("by \"ann\" was interrupted"));
    assert_eq!(said(&mut third), "");
}

#[test]
fn a_run_that_has_lost_its_lock_shows_as_interrupted() {
    let cluster = cluster(1);
    let mut holder = join(&cluster, "ann", &[]);
    wait_until("the job", || runs(&cluster) == "ann");
    let listed = output(&cluster, &["lock", "job", "--list", "--json"]);
    let lease =
        serde_json::from_str::<Value>(&listed).unwrap()["contenders"][0]["lease"].to_string();
    output(&cluster, &["lease", "revoke", &lease]);
    assert_eq!(exit_code(&mut holder), Some(75));
    assert!(output(&cluster, &["lock", "job", "--last-run"]).starts_with("state    interrupted\n"));
    assert_eq!(run(&cluster, "bob", &[], "").0, 0);
    assert_eq!(runs(&cluster), "ann bob");
}

#[test]
fn a_success_is_recorded_after_an_outage() {
    let mut cluster = cluster(1);
    let mut holder = join(&cluster, "ann", &["--ttl", "10m"]);
    wait_until("the job", || runs(&cluster) == "ann");
    cluster.kill(1);
    finish(&cluster);
    cluster.start_node(1);
    assert_eq!(exit_code(&mut holder), Some(0));
    assert_eq!(run(&cluster, "bob", &[], "").0, 0);
    assert_eq!(runs(&cluster), "ann");
}

#[test]
fn a_record_that_is_of_no_use_is_refused_until_a_run_is_forced() {
    let cluster = cluster(1);
    output(&cluster, &["put", "lock/job/0", "mine"]);
    let (code, text) = run(&cluster, "ann", &[], "");
    assert!(code == 1 && text.contains("--force"), "{text}");
    assert_eq!(run(&cluster, "first", &["--force"], "").0, 0);
    shift(&cluster, |time| time + 1_000 * HOUR_MS);
    let (code, text) = run(&cluster, "ann", &[], "");
    assert!(code == 1 && text.contains("clocks"), "{text}");
    assert_eq!(run(&cluster, "second", &["--force"], "").0, 0);
    assert_eq!(run(&cluster, "ann", &[], "").0, 0);
    assert_eq!(runs(&cluster), "first second");
}

#[test]
fn flags_that_make_no_sense_together_are_refused() {
    for line in [
        "--once-per 24h",
        "--once-per 0 -- true",
        "--once-per 24h -n 2 -- true",
        "--once-per 24h --list",
        "--force -- true",
        "--last-run -- true",
    ] {
        let refused = Command::new(quorate()).args(["lock", "job"]).args(line.split(' ')).output();
        assert_eq!(refused.unwrap().status.code(), Some(2), "{line}");
    }
}
