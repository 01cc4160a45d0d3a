//! A period in which the disks, links or processors of all nodes are slow.

use serde::{Deserialize, Serialize};

use super::{Fault, Knobs, Plan, Power, Target, Upkeep};
use crate::chance::Chance;

/// The delays that all nodes share for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Slowness {
    /// When the period begins.
    pub from_ms: u64,
    /// When it ends.
    pub until_ms: u64,
    /// How much longer each sync takes.
    pub sync_ms: u64,
    /// How much longer each message between nodes takes.
    pub link_ms: u64,
    /// The longest pause of a process. These pauses are listed among the plan's faults.
    pub pause_ms: u64,
}

impl Slowness {
    /// The longest time without a write. An election, the term's first entry, a session and the write
    /// each wait for two syncs and a round trip, and the first election may fail.
    #[must_use]
    pub fn longest_gap_ms(&self) -> u64 {
        6_000 + 12 * (self.sync_ms + 2 * self.link_ms + 2 * self.pause_ms)
    }
}

impl Plan {
    /// The extra time of a sync and of a message that begin at `now`, in microseconds.
    pub(crate) fn extra_delays_us(&self, now: u64) -> (u64, u64) {
        let current = self.slowness.filter(|it| (it.from_ms..it.until_ms).contains(&(now / 1_000)));
        current.map_or((0, 0), |it| (it.sync_ms * 1_000, it.link_ms * 1_000))
    }

    /// Everything is slow, from the start or under a working leader. The settings are the defaults.
    pub(super) fn slow_everywhere(&mut self, chance: &mut Chance) {
        let (sync_ms, link_ms, pause_ms) = chance.pick(&[
            (300, 0, 0),
            (1_000, 0, 0),
            (3_000, 0, 0),
            (0, 550, 0),
            (0, 0, 900),
            (600, 200, 400),
        ]);
        let from_ms = chance.pick(&[0, 3_000]);
        let mut slowness = Slowness { from_ms, until_ms: 0, sync_ms, link_ms, pause_ms };
        let gap_ms = slowness.longest_gap_ms();
        slowness.until_ms = from_ms + gap_ms * 3 / 2;
        self.slowness = Some(slowness);
        // Move the seed's own faults to after the slow period.
        self.faults.iter_mut().for_each(|timed| timed.at_ms += slowness.until_ms);
        self.run_ms += slowness.until_ms;
        let node = Target::Leader;
        match chance.below(3) {
            0 if self.nodes >= 3 => {
                let crash = Fault::Crash { node, power: Power::Process, down_ms: gap_ms };
                self.add_fault(from_ms + gap_ms / 3, crash);
                // Writes may now wait for a follower's snapshot. The gap has no room for a slow round
                // trip after each of many tiny pieces, which a real node does not send.
                self.upkeep.piece_bytes = Upkeep::default().piece_bytes;
            }
            1 => self.add_fault(from_ms + gap_ms / 3, Fault::Transfer { to: Target::Follower(1) }),
            _ => {}
        }
        for node in (1..=self.nodes).filter(|_| pause_ms > 0) {
            let mut at_ms = from_ms + chance.below(pause_ms);
            while at_ms < slowness.until_ms {
                let ms = chance.between(pause_ms / 4, pause_ms);
                self.add_fault(at_ms, Fault::Pause { node: Target::Node(node), ms });
                at_ms += ms + chance.between(20, 200);
            }
        }
        self.faults.sort_by_key(|timed| timed.at_ms);
        self.nothing_else_is_slow();
    }

    pub(super) fn nothing_else_is_slow(&mut self) {
        self.knobs = Knobs {
            heartbeat_ms: 100,
            election_timeout_ms: 500,
            batch_entries: 1_024,
            batch_bytes: 1 << 20,
            inflight_batches: 64,
            inflight_bytes: 8 << 20,
            uncommitted_bytes: 16 << 20,
            apply_us: self.knobs.apply_us.min(1_000),
            session_ttl_ms: 60_000,
            max_sessions: 10_000,
            priorities: false,
            ..self.knobs.clone()
        };
        self.network.streams = true;
        self.network.loss_millionths = 0;
        self.network.duplicate_millionths = 0;
        self.network.late_millionths = 0;
        self.network.jitter_us = self.network.jitter_us.min(1_000);
        self.disks.slow_millionths = 0;
        self.clock_rates.iter_mut().for_each(|rate| *rate = (*rate).clamp(900_000, 1_100_000));
        let workload = &mut self.workload;
        workload.think_us = 100_000 * workload.clients;
        workload.deadline_ms = 30_000;
        workload.silence_ms = 2_000;
        workload.read_percent = workload.read_percent.min(30);
        workload.quiet_percent = 0;
        workload.stuck_percent = 0;
        workload.late_millionths = 0;
        workload.heirs_per_mille = 0;
        workload.token_admins = 0;
    }
}
