//! Swarm testing: a seed draws a few features and drives them hard.
//!
//! With independent draws, a limit is seldom reached, and hardly ever during a restart or an
//! election. This last step of a plan makes such meetings common.

use serde::{Deserialize, Serialize};

use super::{Ending, Fault, Plan, Power, Storage, Target, Theme, Wish};
use crate::chance::Chance;

/// What the world does for the features of a plan, beyond the plan's other settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Swarm {
    /// Whether requests are aimed at starts, faults and changes of roles.
    pub aims: bool,
    /// Whether a process that is to be killed hands over and refuses requests first.
    pub stops_in_order: bool,
    /// Whether quotas of prefixes are set at the leader, and also for the explorers' keys.
    pub sets_quotas: bool,
    /// The percentage of calls that bring a burst of overwrites, which compete for a reserve.
    pub burst_percent: u64,
    /// The percentage of the time in which some node lacks memory.
    pub low_memory_percent: u64,
    /// The percentage of the time in which each disk is low on space.
    pub low_disk_percent: u64,
    /// The mean time that a busy state machine reports for a batch.
    pub batch_cost_ms: u64,
    /// Whether the leader freezes after healing, while a client writes with the plan's deadline.
    pub freezes_leader: bool,
    /// Whether the nodes repack their memory all the time.
    pub repacks: bool,
}

type Feature = fn(&mut Plan, &mut Chance);

const LIMITS: [Feature; 6] = [
    Plan::full_store,
    Plan::full_prefixes,
    Plan::full_prefixes,
    Plan::few_replies,
    Plan::low_memory,
    Plan::low_disks,
];

const OTHERS: [Feature; 5] = [
    Plan::read_leases,
    Plan::distant_members,
    Plan::costly_batches,
    Plan::short_queues,
    |plan, _| plan.swarm.stops_in_order = true,
];

impl Plan {
    /// Draws the features. A theme that measures time gets only those that leave its bounds true.
    pub(super) fn draw_swarm(&mut self, wish: Wish, may_hurry: bool) {
        let chance = &mut Chance::stream(self.seed, "swarm", 0, 0);
        let mut hurry = Chance::stream(self.seed, "short deadlines", 0, 0);
        let is_hurried = may_hurry && Theme::of_seed(self.seed).is_none() && hurry.percent(20);
        match Theme::of_seed(self.seed) {
            None if is_hurried && self.storage.is_none() && hurry.percent(50) => {
                self.run_ms = wish.run_ms.unwrap_or(3_000);
                self.steady_between_faults(chance);
                self.ending = Ending::All;
                self.knobs.priorities = false;
                self.swarm.freezes_leader = true;
            }
            None | Some(Theme::Tokens) if chance.percent(65) => {
                // A cluster that works costs more for each second.
                self.run_ms = wish.run_ms.unwrap_or(self.run_ms.min(7_000));
                self.steady_between_faults(chance);
                self.draw_clients(chance);
                for features in [&OTHERS[..], &OTHERS, &LIMITS, &LIMITS] {
                    if chance.percent(75) {
                        chance.pick(features)(self, chance);
                    }
                }
            }
            None | Some(Theme::Tokens | Theme::Leaders | Theme::Upgrade) => {
                self.swarm.aims = chance.percent(50);
                if chance.percent(50) {
                    chance.pick(&LIMITS)(self, chance);
                }
            }
            Some(Theme::Slow) if chance.percent(50) => self.full_store(chance),
            Some(_) => {}
        }
        if is_hurried {
            self.workload.deadline_ms = hurry.between(50, 400);
            // Many unknown outcomes on one key would make the linearizability search too slow.
            self.workload.calls_per_key = 20;
        }
        self.faults.sort_by_key(|timed| timed.at_ms);
    }

    /// Replaces most faults with restarts, snapshots and changes of leader. The cluster recovers
    /// from each, so that its clients get far enough to reach the limits.
    fn steady_between_faults(&mut self, chance: &mut Chance) {
        let Self { knobs, workload, .. } = self.clone();
        self.nothing_else_is_slow();
        self.workload = workload;
        self.workload.late_millionths = 0;
        self.workload.silence_ms = 2_000;
        self.knobs.priorities = knobs.priorities;
        self.knobs.election_timeout_ms = 300;
        self.knobs.drain_us = knobs.drain_us.min(1_000);
        self.knobs.apply_us = knobs.apply_us.min(5_000);
        self.upkeep.snapshot_entries = chance.pick(&[10, 20, 50]);
        self.upkeep.trailing_entries = chance.pick(&[0, 2]);
        self.upkeep.piece_bytes = self.upkeep.piece_bytes.max(2_000);
        self.swarm.aims = true;
        self.faults.retain(|timed| chance.percent(10) && timed.at_ms < self.run_ms);
        let mut at_ms = 1_200;
        while at_ms < self.run_ms {
            self.add_upset(at_ms, chance);
            at_ms += chance.between(300, 1_200);
        }
    }

