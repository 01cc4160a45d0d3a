//! The Raft lab of the MIT course (6.5840, 3A to 3C), against real processes through the proxies,
//! with the course's numbers. Set `QUORATE_MIT=full` to run it at full length.
//!
//! Each test ends with the check that the course runs continuously: all nodes have the same state,
//! which holds every acknowledged command once.

mod persistence;

use std::time::{Duration, Instant};

use quorate_harness::mit_labs::{Lab, STEADY_TIMEOUT, length};
use quorate_harness::proxy::{Counts, Rules};
use tokio::time::sleep;

use crate::quorate;

/// The course's generous election timeout.
const ELECTION: Duration = Duration::from_secs(1);

fn lab(size: u64) -> Lab {
    Lab::start(quorate(), size, "")
}

fn steady_lab() -> Lab {
    Lab::steady(quorate(), 3)
}

/// How many whole heartbeat intervals have passed.
fn heartbeats_since(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_millis() / 100).expect("a short time")
}

/// Counts the messages that are requests, which the course calls RPCs.
fn requests(counts: &Counts) -> u64 {
    let replies = |kind: &&String| !kind.ends_with("Reply");
    counts.messages.iter().filter(|(kind, _)| replies(kind)).map(|(_, count)| count).sum()
}

fn majority_of(lab: &Lab) -> usize {
    lab.cluster.ids().len() / 2 + 1
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn initial_election_3a() {
    let mut lab = steady_lab();
    lab.check_one_leader().await;
    let before = lab.check_terms().await;
    assert!(before >= 1);
    sleep(2 * STEADY_TIMEOUT + ELECTION).await;
    assert_eq!(lab.check_terms().await, before, "the term changed without a failure");
    lab.check_one_leader().await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn re_election_3a() {
    let mut lab = steady_lab();
    let (first, _) = lab.check_one_leader().await;
    lab.cut(first);
    let (second, term) = lab.check_one_leader().await;
    // The old leader has time to step down and to call an election.
    sleep(2 * STEADY_TIMEOUT).await;
    lab.connect(first);
    sleep(2 * STEADY_TIMEOUT).await;
    assert_eq!(lab.check_one_leader().await, (second, term), "the old leader disturbs");
    let other = lab.others(second)[0];
    lab.cut(second);
    lab.cut(other);
    sleep(2 * STEADY_TIMEOUT + ELECTION).await;
    lab.check_no_leader().await;
    lab.connect(other);
    lab.check_one_leader().await;
    lab.connect(second);
    lab.check_one_leader().await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn many_elections_3a() {
    let mut lab = lab(7);
    lab.check_one_leader().await;
    for _ in 0..length(9, 3) {
        let away: Vec<u64> = (0..3).map(|_| 1 + lab.random.below(7)).collect();
        for id in &away {
            lab.cut(*id);
        }
        lab.check_one_leader().await;
        lab.connect_all();
    }
    lab.check_one_leader().await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn basic_agree_3b() {
    let mut lab = steady_lab();
    lab.check_one_leader().await;
    let mut before = lab.one(3).await;
    for _ in 0..3 {
        // Only an entry with the leader's wall-clock time may come between consecutive commands.
        let index = lab.one(3).await;
        assert!((before + 1..=before + 2).contains(&index), "{index} after {before}");
        before = index;
    }
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn rpc_bytes_3b() {
    let mut lab = steady_lab();
    lab.check_one_leader().await;
    lab.one(3).await;
    let before = lab.cluster.net().total().bytes;
    for _ in 0..10 {
        lab.one_of(3, 5_000).await;
    }
    let bytes = lab.cluster.net().total().bytes - before;
    assert!(bytes <= 3 * 50_000 + 50_000, "{bytes} bytes for ten commands of 5,000");
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn follower_failure_3b() {
    let mut lab = lab(3);
    lab.one(3).await;
    let (leader, _) = lab.check_one_leader().await;
    let [first, second] = lab.others(leader).try_into().expect("three nodes");
    lab.cut(first);
    lab.one(2).await;
    sleep(ELECTION).await;
    lab.one(2).await;
    lab.cut(second);
    lab.never(leader).await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn leader_failure_3b() {
    let mut lab = lab(3);
    lab.one(3).await;
    let (first, _) = lab.check_one_leader().await;
    lab.cut(first);
    lab.one(2).await;
    sleep(ELECTION).await;
    lab.one(2).await;
    let (second, _) = lab.check_one_leader().await;
    lab.cut(second);
    for id in lab.cluster.ids() {
        lab.never(id).await;
    }
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn fail_agree_3b() {
    let mut lab = lab(3);
    lab.one(3).await;
    let (leader, _) = lab.check_one_leader().await;
    let follower = lab.others(leader)[0];
    lab.cut(follower);
    lab.one(2).await;
    lab.one(2).await;
    sleep(ELECTION).await;
    lab.one(2).await;
    lab.one(2).await;
    lab.connect(follower);
    lab.one(3).await;
    sleep(ELECTION).await;
    lab.one(3).await;
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn fail_no_agree_3b() {
    let mut lab = lab(5);
    let started = Instant::now();
    let before = lab.one(5).await;
    let (leader, _) = lab.check_one_leader().await;
    for follower in lab.others(leader).into_iter().take(3) {
        lab.cut(follower);
    }
    lab.never(leader).await;
    lab.connect_all();
    lab.check_one_leader().await;
    // The failed command may be committed now, and a new term starts with a no-op entry.
    let index = lab.one(5).await;
    // A leader also logs its wall clock, at most ten times a second.
    let times = u64::try_from(started.elapsed().as_millis() / 100).unwrap() + 1;
    assert!(index <= before + 8 + times, "{index} after {before}");
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn concurrent_starts_3b() {
    let mut lab = steady_lab();
    let (leader, term) = lab.check_one_leader().await;
    let offered: Vec<_> = (0..5).map(|_| lab.offer(leader)).collect();
    let mut indexes = std::collections::BTreeSet::new();
    for (number, pending) in offered {
        indexes.extend(lab.note(number, &pending.await));
    }
    assert_eq!(lab.check_terms().await, term);
    assert_eq!(indexes.len(), 5, "five commands of one term");
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn rejoin_3b() {
    let mut lab = lab(3);
    lab.one(3).await;
    let (first, _) = lab.check_one_leader().await;
    lab.cut(first);
    let orphans: Vec<_> = (0..3).map(|_| lab.offer(first)).collect();
    lab.one(2).await;
    let (second, _) = lab.check_one_leader().await;
    lab.cut(second);
    lab.connect(first);
    lab.one(2).await;
    lab.connect(second);
    lab.one(3).await;
    for (number, pending) in orphans {
        assert_eq!(lab.note(number, &pending.await), None, "acknowledged by an isolated leader");
    }
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn backup_3b() {
    let mut lab = lab(5);
    lab.one(5).await;
    let (first, _) = lab.check_one_leader().await;
    let rest = lab.others(first);
    for id in &rest[1..] {
        lab.cut(*id);
    }
    // This leader has only one follower, so these entries are never committed.
    let mut orphans: Vec<_> = (0..50).map(|_| lab.offer(first)).collect();
    sleep(ELECTION / 2).await;
    lab.cut(first);
    lab.cut(rest[0]);
    for id in &rest[1..] {
        lab.connect(*id);
    }
    for _ in 0..50 {
        lab.one(3).await;
    }
    let (second, _) = lab.check_one_leader().await;
    // Another fifty entries from a leader with only one follower.
    let both: Vec<u64> = rest[1..].iter().copied().filter(|id| *id != second).collect();
    lab.cut(both[0]);
    orphans.extend((0..50).map(|_| lab.offer(second)));
    sleep(ELECTION / 2).await;
    lab.cut(second);
    lab.cut(both[1]);
    for id in [first, rest[0], both[0]] {
        lab.connect(id);
    }
    for _ in 0..50 {
        lab.one(3).await;
    }
    lab.connect_all();
    lab.one(5).await;
    for (number, pending) in orphans {
        lab.note(number, &pending.await);
    }
    lab.finish().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn count_3b() {
    let mut lab = steady_lab();
    let (leader, _) = lab.check_one_leader().await;
    let election = lab.cluster.net().total();
    let votes = election.of("PreVote") + election.of("RequestVote");
    assert!((1..=30).contains(&votes), "{votes} requests for the first leader");
    let started = Instant::now();
    let before = requests(&lab.cluster.net().total());
    let offered: Vec<_> = (0..12).map(|_| lab.offer(leader)).collect();
    for (number, pending) in offered {
        assert!(lab.note(number, &pending.await).is_some(), "a command failed");
    }
    let used = requests(&lab.cluster.net().total()) - before;
    let heartbeats = 2 * heartbeats_since(started);
    assert!(used <= (10 + 1 + 3) * 3 + heartbeats, "{used} requests for twelve commands");
    let started = Instant::now();
    let before = requests(&lab.cluster.net().total());
    sleep(ELECTION).await;
    let idle = requests(&lab.cluster.net().total()) - before;
    // The course allows sixty a second.
    assert!(idle <= 6 * heartbeats_since(started), "{idle} requests in {:?}", started.elapsed());
    lab.finish().await;
}
