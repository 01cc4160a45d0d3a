//! Themes: settings that belong together, for situations that independent draws almost never reach.

use super::{Fault, Plan, Shape, Target, Timed};
use crate::chance::Chance;

/// A group of related settings. About two seeds in five have a theme.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Theme {
    /// Members of the last release are upgraded one by one.
    Upgrade,
    /// Clients with tokens for some keys share keys and leases.
    Tokens,
    /// Leadership moves away and back all the time.
    Leaders,
    /// Clients stay idle at the end of the run.
    Idle,
    /// An append may take longer than an election timeout.
    Narrow,
    /// All disks, links or processors are slow at once.
    Slow,
    /// The state machines of some or all nodes stop for a while.
    Frozen,
    /// One node executes an entry wrongly.
    Wrong,
}

impl Theme {
    /// The theme of a seed's plan.
    #[must_use]
    pub fn of_seed(seed: u64) -> Option<Self> {
        match Chance::stream(seed, "which theme", 0, 0).below(100) {
            0..10 => Some(Self::Upgrade),
            10..19 => Some(Self::Tokens),
            19..28 => Some(Self::Leaders),
            28..34 => Some(Self::Idle),
            45..49 => Some(Self::Frozen),
            49..53 => Some(Self::Wrong),
            88..92 => Some(Self::Slow),
            92..100 => Some(Self::Narrow),
            _ => None,
        }
    }
}

impl Plan {
    /// Applies the seed's theme to the plan.
    pub(super) fn draw_theme(&mut self, chance: &mut Chance) {
        self.workload.explorer_percent = chance.pick(&[0, 0, 0, 30]);
        match Theme::of_seed(self.seed) {
            Some(Theme::Upgrade) => self.rolling_upgrade(chance),
            Some(Theme::Tokens) => self.limited_tokens(),
            Some(Theme::Leaders) => self.restless_leaders(chance),
            Some(Theme::Idle) => self.idle_clients(chance),
            Some(Theme::Narrow) => self.narrow_links(chance),
            Some(Theme::Slow) => self.slow_everywhere(chance),
            Some(Theme::Frozen) => self.frozen_states(chance),
            None | Some(Theme::Wrong)
                if Chance::stream(self.seed, "strangers", 0, 0).percent(10) =>
            {
                self.workload.stranger_percent = 20;
            }
            None | Some(Theme::Wrong) => {}
        }
        if self.workload.explorer_percent > 0 {
            self.etcd_percent = chance.pick(&[0, 50, 100]);
        }
    }

    /// Replaces most calls with those on queues and on a lock. A limited token covers neither.
    pub(super) fn draw_queues(&mut self, chance: &mut Chance) {
        let is_upgrade = Theme::of_seed(self.seed) == Some(Theme::Upgrade);
        if (is_upgrade || !self.is_timed()) && !self.workload.limited_tokens && chance.percent(40) {
            self.workload.queue_percent = chance.pick(&[60, 90]);
            // A store must hold a few items before it is full.
            self.storage.iter_mut().for_each(|storage| storage.quota_bytes += 6_000);
        }
    }

    /// The initial members start with an old version, and clients use every operation at once.
    fn rolling_upgrade(&mut self, chance: &mut Chance) {
        let late = chance.below(self.nodes);
        let third = self.run_ms / 3;
        let mut time =
            |is_late| if is_late { chance.between(third, 4 * third) } else { chance.below(third) };
        self.upgrade_ms = (0..self.nodes).map(|place| 1 + time(place == late)).collect();
        self.workload.explorer_percent = 40;
        self.workload.heirs_per_mille = chance.pick(&[0, 50]);
        // A new cluster has one version.
        self.made_anew = false;
    }

    /// Links are narrow. In half of the plans, nothing else goes wrong at first.
    fn narrow_links(&mut self, chance: &mut Chance) {
        self.network.streams = true;
        self.network.duplicate_millionths = 0;
        self.network.loss_millionths = self.network.loss_millionths.min(1_000);
        self.network.bytes_per_second = chance.pick(&[300, 1_000, 3_000, 10_000]);
        self.workload.padding_bytes = chance.pick(&[200, 1_000]);
        if chance.percent(50) {
            return;
        }
        self.network.only_narrow_ms = self.run_ms * 2 / 3;
        self.faults.retain(|timed| timed.at_ms > self.network.only_narrow_ms);
        self.network.loss_millionths = 0;
        self.network.late_millionths = 0;
        self.network.jitter_us = self.network.jitter_us.min(1_000);
        self.knobs.election_timeout_ms = self.knobs.election_timeout_ms.max(500);
        self.disks.jitter_us = self.disks.jitter_us.min(1_000);
        self.disks.slow_millionths = 0;
        self.clock_rates.iter_mut().for_each(|rate| *rate = (*rate).clamp(900_000, 1_100_000));
    }