    fn add_upset(&mut self, at_ms: u64, chance: &mut Chance) {
        let leader = Target::Leader;
        let follower = Target::Follower(chance.between(1, 2));
        let node = chance.pick(&[leader, follower]);
        let power = chance.pick(&[Power::Process, Power::Process, Power::Synced]);
        let transfer = Fault::Transfer { to: follower };
        let faults = match chance.below(12) {
            0..3 => vec![transfer],
            // The target gets its order to campaign after the leader has given up.
            3 => vec![Fault::Pause { node: follower, ms: 500 }, transfer],
            4 => vec![Fault::Usurp { ms: 600 }],
            5 => vec![Fault::Pause { node: leader, ms: chance.between(100, 800) }],
            6 => vec![Fault::StepDown { node: leader }],
            7 | 8 => vec![Fault::LoseCheckpoint { node: follower, down_ms: 50 }],
            _ => vec![Fault::Crash { node, power, down_ms: chance.between(10, 500) }],
        };
        faults.into_iter().for_each(|fault| self.add_fault(at_ms, fault));
        // The second request often meets the checkpoint of the first.
        if chance.percent(15) {
            for sooner_ms in [60, 20] {
                self.add_fault(at_ms - sooner_ms, Fault::Checkpoint { node });
            }
        }
    }

    fn draw_clients(&mut self, chance: &mut Chance) {
        let (clients, calls_per_second) = match chance.below(4) {
            _ if self.workload.limited_tokens => (6, 50),
            // An idle client stays at a former leader, and is there at once if that leads again.
            0 => {
                self.workload.token_admins = 0;
                self.workload.stuck_percent = 0;
                (24, 12)
            }
            // No other request comes to the help of one that is stuck.
            1 => (3, 8),
            _ => (5, 40),
        };
        let workload = &mut self.workload;
        workload.clients = clients;
        workload.think_us = 1_000_000 * clients / calls_per_second;
        workload.quiet_percent = 0;
        workload.outstanding = 4;
        workload.keys = workload.keys.max(clients);
    }

    fn read_leases(&mut self, chance: &mut Chance) {
        self.lease_reads();
        self.knobs.shortcuts |= chance.percent(50);
    }

    fn distant_members(&mut self, chance: &mut Chance) {
        self.knobs.shortcuts = true;
        self.network.delay_us = chance.pick(&[2_000, 10_000]);
        self.workload.relay_percent = 100;
    }

    fn costly_batches(&mut self, chance: &mut Chance) {
        self.swarm.batch_cost_ms = chance.pick(&[10, 100, 400]);
        self.upkeep.snapshot_entries = chance.pick(&[100, 1_000, 200_000]);
        self.upkeep.snapshot_bytes = 1 << 20;
    }

    fn short_queues(&mut self, chance: &mut Chance) {
        self.knobs.uncommitted_bytes = chance.pick(&[300, 600, 2_000]);
        self.knobs.window = chance.pick(&[2, 4, 64]);
    }

    /// Makes clients write in every way, and returns the limits that they meet.
    fn limits(&mut self, chance: &mut Chance) -> &mut Storage {
        self.workload.explorer_percent = self.workload.explorer_percent.max(40);
        self.workload.read_percent = self.workload.read_percent.min(30);
        self.etcd_percent = chance.pick(&[0, 50]);
        self.swarm.burst_percent = 12;
        self.storage.get_or_insert_with(|| Storage::draw(self.seed, chance))
    }

    fn full_store(&mut self, chance: &mut Chance) {
        let each_client = 300 + 500 * self.workload.token_admins;
        let bytes = chance.pick(&[1_500, 3_000, 6_000]) + self.workload.clients * each_client;
        self.limits(chance).quota_bytes = bytes;
    }

    fn full_prefixes(&mut self, chance: &mut Chance) {
        self.swarm.sets_quotas = true;
        let storage = self.limits(chance);
        storage.prefix_quota_bytes = chance.pick(&[470, 800, 2_400]);
        storage.large_percent = 30;
    }

    /// The limit on replies is an eighth of the quota.
    fn few_replies(&mut self, chance: &mut Chance) {
        self.full_store(chance);
        self.limits(chance).reply_bytes = chance.pick(&[400, 1_000]);
    }

    fn low_memory(&mut self, chance: &mut Chance) {
        self.limits(chance);
        self.swarm.low_memory_percent = 50;
    }

    fn low_disks(&mut self, chance: &mut Chance) {
        self.limits(chance);
        self.swarm.low_disk_percent = 40;
    }
}
