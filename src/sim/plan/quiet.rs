//! The quiet theme: clients write and leave, and only then do faults strike. No later write can
//! finish what a broken repair has left undone.
//!
//! Its seeds are [its own](crate::small::Small::Quiet), so it changes no plan of the large simulation.

use super::faults::target;
use super::generate::power;
use super::{Ending, Fault, Members, Order, Plan, Point, Shape, Storage, Target, Wish};
use crate::chance::Chance;

/// When the clients leave.
const QUIET_FROM_MS: u64 = 2_000;
/// By this time their sessions have expired, so the cluster's clock has stopped.
const FAULTS_FROM_MS: u64 = 4_000;
/// How long a fault lasts, or the scrub takes to find it, at most.
const LONGEST_MS: u64 = 1_500;

impl Plan {
    /// The quiet plan of a seed.
    #[must_use]
    pub fn quiet(seed: u64) -> Self {
        let chance = &mut Chance::stream(seed, "quiet cluster", 0, 0);
        let nodes = chance.pick(&[1, 2, 3, 3, 3, 3, 3, 5]);
        let mut plan = Self::without_theme(seed, Wish { nodes: Some(nodes), run_ms: None });
        plan.draw_quiet_settings(chance);
        if nodes >= 3 && chance.percent(30) {
            plan.add_lagging_member(chance);
        }
        let mut at_ms = FAULTS_FROM_MS;
        for _ in 0..chance.between(1, 4) {
            for fault in damage_with_its_sequel(chance, nodes) {
                plan.add_fault(at_ms, fault);
            }
            plan.run_ms = at_ms + LONGEST_MS;
            // A second damage meets the repair of the first, or comes after it.
            let longest_ms = chance.pick(&[20, 300, 2_000]);
            at_ms += chance.between(1, longest_ms);
        }
        plan
    }

    fn draw_quiet_settings(&mut self, chance: &mut Chance) {
        self.nothing_else_is_slow();
        self.quiet_from_ms = Some(QUIET_FROM_MS);
        self.faults.clear();
        self.members = Members { promote_after_ms: 300, ..Members::default() };
        self.ending = Ending::All;
        self.made_anew = false;
        self.knobs.session_ttl_ms = 1_000;
        self.knobs.clock_interval_ms = 200;
        self.knobs.tick_ms = 20;
        // Shortcuts come with reads, and leases would keep the cluster's clock going.
        self.knobs.shortcuts = false;
        self.workload.lease_percent = 0;
        self.workload.watchers = 0;
        self.workload.think_us = 30_000 * self.workload.clients;
        self.upkeep.snapshot_entries = chance.pick(&[5, 10, 20]);
        self.upkeep.trailing_entries = chance.pick(&[0, 2, 10]);
        self.upkeep.piece_bytes = self.upkeep.piece_bytes.max(500);
        self.swarm.repacks = chance.percent(20);
        if chance.percent(30) {
            // Only a client could end the alarm of a full store.
            let storage = Storage::draw(self.seed, chance);
            self.storage = Some(Storage { quota_bytes: 1 << 30, ..storage });
        }
    }

    /// A follower misses the last writes, and comes back when all is quiet.
    fn add_lagging_member(&mut self, chance: &mut Chance) {
        let node = Target::Follower(1);
        let at_ms = QUIET_FROM_MS - chance.between(50, 1_000);
        let ms = FAULTS_FROM_MS - at_ms + chance.below(LONGEST_MS);
        let crash = Fault::Crash { node, power: power(chance), down_ms: ms };
        let partition = Fault::Partition { shape: Shape::Isolated(node), ms };
        self.add_fault(at_ms, if chance.percent(50) { crash } else { partition });
    }
}

/// A damage, and often an operation that depends on the damaged part, or that interrupts its repair.
fn damage_with_its_sequel(chance: &mut Chance, nodes: u64) -> Vec<Fault> {
    let node = target(chance, nodes);
    let other = Target::Follower(chance.between(1, 2));
    let longest_ms = chance.pick(&[50, LONGEST_MS]);
    let ms = chance.below(longest_ms);
    let down_ms = chance.between(10, 500);
    let power = power(chance);
    let flip = Fault::FlipBit { node, ms };
    let damage = Fault::DamageCheckpoint { node, ms };
    let lose = Fault::LoseCheckpoint { node, down_ms };
    let crash_at = |point| Fault::CrashAt { node, point, power, down_ms };
    let in_install = crash_at(chance.pick(&[Point::Accepted, Point::Installed, Point::Replaced]));
    let full = Fault::Full { node, bytes: 0, ms };
    // The new leader's first entry makes a wrong state show, and a full disk fail.
    let transfer = Fault::Transfer { to: chance.pick(&[node, other]) };
    match chance.below(23) {
        0 => vec![flip],
        1 => vec![flip, Fault::Checkpoint { node }],
        2 => vec![flip, transfer],
        3 => vec![flip, Fault::LoseCheckpoint { node: other, down_ms }],
        4 => vec![flip, Fault::Freeze { node, ms }],
        5 => vec![damage],
        6 => vec![damage, Fault::Checkpoint { node }],
        7 | 8 => vec![damage, Fault::FlipBit { node, ms: ms / 2 }],
        9 => vec![damage, Fault::Crash { node, power, down_ms }],
        10 => vec![damage, crash_at(chance.pick(&[Point::Capturing, Point::Captured]))],
        11 => vec![damage, full, transfer],
        12 | 13 => vec![Fault::GoWrong { node, ms }, transfer],
        14 => vec![Fault::GoWrong { node, ms }, in_install, transfer],
        15 => vec![lose],
        16 => vec![in_install, lose],
        17 => vec![Fault::Wipe { node }, Fault::Members(Order::Replace { node })],
        18 => vec![full, transfer],
        19 | 20 => vec![Fault::Rot { node }],
        21 => vec![Fault::Rot { node }, flip],
        _ => vec![Fault::CrashAll { power, down_ms }],
    }
}
