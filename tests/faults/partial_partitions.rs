//! Partial partitions on real processes: all nodes run, but some links are cut. If any node still
//! reaches a quorum, writes must resume within a bounded time, and the leader must then be stable.
//!
//! These shapes have stopped real clusters: a switch that separated two of three nodes (Cloudflare,
//! November 2020), a leader that gets no acknowledgements, and a node that bridges two halves and
//! forms a quorum with either. A quorum always exists, so a long outage means needless elections.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_harness::load::Load;
use quorate_harness::proxy::Way;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};

use crate::quorate;

/// The pause between two looks at the cluster. Time is counted in looks that all nodes answer, so a
/// stall of the machine does not count.
const PAUSE: Duration = Duration::from_millis(500);
/// How many looks in a row without an acknowledged write fail a test. They cover twice three
/// election timeouts of 0.5 to 1 s: for the old leader to step down, for the others to notice, and
/// for a split vote.
const WITHIN: u32 = 12;
/// How many looks follow the cut.
const LOOKS: u32 = 16;
/// The most new terms allowed: one necessary election and two split votes.
const TERMS: u64 = 3;

/// The most new terms allowed if the leader can stay. Ideally none, but the machine may stall for
/// longer than an election timeout. A disruptive node would start one term per second.
const STAYS: u64 = 1;

/// The node IDs, with the leader first.
async fn cast(cluster: &Cluster) -> Vec<u64> {
    let leader = cluster.leader().await;
    let rest = cluster.ids().into_iter().filter(|id| *id != leader);
    std::iter::once(leader).chain(rest).collect()
}

/// Cuts all links between nodes in both directions, except for `links`.
fn only(cluster: &Cluster, nodes: &[u64], links: &[(usize, usize)]) {
    for (a, one) in nodes.iter().enumerate() {
        for (b, other) in nodes.iter().enumerate().skip(a + 1) {
            if !links.contains(&(a, b)) {
                cluster.net().split(&[*one], &[*other]);
            }
        }
    }
}

/// What was seen after the cut.
#[derive(Debug)]
struct Seen {
    /// The most looks in a row without an acknowledgement.
    longest_gap: u32,
    /// How many terms began.
    terms: u64,
    /// Each observed leader and its term.
    leaders: BTreeSet<(u64, u64)>,
}

async fn watch(cluster: &Cluster, load: &Load, before: u64) -> Seen {
    let mut last = load.acked.load(Ordering::SeqCst);
    let mut gap = 0;
    let mut longest_gap = 0;
    let mut newest = before;
    let mut leaders = BTreeSet::new();
    let all = async || Some(cluster.statuses().await).filter(|it| it.len() == cluster.ids().len());
    for _ in 0..LOOKS {
        tokio::time::sleep(PAUSE).await;
        for status in wait_for("status of every node", TIMEOUT, &all).await {
            newest = newest.max(status.term);
            if status.role == "leader" {
                leaders.insert((status.term, status.node));
            }
        }
        let acked = load.acked.load(Ordering::SeqCst);
        gap = if acked == last { gap + 1 } else { 0 };
        longest_gap = longest_gap.max(gap);
        last = acked;
    }
    Seen { longest_gap, terms: newest - before, leaders }
}

/// Applies `cut` under load, observes the cluster, heals it, and checks every write. `cut` gets the
/// node IDs with the leader first.
async fn lives_on(name: &str, size: u64, cut: impl FnOnce(&Cluster, &[u64])) -> Seen {
    let cluster = Setup::new(quorate(), size).proxies(1).start();
    cluster.leader().await;
    let load = Load::start(4, &cluster.endpoints()).await;
    load.next_ack().await;
    let nodes = cast(&cluster).await;
    let term = wait_for("a status", TIMEOUT, async || cluster.status(nodes[0]).await).await.term;
    cut(&cluster, &nodes);
    load.slow_down();
    let seen = watch(&cluster, &load, term).await;
    println!("{name}: {seen:?}, the leader was {} of term {term}", nodes[0]);
    assert!(seen.longest_gap < WITHIN, "{name}: {seen:?}");
    assert!(seen.terms <= TERMS, "{name}: {seen:?}");
    let led: BTreeSet<u64> = seen.leaders.iter().map(|(term, _)| *term).collect();
    assert_eq!(led.len(), seen.leaders.len(), "{name}: two leaders in one term: {seen:?}");
    cluster.net().heal();
    let client = cluster.client().await;
    let (acked, unknown) = load.finish(&client).await;
    println!("{name}: {acked} writes acknowledged, {unknown} unknown");
    cluster.settled().await;
    seen
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_that_one_follower_cannot_reach_goes_on_leading() {
    // The Cloudflare case: the third node still reaches both.
    let seen = lives_on("two of three are cut from each other", 3, |cluster, nodes| {
        only(cluster, nodes, &[(0, 2), (1, 2)]);
    });
    let seen = seen.await;
    assert!(seen.terms <= STAYS, "{seen:?}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_that_can_send_but_not_receive_is_replaced() {
    let seen = lives_on("the leader is deaf", 3, |cluster, nodes| {
        for other in &nodes[1..] {
            cluster.net().change(Way::nodes(*other, nodes[0]), |rules| rules.cut = true);
        }
    });
    assert!(seen.await.terms > 0);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_that_can_receive_but_not_send_is_replaced() {
    let seen = lives_on("the leader is mute", 3, |cluster, nodes| {
        for other in &nodes[1..] {
            cluster.net().change(Way::nodes(nodes[0], *other), |rules| rules.cut = true);
        }
    });
    assert!(seen.await.terms > 0);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_that_hears_nothing_of_its_leader_and_is_heard_disturbs_nobody() {
    let seen = lives_on("one follower is deaf to its leader", 3, |cluster, nodes| {
        cluster.net().change(Way::nodes(nodes[0], nodes[1]), |rules| rules.cut = true);
    });
    let seen = seen.await;
    assert!(seen.terms <= STAYS, "{seen:?}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn two_halves_that_are_joined_by_one_node_keep_their_leader() {
    // Node 2 bridges the halves {0, 1} and {3, 4}, and forms a quorum with either.
    let seen = lives_on("a bridge", 5, |cluster, nodes| {
        only(cluster, nodes, &[(0, 1), (3, 4), (0, 2), (1, 2), (2, 3), (2, 4)]);
    });
    let seen = seen.await;
    assert!(seen.terms <= STAYS, "{seen:?}");
}

/// The leader must step down. The bridge, which still hears it, must then stop refusing votes.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_that_reaches_only_the_bridge_gives_way_to_the_other_side() {
    let seen = lives_on("the leader reaches only the bridge", 5, |cluster, nodes| {
        only(cluster, nodes, &[(0, 1), (1, 2), (1, 3), (2, 3), (2, 4), (3, 4)]);
    });
    assert!(seen.await.terms > 0);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_chain_with_its_leader_at_one_end_finds_one_in_the_middle() {
    let seen = lives_on("a chain", 5, |cluster, nodes| {
        only(cluster, nodes, &[(0, 1), (1, 2), (2, 3), (3, 4)]);
    });
    assert!(seen.await.terms > 0);
}

/// Two nodes, one of them the leader, each reach only one other node.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_at_the_rim_gives_way_to_one_of_those_that_see_each_other() {
    let seen = lives_on("two nodes at the rim", 5, |cluster, nodes| {
        only(cluster, nodes, &[(0, 2), (1, 3), (2, 3), (2, 4), (3, 4)]);
    });
    assert!(seen.await.terms > 0);
}
