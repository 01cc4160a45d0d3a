//! `quorate lock` leaves the wait queue however it exits, and no part of a job outlives its lock.

use quorate_harness::{exit_code, wait_until};

use super::*;

pub(super) fn command(cluster: &Cluster, words: &[&str]) -> Command {
    let mut command = Command::new(quorate());
    command.args(["--timeout-ms", "30000"]);
    command.args(words).current_dir(cluster.dir.path());
    command.stdin(Stdio::null()).env_remove("QUORATE_ENDPOINTS");
    command
}

/// The standard output of a command that has to succeed.
pub(super) fn output(cluster: &Cluster, words: &[&str]) -> String {
    let output = command(cluster, words).output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn places(cluster: &Cluster) -> usize {
    output(cluster, &["lock", "job", "--list"]).lines().count()
}

fn join(cluster: &Cluster) -> Running {
    let before = places(cluster);
    let process =
        Running::start(command(cluster, &["lock", "job", "--ttl", "10m"]).stdout(Stdio::null()));
    wait_until("its place", || places(cluster) > before);
    process
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_command_leaves_the_wait_queue_however_it_ends() {
    let cluster = cluster(1);
    let mut holder = join(&cluster);
    for wait in ["0", "1ms", "200ms"] {
        let words = ["lock", "job", "--ttl", "10m", "--wait", wait, "--", "true"];
        assert_eq!(command(&cluster, &words).output().unwrap().status.code(), Some(75));
        assert_eq!(places(&cluster), 1, "--wait {wait}");
    }
    for sent in [Signal::HUP, Signal::QUIT, Signal::USR1, Signal::ALARM] {
        let mut waiter = join(&cluster);
        signal(&waiter, sent);
        assert_eq!(exit_code(&mut waiter), Some(128 + sent.as_raw()));
        assert_eq!(places(&cluster), 1, "{sent:?}");
    }
    signal(&holder, Signal::HUP);
    assert_eq!(exit_code(&mut holder), Some(129));
    assert_eq!(output(&cluster, &["lock", "job", "--wait", "0", "--", "echo", "ran"]), "ran\n");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn descendants_in_other_groups_and_sessions_end_with_the_job() {
    let cluster = cluster(1);
    let file = cluster.dir.path().join("ids");
    let ids = || std::fs::read_to_string(&file).unwrap();
    for (is_lost, trap, code) in [(true, "trap \"\" TERM;", 75), (false, "", 143)] {
        std::fs::write(&file, "").unwrap();
        let part = format!("sh -c '{trap} echo $$ >> ids; exec sleep 60'");
        let script = format!("timeout 60 {part} & (setsid {part} &); kill -STOP $$");
        let mut job =
            Running::start(&mut command(&cluster, &["lock", "job", "--", "sh", "-c", &script]));
        wait_until("both parts", || ids().lines().count() == 2);
        if is_lost {
            output(&cluster, &["del", "--prefix", "lock/", "--yes"]);
        } else {
            signal(&job, Signal::TERM);
        }
        assert_eq!(exit_code(&mut job), Some(code));
        for id in ids().lines() {
            assert!(!Path::new("/proc").join(id).exists(), "process {id} goes on");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_job_that_asks_at_the_terminal_fails_instead_of_stopping() {
    let cluster = cluster(1);
    assert_eq!(places(&cluster), 0);
    let line = "\"$PROGRAM\" lock job -- sh -c 'head -1 /dev/tty || exit 7'";
    let mut terminal = Command::new("script");
    terminal.args(["-qec", line, "/dev/null"]).current_dir(cluster.dir.path());
    terminal.env("PROGRAM", quorate()).env("SHELL", "/bin/sh");
    terminal.env_remove("QUORATE_ENDPOINTS").stdin(Stdio::piped()).stdout(Stdio::null());
    assert_eq!(exit_code(&mut Running::start(&mut terminal)), Some(7));
    assert_eq!(places(&cluster), 0);
}

#[test]
fn an_export_with_a_held_lock_is_imported_without_the_lock() {
    let cluster = cluster(1);
    let mut holder = join(&cluster);
    output(&cluster, &["put", "lock/foo", "mine"]);
    std::fs::write(cluster.dir.path().join("all.jsonl"), output(&cluster, &["export"])).unwrap();
    signal(&holder, Signal::TERM);
    assert_eq!(exit_code(&mut holder), Some(0));
    output(&cluster, &["del", "lock/foo"]);
    output(&cluster, &["import", "all.jsonl"]);
    output(&cluster, &["verify", "all.jsonl"]);
    assert_eq!(output(&cluster, &["ls"]), "lock/foo\n");
}
