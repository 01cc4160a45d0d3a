//! Power cuts: nodes are killed, and lose all that they have not synced.
//!
//! A sync takes a millisecond, so a cut at a random moment would rarely expose a promise that was
//! made too early. The followers' disks therefore slow down first, and a leader that loses power
//! with them comes back last: its log must not make up for theirs.

use std::time::Duration;

use quorate_sim::plan::{Power, Target};
use tokio::time::Instant;

use super::{Nemesis, PUT_OFF, Step};

/// How long a follower's syncs take before the cut, and the shortest time that they do.
const SLOW_SYNC_US: i64 = 100_000;
const SLOW_TIME: Duration = Duration::from_millis(400);

/// On a busy machine few writes arrive in that time. So the cut also waits until a follower has
/// begun this many slow syncs, but no longer than this.
const SLOW_SYNCS: i64 = 6;
const LONGEST_SLOW_TIME: Duration = Duration::from_secs(4);

/// How long no sync ends. Early answers reach their clients meanwhile, and all nodes lose their
/// writes from the same moment on, although they are killed one by one.
const STOPPED_TIME: Duration = Duration::from_millis(50);

/// How long the former leader waits for a successor. Other faults may prevent an election.
const ELECTION_TIME: Duration = Duration::from_secs(5);

/// A power cut that has begun.
#[derive(Debug)]
pub(super) struct PowerCut {
    nodes: Vec<u64>,
    down_ms: u64,
    /// Each slow follower, and its count of slow syncs at the beginning.
    slowed: Vec<(u64, i64)>,
    by: Instant,
}

impl Nemesis<'_> {
    /// The nodes must be reserved.
    pub(super) fn begin_power_cut(&mut self, nodes: Vec<u64>, down_ms: u64) {
        let leader = self.resolve(Target::Leader);
        let mut slowed = Vec::new();
        for &follower in nodes.iter().filter(|node| **node != leader) {
            let disk = self.cluster.disk(follower);
            slowed.push((follower, disk.done().syncs_held));
            disk.delay_us(SLOW_SYNC_US);
        }
        let by = Instant::now() + LONGEST_SLOW_TIME;
        self.after(SLOW_TIME, Step::StopSyncs(PowerCut { nodes, down_ms, slowed, by }));
    }

    pub(super) fn stop_syncs(&mut self, cut: PowerCut) {
        let is_busy = |(node, before): &(u64, i64)| {
            self.cluster.disk(*node).done().syncs_held >= before + SLOW_SYNCS
        };
        if !cut.slowed.is_empty() && !cut.slowed.iter().any(is_busy) && Instant::now() < cut.by {
            return self.after(PUT_OFF, Step::StopSyncs(cut));
        }
        cut.nodes.iter().for_each(|node| self.cluster.disk(*node).stall(true));
        self.after(STOPPED_TIME, Step::CutPower(cut));
    }

    pub(super) fn cut_power(&mut self, PowerCut { nodes, down_ms, .. }: &PowerCut) {
        let down = Duration::from_millis(*down_ms);
        let leader = self.resolve(Target::Leader);
        for &node in nodes {
            self.kill(node, Power::Synced);
            self.take(Step::HealDisk(node));
            if node == leader && nodes.len() > 2 {
                self.after(down, Step::StartAsFollower(node, Instant::now() + ELECTION_TIME));
            } else {
                self.after(down, Step::Start(node));
                self.free_after(node, *down_ms);
            }
        }
    }

    pub(super) fn start_as_follower(&mut self, node: u64, by: Instant) {
        if self.resolve(Target::Leader) == node && Instant::now() < by {
            return self.after(PUT_OFF, Step::StartAsFollower(node, by));
        }
        self.take(Step::Start(node));
        self.free_after(node, 0);
    }

    /// Kills a node. Each kind of power failure loses all unsynced writes here.
    pub(super) fn kill(&mut self, node: u64, power: Power) {
        self.cluster.kill(node);
        if power != Power::Process {
            self.happened.undone_writes += self.cluster.disk(node).lose_unsynced();
            self.happened.power_cuts.push((node, std::time::Instant::now()));
        }
    }
}
