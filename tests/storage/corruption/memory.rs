//! Flips a bit in the memory of a running node.

use std::assert_matches;
use std::os::unix::fs::FileExt;

use quorate_client::{Error, Expect, Watch, Watched};
use quorate_harness::raw::http;
use quorate_harness::wait_until;

use super::*;

/// The length of the values. A value of this length is in a block of memory of its own.
const BYTES: usize = 100;
const PAGE: usize = 4_096;

fn value() -> String {
    format!("{:-<BYTES$}", "balance=1000")
}

fn stale_read(cluster: &Cluster, id: u64) -> (u16, String) {
    http(cluster.endpoint(id), "GET /v1/kv/account?consistency=stale", b"").unwrap()
}

/// The addresses at which a process has this text (`proc_pid_maps(5)`).
fn places(pid: i32, memory: &std::fs::File, text: &[u8]) -> Vec<u64> {
    let mut found = Vec::new();
    for line in std::fs::read_to_string(format!("/proc/{pid}/maps")).unwrap().lines() {
        let [range, "rw-p", _, _, "0", ..] = line.split(' ').collect::<Vec<_>>()[..] else {
            continue;
        };
        let [start, end] = <[&str; 2]>::from(range.split_once('-').unwrap())
            .map(|it| u64::from_str_radix(it, 16).unwrap());
        let mut bytes = vec![0; usize::try_from(end - start).unwrap()];
        if memory.read_exact_at(&mut bytes, start).is_ok() {
            // Most pages are empty, and `contains` is quick even without optimization.
            let pages = bytes.chunks(PAGE).enumerate().filter(|(_, page)| page.contains(&text[0]));
            let offsets = pages.flat_map(|(number, _)| number * PAGE..(number + 1) * PAGE);
            found.extend(
                offsets.filter(|at| bytes[*at..].starts_with(text)).map(|at| start + at as u64),
            );
        }
    }
    found
}

/// Writes the key `account`, and flips a bit of the copy that node `id` reads it from.
async fn write_and_flip(cluster: &Cluster, id: u64) {
    cluster.client().await.put("account", value()).await.unwrap();
    wait_until("the value", || stale_read(cluster, id) == (200, value()));
    flip_until(cluster, id, &value(), async || stale_read(cluster, id) != (200, value())).await;
}

/// Flips a bit in each copy of `text` in turn, until that `has_effect`.
async fn flip_until(cluster: &Cluster, id: u64, text: &str, has_effect: impl AsyncFn() -> bool) {
    let pid = cluster.pid(id).as_raw_nonzero().get();
    let memory =
        std::fs::File::options().read(true).write(true).open(format!("/proc/{pid}/mem")).unwrap();
    // The process is stopped for each change, since it may use the freed copies for other data.
    let change = |place, from: &[u8], to: &[u8]| {
        cluster.pause(id);
        let mut found = vec![0; from.len()];
        if memory.read_exact_at(&mut found, place).is_ok() && found == from {
            memory.write_all_at(&to[..1], place).unwrap();
        }
        cluster.resume(id);
    };
    let (right, wrong) = (text, text.replacen('b', "c", 1));
    for place in places(pid, &memory, right.as_bytes()) {
        change(place, right.as_bytes(), wrong.as_bytes());
        if has_effect().await {
            return;
        }
        change(place, wrong.as_bytes(), right.as_bytes());
    }
    panic!("the text is not in memory");
}

/// Checks that node `id` has repaired the value by itself, and that a restart loses no key.
async fn assert_repaired(cluster: &mut Cluster, id: u64) {
    wait_for("the cure", 3 * TIMEOUT, async || {
        cluster.status(id).await.filter(|it| it.has_alarm("state_replaced"))
    })
    .await;
    wait_until("the right value", || stale_read(cluster, id) == (200, value()));
    let said = cluster.quorate(&["events"]).code_and_text().1;
    assert!(said.contains("has rebuilt its state"), "{said}");
    cluster.client().await.put("after", "the cure").await.unwrap();
    cluster.kill(id);
    cluster.start_node(id);
    assert_eq!(keys(cluster).await.len(), KEYS);
    wait_until("the right value", || stale_read(cluster, id) == (200, value()));
}

