//! Times and authors in the history, and the undoing of changes to a prefix.

use std::fmt::Write;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use jiff::Timestamp;
use quorate_harness::disk::Shim;
use quorate_harness::load::Load;
use quorate_harness::{Cluster, Finished, Setup, split, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::quorate;

pub(super) fn run(cluster: &Cluster, line: &str) -> Finished {
    cluster.quorate(&split(&line.replace("DIR", cluster.dir.path().to_str().unwrap())))
}

pub(super) fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{line} --json")).success()).unwrap()
}

/// A time after all earlier writes, and before all later ones. Times are precise to 0.1 s.
pub(super) fn between_writes() -> Timestamp {
    let next =
        Timestamp::from_millisecond((Timestamp::now().as_millisecond() / 100 + 1) * 100).unwrap();
    wait_until("the next tenth of a second", || Timestamp::now() > next);
    next
}

fn import(cluster: &Cluster, count: usize) {
    let lines = (0..count).fold(String::new(), |mut lines, number| {
        writeln!(lines, "app/{number:06}\tvalue {number}").unwrap();
        lines
    });
    std::fs::write(cluster.dir.path().join("keys"), lines).unwrap();
    run(cluster, "import DIR/keys").success();
}

#[tokio::test]
async fn times_and_authors_outlast_a_restart_and_the_token() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    run(&cluster, "put k first").success();
    run(&cluster, "auth init --out DIR/root").success();
    let root =
        |cluster: &Cluster, line: &str| run(cluster, &format!("--token-file DIR/root {line}"));
    root(&cluster, "token create deploy --role writer --out DIR/deploy").success();
    let before = between_writes();
    run(&cluster, "--token-file DIR/deploy put k second").success();
    let after = between_writes();
    root(&cluster, "token revoke deploy").success();
    root(&cluster, "snapshot").success();
    root(&cluster, "del k").success();
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.start_node(id));

    let changes = &json(&cluster, "--timeout-ms 20000 --token-file DIR/root history k")["changes"];
    let authors: Vec<_> = (0..3).map(|at| changes[at]["by"].as_str().unwrap()).collect();
    assert_eq!(authors, ["", "deploy", "root"]);
    let time: Timestamp = changes[1]["time"].as_str().unwrap().parse().unwrap();
    assert!((before..after).contains(&time), "{time}");
    let read = root(&cluster, &format!("get k --at {before}"));
    assert!(
        read.out == "first" && read.err.contains("+00:00 (UTC) is revision 2"),
        "{}",
        read.text()
    );
    assert_eq!(root(&cluster, &format!("range --prefix k --at {after}")).success(), "k\tsecond\n");
    assert!(root(&cluster, &format!("export --at {after}")).success().contains("second"));
    let until = root(&cluster, &format!("history k --at {after}")).success();
    assert!(until.ends_with("\tdeploy\t3\tput\tk\tsecond\n"), "{until}");
    assert!(root(&cluster, "history k").success().starts_with("2\tput\tk\tfirst\n"));
    root(&cluster, "compact 4").success();
    let gone = root(&cluster, &format!("get k --at {after}"));
    assert!(gone.code == Some(1) && gone.err.contains("does not reach back"), "{}", gone.text());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_prefix_of_100_000_keys_comes_back_under_load_from_the_history_and_from_a_backup() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    import(&cluster, 100_000);
    let all = run(&cluster, "export app/").success();
    run(&cluster, "backup save DIR/backup").success();
    let load = Load::start_light(2, &cluster.endpoints()).await;
    for source in [format!("--to {}", between_writes()), "--from DIR/backup".to_owned()] {
        assert_eq!(run(&cluster, "del --prefix app/ --yes").success().trim(), "100000");
        let done = run(&cluster, &format!("rollback --prefix app/ {source} --yes"));
        assert!(
            done.err.contains("transactions") && done.out.contains("wrote 100000 keys"),
            "{}",
            done.text()
        );
        assert!(run(&cluster, "export app/").success() == all, "{source}");
    }
    load.finish_without_failures(&cluster.client().await).await;
    let logs: String = (1..=3).map(|id| cluster.last_lines(id, usize::MAX)).collect();
    assert!(logs.contains("from 127.0.0.1: delete the prefix \"app/\""), "{logs}");
    (1..=3).for_each(|id| cluster.kill(id));
    assert!(run(&cluster, "export app/ --from DIR/backup").success() == all);
    assert_eq!(run(&cluster, "export app/00001 --from DIR/backup").success().lines().count(), 10);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_rollback_reports_what_it_overwrites_and_leaves_what_others_wrote_again() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for key in ["p/same", "p/deleted", "p/changed", "p/rewritten", "outside"] {
        client.put(key, "old").await.unwrap();
    }
    let lease = client.lease_grant(Duration::from_secs(600)).await.unwrap().lease;
    client.put_on(lease, "p/leased", "old").await.unwrap();
    let then = json(&cluster, "get p/same")["revision"].clone();
    for line in [
        "del p/deleted p/rewritten",
        "put p/rewritten new",
        "put p/changed new",
        "put p/created new",
        "put outside new",
    ] {
        run(&cluster, line).success();
    }
    run(&cluster, &format!("lease revoke {lease:016x}")).success();
    let rollback = format!("rollback --prefix p/ --to {then}");
    let state = || run(&cluster, "range").success();
    let before = state();

    let plan = json(&cluster, &format!("{rollback} --dry-run"));
    let actions: Vec<_> =
        plan["keys"].as_array().unwrap().iter().map(|it| it["action"].as_str().unwrap()).collect();
    assert_eq!(actions, ["overwrite", "remove", "restore", "expired", "rewritten"]);
    assert_eq!(run(&cluster, &rollback).code, Some(2), "without a terminal it needs --yes");
    assert_eq!(state(), before);
    assert!(
        run(&cluster, &format!("{rollback} --missing-only --yes"))
            .success()
            .contains("wrote 1 key")
    );
    let done = run(&cluster, &format!("{rollback} --yes"));
    assert!(done.code == Some(1) && done.out.contains("--force\n  p/rewritten"), "{}", done.text());
    assert_eq!(
        state(),
        "outside\tnew\np/changed\told\np/deleted\told\np/rewritten\tnew\np/same\told\n"
    );
    run(&cluster, &format!("{rollback} --force --yes")).success();
    assert_eq!(run(&cluster, "get p/rewritten").success(), "old");
    assert!(run(&cluster, &format!("{rollback} --yes")).success().ends_with("nothing to write\n"));

    run(&cluster, "put p/same old --ttl 1h").success();
    run(&cluster, "put p/leader me --ttl 1h").success();
    let left = run(&cluster, &format!("{rollback} --yes"));
    assert!(left.code == Some(1) && left.err.contains("left 1 key alone"), "{}", left.text());
    assert!(left.out.contains("held by a live lease") && left.out.contains("nothing to write"));
    assert!(json(&cluster, "get p/same")["lease"].is_u64());
    run(&cluster, &format!("{rollback} --force --yes")).success();
    assert_eq!(json(&cluster, "get p/same")["lease"], Value::Null);
    let emptying = run(&cluster, "rollback --prefix p/same --prefix outside --to 2 --yes");
    assert!(
        emptying.code == Some(2) && emptying.err.contains("no keys then"),
        "{}",
        emptying.text()
    );
}

