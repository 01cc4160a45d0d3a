//! `del --prefix` can be undone or says beforehand that it cannot, and a short history is reported.

use std::fmt::Write;
use std::process::Command;

use quorate_harness::raw::http;
use quorate_harness::{Cluster, wait_until};

use super::history_and_rollback::{json, run};
use crate::quorate;

fn import(cluster: &Cluster, count: usize, value_bytes: usize) {
    let lines = (0..count).fold(String::new(), |mut lines, number| {
        writeln!(lines, "app/{number:06}\t{number:.<value_bytes$}").unwrap();
        lines
    });
    std::fs::write(cluster.dir.path().join("keys"), lines).unwrap();
    run(cluster, "import DIR/keys").success();
}

/// Runs the rollback that a message offers, as a shell reads it.
fn follow_offer(cluster: &Cluster, message: &str) {
    let offer = message.split_once("quorate rollback").unwrap().1.lines().next().unwrap();
    let script = format!("printf '%s\\0' rollback {offer} --yes");
    let words = Command::new("sh").args(["-c", &script]).output().unwrap().stdout;
    let words: Vec<_> = str::from_utf8(&words).unwrap().split_terminator('\0').collect();
    cluster.quorate(&words).success();
}

fn revision(cluster: &Cluster) -> u64 {
    json(cluster, "range --count")["revision"].as_u64().unwrap()
}

fn assert_comes_back(more: &str, count: usize, value_bytes: usize) {
    let cluster = Cluster::start(quorate(), 1, more);
    import(&cluster, count, value_bytes);
    let (all, before) = (run(&cluster, "export").success(), revision(&cluster));
    let deleted = run(&cluster, "del --prefix app/ --yes");
    assert_eq!((deleted.out.trim(), revision(&cluster)), (&*count.to_string(), before + 1));
    let line = format!("delete the prefix \"app/\": removed {count} keys");
    wait_until("the event", || run(&cluster, "events").out.contains(&line));
    wait_until("the audit line", || cluster.last_lines(1, usize::MAX).contains(&line));
    run(&cluster, "put other 1").success();
    follow_offer(&cluster, &deleted.err);
    assert!(run(&cluster, "export app/").success() == all);
}

#[test]
fn a_large_delete_is_one_revision_is_logged_and_can_be_undone_without_etcds_api() {
    assert_comes_back("[etcd]\nenabled = false\n[http]\nenabled = false\n", 1_000, 8_000);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_delete_that_is_larger_than_the_memory_of_the_history_can_be_undone() {
    // The keys take 88 MiB in the history, which gets 64 MiB.
    assert_comes_back("[runtime]\nmemory_bytes = 671_088_640\n", 200_000, 200);
}

#[test]
fn a_delete_that_cannot_be_undone_says_so_first_and_needs_force() {
    let cluster = Cluster::start(quorate(), 1, "history_bytes = 100_000\nhistory_ms = 0\n");
    import(&cluster, 200, 1_000);
    for line in ["del --prefix app/", "del --prefix app/ --force", "del --all --yes"] {
        let refused = run(&cluster, line);
        assert_eq!(refused.code, Some(2), "{line}");
        assert!(refused.err.contains("cannot be undone: the keys do not fit"), "{}", refused.err);
    }
    for query in ["prefix=app/", "prefix=&force=true", "force=true", "prefix=a&all=true&force=true"]
    {
        let request = format!("DELETE /v1/folder?{query}");
        assert_eq!(http(cluster.endpoint(1), &request, b"").unwrap().0, 400, "{query}");
    }
    assert_eq!(run(&cluster, "range --count").success(), "200\n");
    let forced = json(&cluster, "del --prefix app/ --yes --force");
    assert_eq!((&forced["deleted"], forced["undo"].is_null()), (&200.into(), true));
}

#[test]
fn the_refusal_of_a_large_delete_directly_after_another_names_that_cause() {
    let cluster = Cluster::start(quorate(), 1, "history_bytes = 100_000\n");
    import(&cluster, 200, 2_000);
    run(&cluster, "put other 1").success();
    // The leader sets the history's limits soon after its start.
    wait_until("the first delete", || run(&cluster, "del --prefix app/0000 --yes").code == Some(0));
    let refused = run(&cluster, "del --prefix app/0001 --yes");
    let is_named = refused.err.contains("the delete directly before it");
    assert!(refused.code == Some(2) && is_named, "{refused:?}");
    run(&cluster, "put other 2").success();
    assert_eq!(run(&cluster, "del --prefix app/0001 --yes").success(), "100\n");
}

#[test]
fn without_a_history_a_script_is_warned_and_goes_on() {
    let cluster = Cluster::start(quorate(), 1, "history_bytes = 0\n");
    import(&cluster, 100, 1);
    let deleted = run(&cluster, "del --prefix app/ --yes");
    assert!(deleted.err.contains("keeps no history") && !deleted.err.contains("rollback"));
    assert_eq!(deleted.success(), "100\n");
}

#[test]
fn the_offered_rollback_names_any_prefix() {
    let cluster = Cluster::start(quorate(), 1, "");
    for prefix in [r"-it's a/", r"\xff\n\\", ""] {
        cluster.quorate(&["put", "--escaped", "--", &format!("{prefix}key"), "1"]).success();
        let all = run(&cluster, "export").success();
        let keys =
            if prefix.is_empty() { "--all".to_owned() } else { format!("--prefix={prefix}") };
        let deleted = cluster.quorate(&["del", "--escaped", &keys, "--yes", "--json"]).success();
        let deleted: serde_json::Value = deleted.parse().unwrap();
        follow_offer(&cluster, deleted["undo"].as_str().unwrap());
        assert_eq!(run(&cluster, "export").success(), all);
    }
}

#[test]
fn status_and_doctor_say_when_the_history_is_shorter_than_promised() {
    let mut cluster = Cluster::start(quorate(), 1, "history_bytes = 100_000\n");
    let said = |cluster: &Cluster| {
        ["status", "status --json", "doctor"].map(|it| run(cluster, it).success())
    };
    import(&cluster, 100, 1);
    assert!(said(&cluster).iter().all(|text| !text.contains("reaches back")));
    import(&cluster, 1_000, 1);
    for _ in 0..2 {
        for text in said(&cluster) {
            assert!(text.contains("the history reaches back only"), "{text}");
            assert!(text.contains("storage.history_bytes limits it to 97 KiB"), "{text}");
            assert!(!text.contains("nothing is wrong"), "{text}");
        }
        run(&cluster, "snapshot").success();
        cluster.restart_all();
        wait_until("the restart", || run(&cluster, "get app/000999").code == Some(0));
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_author_of_a_setting_outlasts_400_000_counts_on_a_node_of_1_gib() {
    let cluster = Cluster::start(quorate(), 1, "[runtime]\nmemory_bytes = 1_073_741_824\n");
    let client = cluster.client().await;
    let changed = client.put("config/limit", "100").await.unwrap().revision;
    let window = std::time::Duration::from_secs(600);
    for _ in 0..400 {
        let count = async |user| client.increment_with_ttl(format!("rate/{user}"), 1, window).await;
        futures_util::future::try_join_all((0..1_000).map(count)).await.unwrap();
    }
    let change = &json(&cluster, "history config/limit")["changes"][0];
    assert_eq!((&change["revision"], &change["by"]), (&changed.into(), &"".into()), "{change}");
    let status = cluster.status(1).await.unwrap();
    assert!(status.history_bytes > 64 << 20 && status.short_history.is_none(), "{status:?}");
}
