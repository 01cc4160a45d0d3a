//! The snapshot part of the MIT course's Raft lab (3D), against real processes through the proxies.
//! Set `QUORATE_MIT=full` to run it at full length.
//!
//! The course takes a snapshot every ten commands and allows 2,000 bytes of log. These tests use
//! the smallest configurable bound, a thousand entries, and send correspondingly more commands.

use quorate_client::Client;
use quorate_harness::mit_labs::{Lab, length};
use quorate_harness::proxy::Rules;
use quorate_harness::{TIMEOUT, wait_for};
use quorate_protocol::wire::client::{Op, Put};

use crate::quorate;

/// A checkpoint after at most a thousand entries, a short tail, no entries kept for absent nodes,
/// and 1 MiB files.
const SMALL: &str = "
segment_bytes = 1_048_576
[raft]
snapshot_entries = 1_000
trailing_entries = 100
catch_up_bytes = 0
";

/// The largest allowed log: two checkpoint intervals of small entries, the current file and the
/// preallocated next one.
const LOG_BYTES: u64 = 4 << 20;

/// How a node is made unavailable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Away {
    Never,
    Cut,
    Crash,
}

fn lab() -> Lab {
    Lab::start(quorate(), 3, SMALL)
}

/// Sends `count` commands at once and checks that each is acknowledged.
async fn commands(client: &Client, count: u64) {
    let put = |number: u64| {
        let key = format!("key/{}", number % 50).into();
        let value = format!("{number}").into();
        client.submit(Op::Put(Put { key, value, ..Put::default() }), Some(TIMEOUT))
    };
    let pending: Vec<_> = (0..count).map(put).collect();
    for one in pending {
        one.await.expect("a command is acknowledged within the client's deadline");
    }
}

/// Checks that no log exceeds its size limit.
async fn check_logs(lab: &Lab) {
    for status in lab.cluster.statuses().await {
        let bytes = status.log_bytes;
        assert!(bytes <= LOG_BYTES, "node {}: {bytes} bytes of log", status.node);
    }
}

/// Rounds of commands while a node is away, long enough that it needs a snapshot.
async fn rounds(away: Away, is_reliable: bool) {
    let mut lab = lab();
    lab.one(3).await;
    if !is_reliable {
        let rules = Rules { drop_millionths: 20_000, ..Rules::unreliable() };
        lab.network(&rules);
    }
    let client = lab.cluster.client().await;
    for round in 0..length(30, 3) {
        let leader = lab.cluster.leader().await;
        // Remove the leader in every third round, and a follower otherwise.
        let victim = if round % 3 == 2 { leader } else { lab.others(leader)[0] };
        match away {
            Away::Never => {}
            Away::Cut => lab.cut(victim),
            Away::Crash => lab.crash(victim),
        }
        let status = async || lab.cluster.status(lab.others(victim)[0]).await;
        let before = wait_for("status", TIMEOUT, status).await.last_index;
        commands(&client, 1_100).await;
        check_logs(&lab).await;
        if away == Away::Never {
            continue;
        }
        let rest = lab.others(victim);
        wait_for("log without what the victim needs", TIMEOUT, async || {
            let statuses = lab.cluster.statuses_of(&rest).await;
            let trimmed = statuses.iter().all(|status| status.first_index > before + 1);
            if !trimmed {
                // After a slow checkpoint or snapshot, a node pauses its checkpoints. Enough new
                // entries end that pause.
                commands(&client, 100).await;
            }
            (trimmed && statuses.len() == rest.len()).then_some(())
        })
        .await;
        lab.revive(victim);
        lab.one(3).await;
    }
    lab.network(&Rules::default());
    lab.one(3).await;
    check_logs(&lab).await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_basic_3d() {
    rounds(Away::Never, true).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_install_3d() {
    rounds(Away::Cut, true).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_install_unreliable_3d() {
    rounds(Away::Cut, false).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_install_crash_3d() {
    rounds(Away::Crash, true).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_install_unreliable_crash_3d() {
    rounds(Away::Crash, false).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_all_crash_3d() {
    let mut lab = lab();
    let mut before = lab.one(3).await;
    let rules = Rules { drop_millionths: 20_000, ..Rules::unreliable() };
    lab.network(&rules);
    for _ in 0..length(5, 3) {
        let client = lab.cluster.client().await;
        commands(&client, 1_200).await;
        let last = lab.one(3).await;
        lab.cluster.restart_all();
        lab.cluster.leader().await;
        let index = lab.one(3).await;
        assert!(index > last && last > before, "the index went back: {index} after {last}");
        before = index;
    }
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn snapshot_init_3d() {
    let mut lab = lab();
    let client = lab.cluster.client().await;
    commands(&client, 1_200).await;
    wait_for("snapshot on every node", TIMEOUT, async || {
        let statuses = lab.cluster.statuses().await;
        let has = statuses.iter().filter(|status| status.snapshot_index > 0).count();
        (has == 3).then_some(())
    })
    .await;
    // The second start must not lose what the first one found in the snapshot.
    for _ in 0..2 {
        lab.cluster.restart_all();
        lab.one(3).await;
    }
    let client = lab.cluster.client().await;
    for key in 0..50 {
        let entry = client.get(format!("key/{key}")).await.expect("a read").entry;
        assert_eq!(entry.expect("it was written").version, 24, "key/{key}");
    }
    lab.finish().await;
}
