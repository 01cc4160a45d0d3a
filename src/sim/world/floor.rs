//! The record of a node's last applied entry, and the floor that it gives the next start. This
//! simulates the file `applied` and the gate in `StateMachineActor`.

use quorate_core::floor::SYNC_INTERVAL;
use quorate_core::levels::V0_4;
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
        let Some(process) = &self.machine(node).process else { return false };
        let position = process.state.position();
        if !process.floor.is_reached_by(position) && self.level(node) >= V0_4 {
            return false;
        }
        self.observer.tell(self.now, &Fact::Served { node, index: position.index });
        true
    }

    /// Records a new state before anything is answered from it. Older versions have no record.
    pub(super) fn raise_floor(&mut self, node: NodeId) {
        let now = self.now;
        if self.serves(node) && self.level(node) >= V0_4 {
            let machine = self.machine_mut(node);
            let position = machine.process.as_ref().map(|process| process.state.position());
            machine.floor_file.0.extend(position.map(|position| (now, position)));
        }
    }

    /// Has a node that starts apply its log up to its floor.
    pub(super) fn replay_to_floor(&mut self, node: NodeId) {
        self.raise_floor(node);
        let Some(process) = &self.machine(node).process else { return };
        let floor = process.floor;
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