    fn limited_tokens(&mut self) {
        let workload = &mut self.workload;
        workload.think_us = workload.think_us / workload.clients * 6;
        workload.clients = 6;
        workload.token_admins = 1;
        workload.limited_tokens = true;
        workload.explorer_percent = 90;
        // With the lease workload, clients also resolve each other's writes.
        workload.lease_percent = 20;
    }

    /// Leadership moves away and back faster than distant clients hear of it.
    fn restless_leaders(&mut self, chance: &mut Chance) {
        self.faults.retain(|_| chance.percent(30));
        let mut at_ms = 1_000;
        while at_ms < self.run_ms {
            let away = match chance.below(4) {
                0 => Fault::StepDown { node: Target::Leader },
                _ => Fault::Transfer { to: Target::Follower(1) },
            };
            self.add_fault(at_ms, away);
            self.add_fault(at_ms + chance.between(5, 100), Fault::Transfer { to: Target::Node(1) });
            let client = chance.between(1, 8);
            self.add_fault(at_ms + chance.below(400), Fault::ClientReset { client });
            at_ms += chance.between(200, 700);
            if chance.percent(35) {
                at_ms = self.overwrite_and_return(at_ms, chance);
            }
        }
        self.faults.retain(|timed| timed.at_ms < self.run_ms);
        self.faults.sort_by_key(|timed| timed.at_ms);
        self.knobs.heartbeat_ms = 50;
        self.knobs.election_timeout_ms = 150;
        self.knobs.apply_us = chance.pick(&[1_000, 20_000]);
        self.knobs.clock_interval_ms = 200;
        self.knobs.session_ttl_ms = self.knobs.session_ttl_ms.max(10_000);
        self.knobs.max_sessions = 10_000;
        self.network.delay_us = self.network.delay_us.min(500);
        self.network.jitter_us = self.network.jitter_us.min(1_000);
        let workload = &mut self.workload;
        workload.latency_us = chance.pick(&[10_000, 30_000]);
        workload.silence_ms = 2_000;
        workload.deadline_ms = chance.pick(&[250, 500, 2_000, 5_000]);
        workload.outstanding = 8;
        workload.keys = workload.keys.max(workload.clients * 4);
        workload.read_percent = 10;
        workload.resolved_percent = 100;
        workload.token_admins = 0;
    }

    /// Node 1 accepts writes that another leader overwrites. It then leads again while the clients,
    /// still without answers, keep writing. Returns the time at which this ends.
    fn overwrite_and_return(&mut self, at_ms: u64, chance: &mut Chance) -> u64 {
        let node = Target::Node(1);
        let ms = chance.between(200, 350);
        self.add_fault(at_ms, Fault::Partition { shape: Shape::Isolated(node), ms });
        for client in (1..=self.workload.clients).filter(|_| chance.percent(50)) {
            self.add_fault(at_ms, Fault::ClientSilence { client, requests_arrive: true });
        }
        for later in [20, 70] {
            self.add_fault(at_ms + ms + later, Fault::Transfer { to: node });
        }
        at_ms + ms + 500
    }

    pub(super) fn add_fault(&mut self, at_ms: u64, fault: Fault) {
        let id = self.faults.iter().map(|timed| timed.id).max().unwrap_or(0) + 1;
        self.faults.push(Timed { at_ms, id, fault });
    }

    /// At the end, clients stay idle for longer than a session lives. The cluster is made fast
    /// enough that they have no reason to disconnect.
    fn idle_clients(&mut self, chance: &mut Chance) {
        let knobs = &mut self.knobs;
        knobs.session_ttl_ms = chance.pick(&[3_000, 7_000]);
        knobs.clock_interval_ms = 200;
        knobs.max_sessions = 10_000;
        knobs.uncommitted_bytes = 16 << 20;
        knobs.election_timeout_ms = knobs.election_timeout_ms.max(500);
        knobs.apply_us = knobs.apply_us.min(1_000);
        self.idle_ms = knobs.session_ttl_ms + 1_000;
        self.network.jitter_us = self.network.jitter_us.min(1_000);
        self.disks.jitter_us = self.disks.jitter_us.min(1_000);
        self.disks.slow_millionths = 0;
        self.clock_rates.iter_mut().for_each(|rate| *rate = (*rate).clamp(900_000, 1_100_000));
        self.workload.silence_ms = chance.pick(&[800, 2_000]);
        self.workload.late_millionths = 0;
        self.workload.token_admins = 0;
        self.made_anew = false;
    }
}