#[test]
fn a_deleted_prefix_comes_back_with_the_time_to_live_of_its_keys() {
    let cluster = Cluster::start(quorate(), 1, "");
    run(&cluster, "put p/login ann --ttl 1h").success();
    let before = json(&cluster, "get p/login");
    run(&cluster, "del --prefix p/ --yes").success();
    run(&cluster, &format!("rollback --prefix p/ --to {} --yes", before["mod_revision"])).success();
    assert!(before["lease"].is_u64(), "{before}");
    assert_eq!(json(&cluster, "get p/login")["lease"], before["lease"]);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_key_that_is_written_during_a_rollback_is_kept_and_an_interrupted_one_can_go_on() {
    /// A rollback has four transactions in flight, each with `txn_ops` keys.
    const KEYS_IN_FLIGHT: u64 = 16;
    let setup = Setup::new(quorate(), 1).more("[limits]\ntxn_ops = 4\n");
    let cluster = setup.disk_faults(Shim::compile().unwrap()).start();
    let client = cluster.client().await;
    import(&cluster, 2_000);
    run(&cluster, "del --prefix app/ --yes").success();
    let count = || -> u64 {
        run(&cluster, "range --prefix app/ --count").success().trim().parse().unwrap()
    };
    // Stops the command once it has compared all keys and written some.
    let pause = || {
        // The slow disk keeps the command from finishing first.
        cluster.disk(1).delay_us(100_000);
        let before = count();
        let mut command = cluster.command(&split("rollback --prefix app/ --to 2001 --yes"));
        let child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        wait_until("the first writes", || count() > before + KEYS_IN_FLIGHT);
        kill_process(Pid::from_child(&child), Signal::STOP).unwrap();
        cluster.disk(1).heal();
        child
    };
    let mut interrupted = pause();
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();

    let mut second = pause();
    assert!(client.get("app/001999").await.unwrap().entry.is_none());
    client.put("app/001999", "mine").await.unwrap();
    kill_process(Pid::from_child(&second), Signal::CONT).unwrap();
    let lines: Vec<_> =
        BufReader::new(second.stdout.take().unwrap()).lines().map(Result::unwrap).collect();
    assert_eq!(second.wait().unwrap().code(), Some(1));
    assert!(lines.contains(&"  app/001999".to_owned()), "{lines:?}");
    assert_eq!(run(&cluster, "get app/001999").success(), "mine");
    assert_eq!(count(), 2_000);
}

#[test]
fn a_rollback_of_patterns_can_be_taken_back_but_not_in_another_cluster() {
    let cluster = Cluster::start(quorate(), 1, "");
    for key in ["r/ns/shop", "r/pods/shop/a", "r/x.io/things/shop/b", "r/pods/other/shop", "q/1"] {
        run(&cluster, &format!("put {key} old")).success();
    }
    run(&cluster, "backup save DIR/backup").success();
    run(&cluster, "del --prefix r/ --yes").success();
    ["put q/1 new", "put q/2 new"].iter().for_each(|line| drop(run(&cluster, line).success()));
    let before = run(&cluster, "range").success();
    let done = json(
        &cluster,
        "rollback --pattern r/**/shop/* --pattern r/ns/shop --prefix q/ --to 6 --yes",
    );
    assert_eq!(
        run(&cluster, "ls --prefix=").success(),
        "q/1\nr/ns/shop\nr/pods/shop/a\nr/x.io/things/shop/b\n"
    );
    let undo = format!("rollback --undo {} --yes", done["plan"].as_str().unwrap());
    run(&cluster, "put r/ns/shop mine").success();
    assert_eq!(run(&cluster, &undo).code, Some(1));
    assert_eq!(run(&cluster, "range").success(), format!("{before}r/ns/shop\tmine\n"));

    let other = Setup::new(quorate(), 1).named(&cluster.name).start();
    assert_eq!(run(&other, &undo).code, Some(78));
    let backup = cluster.dir.path().join("backup");
    let foreign = run(&other, &format!("rollback --prefix q/ --from {} --yes", backup.display()));
    assert!(foreign.code == Some(78) && foreign.err.contains("another cluster"), "{foreign:?}");
}

#[test]
fn a_rollback_refuses_an_empty_prefix_and_the_backup_of_another_store() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    run(&cluster, "--timeout-ms 60000 put app/host staging").success();
    run(&cluster, "backup save DIR/backup").success();
    // The same list of members gives the same cluster id, so only the store id differs.
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    run(&cluster, "--timeout-ms 60000 put app/host production").success();
    let line = "rollback --from DIR/backup --yes";
    for (more, code, advice) in [
        ("--prefix app/", 78, "--other-cluster"),
        ("--prefix= --other-cluster", 2, "--pattern '**'"),
    ] {
        let refused = run(&cluster, &format!("{line} {more}"));
        assert!(refused.code == Some(code) && refused.err.contains(advice), "{refused:?}");
        assert_eq!(run(&cluster, "get app/host").success(), "production");
    }
    run(&cluster, &format!("{line} --pattern ** --other-cluster")).success();
    assert_eq!(run(&cluster, "get app/host").success(), "staging");
}

