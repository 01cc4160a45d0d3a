//! Injects random faults of all kinds, and checks the invariants after every event. Once the faults
//! stop, the cluster must recover within a time limit.
//!
//! `QUORATE_SEED=17` replays one seed, and `QUORATE_SEEDS=5000` sets the number of seeds.

use std::time::Duration;

use super::harness::{Cluster, Faults};
use crate::types::{NodeId, Ticket};
use crate::{Config, Input, Random};

/// How long the faults last, in virtual milliseconds.
const STORM: u64 = 8_000;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn tiny(config: &mut Config) {
    config.batch_entries = 2;
    config.batch_bytes = 100;
    config.inflight_batches = 2;
    config.inflight_bytes = 160;
    config.uncommitted_bytes = 400;
    config.apply_bytes = 100;
}

/// Starts or ends one random fault.
fn strike(cluster: &mut Cluster, chance: &mut Random) {
    let ids = cluster.ids();
    let pick = |chance: &mut Random| 1 + chance.below(ids.len() as u64);
    let mut a = pick(chance);
    let b = pick(chance);
    // Prefer the leader, where a fault does the most harm.
    if chance.below(2) == 0
        && let Some(leader) = ids.iter().copied().find(|id| cluster.is_leader(*id))
    {
        a = leader;
    }
    match chance.below(17) {
        16 if a != b => cluster.hold(a, b),
        0 | 1 if a != b => {
            cluster.cut(a, b);
            if chance.below(2) == 0 {
                cluster.feed(a, Input::Disconnected { peer: NodeId(b) });
                cluster.feed(a, Input::Silenced { peer: NodeId(b) });
            }
        }
        2 => cluster.isolate(a),
        3 => {
            // Split the cluster into two halves.
            for x in &ids {
                for y in &ids {
                    if x != y && (x % 2 == a % 2) != (y % 2 == a % 2) {
                        cluster.cut_both(*x, *y);
                    }
                }
            }
        }
        4..=6 => calm(cluster),
        7 | 8 if cluster.is_up(a) => {
            let kept = chance.below(4);
            cluster.crash(a, usize::try_from(kept).unwrap());
        }
        9 | 10 => start_all(cluster),
        11 => {
            let delay = [Some(0), Some(1), Some(5), Some(60), Some(300), None];
            let delay = delay[usize::try_from(chance.below(6)).unwrap()];
            cluster.disk_delay(a, delay);
        }
        12 => {
            for id in ids {
                let delay = chance.below(6);
                cluster.disk_delay(id, Some(delay));
            }
        }
        13 => cluster.machine(a).apply_delay = chance.below(80),
        14 => {
            let ms = chance.below(1_500);
            cluster.pause(a, ms);
        }
        15 if chance.below(4) == 0 => cluster.feed(a, Input::StepDown),
        _ => {
            let delay = 1 + chance.below(60);
            let drop = chance.below(40);
            let double = chance.below(30);
            let lazy = chance.below(60);
            cluster.faults = Faults { drop, double, delay, lazy };
        }
    }
}

/// Heals all links and reports the connections as up.
fn calm(cluster: &mut Cluster) {
    cluster.heal();
    for a in cluster.ids() {
        for b in cluster.ids() {
            if a != b {
                cluster.feed(a, Input::Connected { peer: NodeId(b) });
            }
        }
    }
}

fn start_all(cluster: &mut Cluster) {
    for id in cluster.ids() {
        if !cluster.is_up(id) {
            cluster.restart(id);
        }
    }
}

/// A resumed node gets client requests first, and only then the messages that it missed.
fn wake(cluster: &mut Cluster) {
    for id in cluster.ids() {
        if cluster.is_up(id) && cluster.machines[&id].paused_until == cluster.now + 1 {
            cluster.read(id);
            cluster.propose(id);
        }
    }
}

fn requests(cluster: &mut Cluster, chance: &mut Random) {
    for id in cluster.ids() {
        // Clients find leaders, and sometimes ask others.
        if !cluster.is_up(id) || cluster.machines[&id].paused_until > cluster.now {
            continue;
        }
        if !(cluster.is_leader(id) || chance.below(8) == 0) {
            continue;
        }
        match chance.below(4) {
            0 | 1 => {
                let bytes = chance.below(120);
                cluster.propose_sized(id, usize::try_from(bytes).unwrap());
            }
            2 => {
                cluster.read(id);
            }
            _ => {}
        }
    }
}

fn storm(seed: u64) {
    let mut chance = Random::new(seed.wrapping_mul(0x5851_F42D_4C95_7F2D));
    let size = [3, 3, 5, 5, 1, 4][usize::try_from(chance.below(6)).unwrap()];
    let timeout = [80, 150, 500][usize::try_from(chance.below(3)).unwrap()];
    let small = chance.below(3) == 0;
    let mut cluster = Cluster::with(size, seed + 1, |config| {
        // Short timeouts: more elections in the same time.
        config.heartbeat = Duration::from_millis(timeout / 5);
        config.election_timeout = Duration::from_millis(timeout);
        if small {
            tiny(config);
        }
    });
    let every = 20 + chance.below(400);
    while cluster.now < STORM {
        wake(&mut cluster);
        cluster.advance();
        if chance.below(every) == 0 {
            strike(&mut cluster, &mut chance);
        }
        if chance.below(12) == 0 {
            requests(&mut cluster, &mut chance);
        }
    }
    quiet(&mut cluster);
}

/// Ends the faults. Without new traffic, the cluster must elect a leader, answer every request and
/// converge. A write and a read must then succeed.
fn quiet(cluster: &mut Cluster) {
    cluster.faults = Faults { delay: 2, ..Faults::default() };
    cluster.heal();
    start_all(cluster);
    for id in cluster.ids() {
        cluster.disk_delay(id, Some(1));
        cluster.pause(id, 0);
        cluster.machine(id).apply_delay = 1;
    }
    calm(cluster);
    cluster.run_until(12_000, "all equal after the storm", |cluster| {
        cluster.all_equal() && cluster.checks.open().is_empty()
    });
    let leader = cluster.leader().expect("all are equal to it");
    let fresh: [Ticket; 2] = [cluster.propose(leader), cluster.read(leader)];
    cluster.run_until(1_000, "a fresh write and read", |cluster| {
        cluster.all_equal() && cluster.checks.open().is_empty()
    });
    for ticket in fresh {
        cluster.assert_done(ticket);
    }
    let leaders = cluster.ids().into_iter().filter(|id| cluster.is_leader(*id)).count();
    assert_eq!(leaders, 1, "{}", cluster.picture());
}

// Every kind of fault at once.
#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn random_faults_break_no_promise_and_leave_no_wedge() {
    let seeds = match number("QUORATE_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("QUORATE_SEEDS").unwrap_or(200),
    };
    for seed in seeds {
        let failed = std::panic::catch_unwind(|| storm(seed)).is_err();
        assert!(!failed, "replay with QUORATE_SEED={seed}");
    }
}