async fn single_node() -> Stopped {
    let mut stopped = Stopped::new(1, "segments").await;
    stopped.cluster.start_node(1);
    stopped.cluster.leader().await;
    stopped
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_single_node_rebuilds_its_state_before_it_finishes_a_checkpoint() {
    let mut cluster = single_node().await.cluster;
    write_and_flip(&cluster, 1).await;
    wait_until("a checkpoint", || cluster.quorate(&["snapshot"]).code == Some(0));
    assert_repaired(&mut cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_write_that_depends_on_a_flipped_bit_gets_its_true_result_after_the_rebuild() {
    let mut cluster = single_node().await.cluster;
    let client = cluster.client().await;
    write_and_flip(&cluster, 1).await;
    let swap = client
        .compare_and_swap("account", Expect::Value(value().into()), Some(value().into()))
        .await;
    assert!(swap.unwrap().swapped);
    assert_eq!(client.get("account").await.unwrap().entry.unwrap().version, 2);
    assert_repaired(&mut cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_misnamed_change_ends_a_watch_as_compacted_and_the_rebuild_restores_it() {
    const KEY: &str = "born once";
    let mut cluster = single_node().await.cluster;
    let client = cluster.client().await;
    client.put("account", value()).await.unwrap();
    let from_revision = client.put(KEY, "").await.unwrap().revision;
    let first_key = async |cluster: &Cluster| {
        let watch = Watch { from_revision, ..Watch::of(Watched::Prefix("b".into())) };
        let events = cluster.client().await.watch(watch).await?.next().await?;
        Ok::<_, Error>(events.events[0].entry.key.clone())
    };
    assert_eq!(first_key(&cluster).await.unwrap(), KEY);
    flip_until(&cluster, 1, KEY, async || match first_key(&cluster).await {
        Ok(key) => {
            assert_eq!(key, KEY);
            // The client may have tried again after the rebuild.
            cluster.status(1).await.is_some_and(|it| it.has_alarm("state_replaced"))
        }
        Err(error) => {
            assert_matches!(error, Error::Compacted { .. });
            true
        }
    })
    .await;
    wait_until("a checkpoint", || cluster.quorate(&["snapshot"]).code == Some(0));
    assert_repaired(&mut cluster, 1).await;
    assert_eq!(first_key(&cluster).await.unwrap(), KEY);
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn a_backup_with_a_flipped_bit_fails_in_each_tool() {
    let mut stopped = single_node().await;
    let file = stopped.backup();
    let cluster = &mut stopped.cluster;
    let url = format!("http://{}", cluster.endpoint(1));
    let mut etcdctl = Command::new("etcdctl");
    etcdctl.env("ETCDCTL_API", "3").args(["--endpoints", &url, "snapshot", "save", &file]);
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--noproxy", "*", "--output", &file, &format!("{url}/v1/backup")]);
    for mut tool in [etcdctl, curl] {
        run(&mut tool).success();
        write_and_flip(cluster, 1).await;
        let has_failed = run(&mut tool).code != Some(0);
        // The scrub may have been quicker.
        let is_right = || !std::fs::read(&file).unwrap().windows(7).any(|it| it == b"calance");
        assert!(has_failed || is_right(), "{tool:?}");
        assert_repaired(cluster, 1).await;
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_scrub_has_a_leader_rebuild_its_state_while_one_of_three_is_down() {
    let mut cluster = Stopped::new(3, "segments").await.cluster;
    [1, 3].into_iter().for_each(|id| cluster.start_node(id));
    let leader = cluster.leader().await;
    write_and_flip(&cluster, leader).await;
    assert_repaired(&mut cluster, leader).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_single_node_whose_files_are_damaged_too_serves_nothing_and_recover_saves_the_rest() {
    let mut stopped = single_node().await;
    write_and_flip(&stopped.cluster, 1).await;
    let values = stopped.dir.join("state/values");
    files(&values)
        .into_keys()
        .for_each(|name| super::running_nodes::rot(&values.join(name), "<004>"));
    // A backup finds the bit at once, and writes no checkpoint that would repair the file.
    assert_ne!(stopped.cluster.quorate(&["backup", "save", &stopped.backup()]).code, Some(0));
    let doctor = || stopped.cluster.quorate(&["doctor"]).code_and_text().1;
    wait_until("the advice", || {
        doctor().contains("run quorate recover --from DATA_DIR --out FILE")
    });
    assert_eq!(
        http(stopped.cluster.endpoint(1), "GET /readyz/data_corruption", b"").unwrap().0,
        503
    );
    assert_eq!(stale_read(&stopped.cluster, 1).0, 503);
    stopped.cluster.stop(1);
    assert!(stopped.recover().err.contains("the value of \"key/4\" is lost"));
    assert_eq!(stopped.restored_keys().await.len(), KEYS - 1);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_finds_its_log_damaged_says_that_it_cannot_restart() {
    let mut stopped = single_node().await;
    write_and_flip(&stopped.cluster, 1).await;
    stopped.segments().iter().for_each(|segment| super::running_nodes::rot(segment, "<059>"));
    assert_ne!(stopped.cluster.quorate(&["backup", "save", &stopped.backup()]).code, Some(0));
    let doctor = || stopped.cluster.quorate(&["doctor"]).code_and_text().1;
    wait_until("the alarm", || doctor().contains("may not come back after a restart: log/"));
    stopped.cluster.stop(1);
    stopped.recover();
    assert_eq!(stopped.restored_keys().await.len(), KEYS);
}
