//! Power cuts: nodes are killed, and lose all that they have not synced.
//!
//! A sync takes a millisecond, so a cut at a random moment would rarely expose a promise that was
//! made too early. The followers' disks therefore slow down first, and a leader that loses power
//! with them comes back last: its log must not make up for theirs.

use std::time::Duration;

use quorate_sim::plan::{Power, Target};
use tokio::time::Instant;

use super::{Nemesis, PUT_OFF, Step};

/// How long a follower's syncs take before the cut, and for how long that is so.
const SLOW_SYNC_US: i64 = 100_000;
const SLOW_TIME: Duration = Duration::from_millis(400);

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
}

impl Nemesis<'_> {
    /// The nodes must be reserved.
    pub(super) fn begin_power_cut(&mut self, nodes: Vec<u64>, down_ms: u64) {
        let leader = self.resolve(Target::Leader);
        for follower in nodes.iter().filter(|node| **node != leader) {
            self.cluster.disk(*follower).delay_us(SLOW_SYNC_US);
        }
        self.after(SLOW_TIME, Step::StopSyncs(PowerCut { nodes, down_ms }));
    }

    pub(super) fn stop_syncs(&mut self, cut: PowerCut) {
        cut.nodes.iter().for_each(|node| self.cluster.disk(*node).stall(true));
        self.after(STOPPED_TIME, Step::CutPower(cut));
    }

    pub(super) fn cut_power(&mut self, PowerCut { nodes, down_ms }: &PowerCut) {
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
