//! Expiring keys, leases, locks and history on the command line.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use quorate_harness::{Cluster, exit_code, run, signal, wait_until};
use rustix::process::Signal;

use crate::quorate;

fn command(cluster: &Cluster, words: &[&str]) -> Command {
    let mut command = Command::new(quorate());
    command.current_dir(cluster.dir.path()).args(["--config", "config.toml"]);
    command.args(["--timeout-ms", "30000"]).args(words);
    command.stdin(Stdio::null()).env_remove("QUORATE_ENDPOINTS");
    command
}

/// Starts a command in the background and discards its output.
fn begin(cluster: &Cluster, words: &[&str]) -> Child {
    command(cluster, words).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

fn started(size: u64) -> Cluster {
    Cluster::start(quorate(), size, "")
}

#[tokio::test]
async fn a_key_with_a_time_to_live_costs_one_lease_however_often_it_is_written() {
    let mut cluster = started(1);
    let client = cluster.client().await;
    let store = client.store();
    let hour = Duration::from_secs(3_600);
    let leases = async || client.leases().await.unwrap().len();
    for _ in 0..5 {
        run(command(&cluster, &["put", "beat", "x", "--ttl", "1h"])).success();
    }
    assert_eq!(leases().await, 1, "by the command");
    let leader = cluster.endpoint(cluster.leader().await).to_owned();
    for condition in ["", "", "&if_mod_revision=1"] {
        let head = format!("PUT /v1/kv/beat?ttl_ms=3600000{condition}");
        let (status, _) = quorate_harness::raw::http(&leader, &head, b"x").unwrap();
        assert_eq!(status, if condition.is_empty() { 200 } else { 412 });
    }
    assert_eq!(leases().await, 1, "by HTTP");
    try_join_all((0..100).map(|_| store.put_with_ttl("beat", "x", hour))).await.unwrap();
    assert_eq!(leases().await, 1, "by the Rust client");

    run(command(&cluster, &["snapshot"])).success();
    cluster.restart_all();
    assert!(store.get("beat").await.unwrap().is_some_and(|entry| entry.lease != 0));
    store.delete("beat").await.unwrap();
    assert_eq!(leases().await, 0, "after a restart and a delete");
}

#[test]
fn a_key_expires_after_its_ttl_and_not_before() {
    let cluster = started(1);
    let written = Instant::now();
    assert_eq!(run(command(&cluster, &["put", "brief", "x", "--ttl", "2s"])).code, Some(0));
    assert_eq!(run(command(&cluster, &["put", "lasting", "x"])).code, Some(0));
    wait_until("the expiry", || run(command(&cluster, &["get", "brief"])).code == Some(1));
    assert!(written.elapsed() >= Duration::from_secs(2), "{:?}", written.elapsed());
    assert_eq!(
        run(command(&cluster, &["get", "lasting"])).trimmed().code_and_text(),
        (Some(0), "x".to_owned())
    );
    let changes = run(command(&cluster, &["history", "brief"])).text();
    assert!(changes.contains("put\tbrief\tx") && changes.contains("delete\tbrief"), "{changes}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn keys_of_a_lease_expire_together_unless_it_is_kept_alive() {
    let cluster = started(1);
    let lease = run(command(&cluster, &["lease", "grant", "5s"])).trimmed().text();
    let mut keeper = begin(&cluster, &["lease", "keep", &lease]);
    for key in ["a", "b"] {
        assert_eq!(run(command(&cluster, &["put", "--lease", &lease, key, "x"])).code, Some(0));
    }
    std::thread::sleep(Duration::from_secs(10)); // Twice the TTL: the lease must not expire.
    assert_eq!(
        run(command(&cluster, &["range", "--keys"])).trimmed().code_and_text(),
        (Some(0), "a\nb".to_owned())
    );
    keeper.kill().unwrap();
    keeper.wait().unwrap();
    wait_until("the expiry", || run(command(&cluster, &["lease", "show", &lease])).code == Some(1));
    let printed =
        run(command(&cluster, &["watch", "--prefix", "", "--from", "1", "--until-revision", "4"]))
            .text();
    let ended: Vec<&str> = printed.lines().filter(|line| line.contains("delete")).collect();
    assert_eq!(ended, ["4\tdelete\ta", "4\tdelete\tb"]);
    let (code, said) =
        run(command(&cluster, &["put", "--lease", &lease, "a", "x"])).code_and_text();
    assert!(code == Some(1) && said.contains("does not exist, or has ended"), "{code:?} {said}");
}

#[test]
fn the_advice_for_a_full_semaphore_lists_all_its_holders() {
    let cluster = started(1);
    let job = ["lock", "job", "-n", "2", "--"];
    let holders = [(); 2].map(|()| begin(&cluster, &[&job[..], &["sleep", "600"]].concat()));
    let count = |words: &[&str]| {
        let listed = run(command(&cluster, &[words, &["-o", "jsonl"]].concat())).success();
        listed.matches("\"holds\":true").count()
    };
    wait_until("two holders", || count(&["lock", "job", "-n", "2", "--list"]) == 2);
    let refused = run(command(&cluster, &["lock", "job", "-n", "2", "--wait", "0", "--", "true"]));
    let advice: Vec<&str> = refused.err.split('`').nth(1).unwrap().split(' ').skip(1).collect();
    assert_eq!(count(&advice), 2, "{advice:?}");
    for mut holder in holders {
        signal(&holder, Signal::TERM);
        exit_code(&mut holder);
    }
}

#[test]
fn a_job_runs_while_its_lock_is_held_and_stops_when_the_lease_is_revoked() {
    let cluster = started(1);
    let mut first = begin(&cluster, &["lock", "job", "--ttl", "6s", "--", "sleep", "600"]);
    let holder = || run(command(&cluster, &["lock", "job", "--list", "-o", "jsonl"])).text();
    wait_until("a holder", || holder().contains("\"holds\":true"));
    let (code, said) =
        run(command(&cluster, &["lock", "job", "--wait", "0", "--", "true"])).code_and_text();
    assert!(code == Some(75) && said.contains("somebody else has the lock"), "{code:?} {said}");
    let printed: serde_json::Value = serde_json::from_str(&holder()).unwrap();
    let lease = printed["lease"].to_string();
    let fence = printed["fence"].as_u64().unwrap();
    assert_eq!(run(command(&cluster, &["lease", "revoke", &lease])).code, Some(0));
    assert_eq!(exit_code(&mut first), Some(75));
    let (code, next) =
        run(command(&cluster, &["lock", "job", "--", "sh", "-c", "echo $QUORATE_FENCE; exit 7"]))
            .code_and_text();
    assert!(
        code == Some(7) && next.trim().parse::<u64>().unwrap() > fence,
        "{code:?} {next} after {fence}"
    );
}

/// A script that ignores SIGTERM and appends to the file `beats` while the test's folder exists.
const DEAF: &str = "trap '' TERM; while [ -e config.toml ]; do echo >> beats; sleep 0.1; done";

/// How many beats [`DEAF`] has written.
fn beats(cluster: &Cluster) -> u64 {
    std::fs::metadata(cluster.dir.path().join("beats")).map_or(0, |file| file.len())
}

/// Starts a script under the lock `job` and waits until it runs.
fn job(cluster: &Cluster, script: &str) -> Child {
    let before = beats(cluster);
    let lock = ["lock", "job", "--ttl", "6s", "--"];
    let shell = ["sh", "-c", script];
    let job = begin(cluster, &[&lock[..], &shell].concat());
    wait_until("the job", || beats(cluster) > before);
    job
}

fn assert_ended(cluster: &Cluster) {
    let last = beats(cluster);
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(beats(cluster), last, "it goes on without its lock");
}

#[test]
fn nothing_that_a_job_started_outlives_a_lost_lock() {
    let cluster = started(1);
    // Two cases: the job exits at once but leaves a child running, or it has already received
    // SIGTERM and is slow to exit.
    let slow = DEAF.replace("''", "'touch asked'");
    for (script, gets_sigterm) in [(format!("({DEAF}) & wait"), false), (slow, true)] {
        let mut job = job(&cluster, &script);
        if gets_sigterm {
            signal(&job, Signal::TERM);
            wait_until("SIGTERM at the job", || cluster.dir.path().join("asked").exists());
        }
        let holder = run(command(&cluster, &["lock", "job", "--list", "-o", "jsonl"])).text();
        let holder: serde_json::Value = serde_json::from_str(&holder).unwrap();
        assert_eq!(
            run(command(&cluster, &["lease", "revoke", &holder["lease"].to_string()])).code,
            Some(0)
        );
        assert_eq!(exit_code(&mut job), Some(75));
        assert_ended(&cluster);
    }
}

#[test]
fn a_closed_terminal_or_ctrl_z_does_not_orphan_a_job() {
    let cluster = started(1);
    let mut job = job(&cluster, &DEAF.replace("TERM", "INT"));
    for sent in [Signal::TSTP, Signal::HUP] {
        signal(&job, sent);
    }
    assert_eq!(exit_code(&mut job), Some(128 + Signal::HUP.as_raw()));
    assert_ended(&cluster);
}

#[test]
fn an_interrupted_waiter_blocks_nobody() {
    let cluster = started(1);
    let mut first = job(&cluster, &DEAF.replace("TERM", "HUP"));
    let line =
        || run(command(&cluster, &["lock", "job", "--list", "-o", "jsonl"])).text().lines().count();
    let mut second = begin(&cluster, &["lock", "job", "--ttl", "10m", "--", "true"]);
    wait_until("a waiter", || line() == 2);
    signal(&second, Signal::INT);
    assert_eq!(exit_code(&mut second), Some(128 + Signal::INT.as_raw()));
    assert_eq!(line(), 1);
    signal(&first, Signal::TERM);
    first.wait().unwrap();
}

#[test]
fn lists_are_one_json_value_or_one_a_line() {
    let cluster = started(1);
    let lists: [(&str, &[&str]); 3] = [
        ("changes", &["history", "a"]),
        ("leases", &["lease", "list"]),
        ("contenders", &["lock", "job", "--list"]),
    ];
    let read = |words: &[&str], format| {
        let (code, printed) =
            run(command(&cluster, &[words, &["-o", format]].concat())).code_and_text();
        assert_eq!(code, Some(0), "{printed}");
        printed
    };
    let lengths = |lists: &[(&str, &[&str])]| -> Vec<usize> {
        let length = |(name, words): &(&str, &[&str])| {
            let printed: serde_json::Value = serde_json::from_str(&read(words, "json")).unwrap();
            assert_eq!(
                read(words, "jsonl").lines().count(),
                printed[name].as_array().unwrap().len()
            );
            printed[name].as_array().unwrap().len()
        };
        lists.iter().map(length).collect()
    };
    assert_eq!(lengths(&lists[1..]), [0, 0]);
    for value in ["1", "2"] {
        assert_eq!(run(command(&cluster, &["put", "a", value])).code, Some(0));
        assert_eq!(run(command(&cluster, &["lease", "grant", "10m"])).code, Some(0));
    }
    assert_eq!(lengths(&lists), [2, 2, 0]);
}

#[test]
fn an_exit_code_never_says_more_than_is_known() {
    let cluster = started(1);
    let (code, said) =
        run(command(&cluster, &["session", "resolve", "5044031582654955:17"])).code_and_text();
    assert!(code == Some(64) && said.contains("no longer known"), "{code:?} {said}");
    assert_eq!(run(command(&cluster, &["put", "a", "x"])).code, Some(0));
    for words in [["get", "a"], ["range", "a"]] {
        let (code, said) =
            run(command(&cluster, &[&words[..], &["--revision", "0"]].concat())).code_and_text();
        assert!(code == Some(2) && said.contains('0'), "there was no revision 0: {code:?} {said}");
    }
}

#[test]
fn history_survives_a_restart_of_all_nodes_until_it_is_compacted() {
    let mut cluster = started(3);
    for value in ["1", "2", "3"] {
        assert_eq!(run(command(&cluster, &["put", "config/a", value])).code, Some(0));
    }
    assert_eq!(run(command(&cluster, &["del", "config/a"])).code, Some(0));
    assert_eq!(run(command(&cluster, &["snapshot"])).code, Some(0));
    cluster.restart_all();
    assert_eq!(
        run(command(&cluster, &["get", "config/a", "--revision", "3"])).trimmed().code_and_text(),
        (Some(0), "2".to_owned())
    );
    let old = ["range", "--prefix", "config/", "--revision", "4"];
    assert_eq!(
        run(command(&cluster, &old)).trimmed().code_and_text(),
        (Some(0), "config/a\t3".to_owned())
    );
    assert_eq!(run(command(&cluster, &["history", "config/a"])).text().lines().count(), 4);
    assert_eq!(
        run(command(&cluster, &["compact", "4"])).trimmed().code_and_text(),
        (Some(0), "the oldest revision is 4".to_owned())
    );
    let (code, said) =
        run(command(&cluster, &["get", "config/a", "--revision", "3"])).code_and_text();
    assert!(code == Some(1) && said.contains("the oldest one is 4"), "{code:?} {said}");
    assert_eq!(run(command(&cluster, &old)).code, Some(0));
}
