//! No command leaves a process behind, however it ends, and two jobs never run under one lock.

#![cfg(target_os = "linux")]

use quorate_harness::{exit_code, wait_until};
use rustix::process::{Pid, kill_process};

use super::commands::{command, output};
use super::*;

/// Starts a daemon that ignores SIGTERM. Notes the ids of that daemon, of itself and of its guardian.
const JOB: &str = "(setsid sh -c 'trap \"\" TERM HUP; echo $$ > daemon; exec sleep 120' &); \
                   until [ -s daemon ]; do sleep 0.02; done; \
                   echo $(cat daemon) $$ $PPID > new; mv new ids";

/// Fails if the daemon or the main process of [`JOB`] still runs.
const SUCCESSOR: &str = "set -- $(cat ids); ! test -e /proc/$1 && ! test -e /proc/$2";

/// Starts a command whose last argument is [`JOB`] and then `rest`. Returns it with the job's ids.
fn begin(cluster: &Cluster, words: &[&str], rest: &str) -> (Running, Vec<String>) {
    let file = |name| cluster.dir.path().join(name);
    ["ids", "daemon"].into_iter().for_each(|name| drop(std::fs::remove_file(file(name))));
    let running = Running::start(command(cluster, words).arg(format!("{JOB}; {rest}")));
    wait_until("the job", || file("ids").exists());
    let ids = std::fs::read_to_string(file("ids")).unwrap();
    (running, ids.split_whitespace().map(str::to_owned).collect())
}

/// Whether a process exists, and is more than an entry that nobody has reaped.
fn runs(id: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

fn pid(id: &str) -> Pid {
    Pid::from_raw(id.parse().unwrap()).unwrap()
}

#[test]
fn a_job_ends_before_the_lock_passes_on_from_a_killed_or_stopped_command() {
    let cluster = cluster(1);
    for sent in [Signal::KILL, Signal::STOP] {
        let words = ["lock", "job", "--ttl", "6s", "--", "sh", "-c"];
        let (mut holder, _) = begin(&cluster, &words, "sleep 120");
        signal(&holder, sent);
        output(&cluster, &["lock", "job", "--", "sh", "-c", SUCCESSOR]);
        if sent == Signal::STOP {
            signal(&holder, Signal::CONT);
            assert_eq!(exit_code(&mut holder), Some(75));
        }
    }
}

#[test]
fn a_job_outlasts_the_time_to_live_while_the_lock_is_renewed() {
    output(&cluster(1), &["lock", "job", "--ttl", "4s", "--", "sleep", "6"]);
}

#[test]
fn a_job_ends_with_its_killed_guardian() {
    let cluster = cluster(1);
    let (mut holder, ids) = begin(&cluster, &["lock", "job", "--", "sh", "-c"], "sleep 120");
    kill_process(pid(&ids[2]), Signal::KILL).unwrap();
    assert_eq!(exit_code(&mut holder), Some(128 + Signal::KILL.as_raw()));
    assert!(!ids.iter().any(|id| runs(id)), "{ids:?}");
}

#[test]
fn background_processes_of_a_job_end_before_its_lock_is_released() {
    let cluster = cluster(1);
    let (mut holder, _) = begin(&cluster, &["lock", "job", "--", "sh", "-c"], "exit 7");
    output(&cluster, &["lock", "job", "--", "sh", "-c", SUCCESSOR]);
    assert_eq!(exit_code(&mut holder), Some(7));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_command_of_a_watch_ends_with_it() {
    let cluster = cluster(1);
    output(&cluster, &["put", "k", "v"]);
    for sent in [Signal::TERM, Signal::INT, Signal::HUP, Signal::KILL] {
        let (mut watch, ids) = begin(&cluster, &["watch", "k", "--present", "--exec"], "sleep 120");
        signal(&watch, sent);
        assert_eq!(exit_code(&mut watch), None, "it ends by {sent:?}");
        let is_over = || !ids.iter().any(|id| runs(id));
        assert!(sent == Signal::KILL || is_over(), "{sent:?}: {ids:?}");
        wait_until("the end of the job", is_over);
    }
}

#[test]
fn the_nodes_of_a_cluster_end_with_it() {
    for sent in [Signal::HUP, Signal::KILL] {
        let cluster = Setup::new(quorate(), 1).prepare();
        let mut all = Running::start(cluster.command(&["cluster"]).stdout(Stdio::null()));
        output(&cluster, &["put", "k", "v"]);
        let node = std::fs::read_to_string(cluster.data_dir(1).join("LOCK")).unwrap();
        assert!(runs(node.trim()));
        signal(&all, sent);
        exit_code(&mut all);
        wait_until("the end of the node", || !runs(node.trim()));
    }
}