#[test]
fn a_restored_cluster_records_times_and_takes_a_printed_time_back() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    run(&cluster, "put k first").success();
    run(&cluster, "backup save DIR/backup").success();
    cluster.kill(1);
    cluster.wipe(1);
    run(&cluster, "restore DIR/backup --revision-jump 0").success();
    cluster.start_node(1);
    run(&cluster, "put k second").success();
    between_writes();
    run(&cluster, "put k third").success();
    let history = run(&cluster, "history k --times").success();
    let printed = history.lines().last().unwrap().split('\t').next().unwrap();
    assert_eq!(cluster.quorate(&["get", "k", "--at", printed]).success(), "second");
    assert!(run(&cluster, "get k --at 2999-01-01").err.contains("in the future"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_time_is_counted_by_the_leaders_clock_and_a_doubtful_one_writes_nothing() {
    let cluster = Setup::new(quorate(), 1).disk_faults(Shim::compile().unwrap()).start();
    run(&cluster, "put orders/0 paid").success();
    cluster.disk(1).clock_ms(3_600_000);
    run(&cluster, "put orders/1 paid").success();
    let local = between_writes();
    cluster.disk(1).clock_ms(4_200_000);
    run(&cluster, "del orders/0").success();
    let refused = run(&cluster, &format!("rollback --prefix orders/ --to {local} --yes"));
    assert!(refused.code == Some(1) && refused.err.contains("clocks"), "{}", refused.text());
    run(&cluster, "rollback --prefix orders/ --to -5m --yes").success();
    assert_eq!(run(&cluster, "ls orders/").success(), "orders/0\norders/1\n");
}
