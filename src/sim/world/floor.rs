//! The record of a node's last applied entry, and the floor that it gives the next start. This
//! simulates the file `applied`.

use quorate_core::floor::{Floor, SYNC_INTERVAL};
use quorate_core::levels::V0_4;
use quorate_core::replica::{Mark, Shared};
use quorate_core::types::{NodeId, Position};

use super::World;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::plan::Power;

/// The recent contents of the file, each with the true time of its write.
#[derive(Debug, Default)]
pub(super) struct FloorFile(Vec<(u64, Position)>);

impl FloorFile {
    pub(super) fn found(&self) -> Option<Position> {
        self.0.last().map(|(_, position)| *position)
    }

    /// Drops some of the writes that may not have been synced.
    fn lose_unsynced(&mut self, chance: &mut Chance) {
        let unsynced_us = chance.below(u64::try_from(SYNC_INTERVAL.as_micros()).unwrap_or(1));
        let last = self.0.last().map_or(0, |(at, _)| *at);
        self.0.retain(|(at, _)| at + unsynced_us <= last);
    }
}

impl World {
    /// Whether a node answers from its own state. If so, a stale read could see that state now.
    pub(super) fn serves(&mut self, node: NodeId) -> bool {
        let mark = self.shared(node).map(Shared::mark).filter(|mark| mark.is_above_floor);
        let Some(index) = mark.map(|mark| mark.summary.applied) else { return false };
        self.observer.tell(self.now, &Fact::Served { node, index });
        true
    }

    /// The floor of a running node. Older versions have none.
    fn floor(&self, node: NodeId) -> Floor {
        let process = self.machine(node).process.as_ref().filter(|_| self.level(node) >= V0_4);
        process.map(|process| process.floor).unwrap_or_default()
    }

    /// Call it when a node's state or its version has changed.
    pub(super) fn set_mark(&self, node: NodeId) {
        if let Some(process) = &self.machine(node).process {
            process.shared.set_mark(Mark::of(&process.state, self.floor(node)));
        }
    }

    /// Publishes and records a new state, before anything is answered from it.
    pub(super) fn show_state(&mut self, node: NodeId) {
        self.set_mark(node);
        let Some(process) = &self.machine(node).process else { return };
        let record = (self.now, process.state.position());
        if self.serves(node) && self.level(node) >= V0_4 {
            self.machine_mut(node).floor_file.0.push(record);
        }
    }

    /// Has a node that starts apply its log up to its floor.
    pub(super) fn replay_to_floor(&mut self, node: NodeId) {
        self.show_state(node);
        let Some(process) = &self.machine(node).process else { return };
        let floor = self.floor(node);
        if floor.is_reached_by(process.state.position()) {
            return;
        }
        let Some(input) = floor.replay() else {
            return self.observer.sometimes(Sometimes::StartedWithoutAFloor);
        };
        self.observer.sometimes(Sometimes::StartedBelowItsFloor);
        self.feed(node, input);
    }

    /// Applies a crash to the file. Now and then it is damaged altogether.
    pub(super) fn crash_floor(&mut self, node: NodeId, power: Power) {
        let mut chance = Chance::stream(self.plan.seed, "floor", node.0, self.now);
        if power == Power::Process {
            return;
        }
        self.observer.tell(self.now, &Fact::PowerFailed { node });
        let file = &mut self.machine_mut(node).floor_file;
        if chance.percent(10) {
            *file = FloorFile::default();
        }
        file.lose_unsynced(&mut chance);
    }
}
