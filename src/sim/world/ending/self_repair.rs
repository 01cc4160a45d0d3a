//! I56: after a bad day, every healed member repairs its state and its checkpoint.

use quorate_protocol::types::NodeId;

use crate::world::World;

/// Long enough for three reports from each peer, so that a wrong state is found if it can be.
const COMPARES_US: u64 = 6_000_000;

impl World {
    /// A wrong state that no majority has outvoted by then stays, and is no longer compared.
    pub(super) fn await_repaired(&mut self, core: &[NodeId]) {
        if self.cluster.machines.values().any(crate::world::cluster::machine::Machine::is_wrong) {
            self.until(self.cluster.now + COMPARES_US, |_| false);
        }
        self.cluster.is_day_over = true;
        let unrepaired = |world: &Self| {
            let members = world.common_leader(core).map_or(core.to_vec(), |(_, members)| members);
            members.into_iter().find_map(|id| Some((id, world.cluster.unrepaired(id)?)))
        };
        let end = self.cluster.now + 2 * self.time_limit();
        self.until(end, |world| unrepaired(world).is_none());
        if let Some((id, what)) = unrepaired(self) {
            self.cluster.observer.violated("I56", format!("node {id} never repairs its {what}"));
        }
        self.cluster.machines.values_mut().for_each(|machine| {
            machine.process.iter_mut().for_each(|process| process.error = 0);
            machine.checkpoint.iter_mut().for_each(|checkpoint| checkpoint.error = 0);
        });
        self.cluster.ids().into_iter().for_each(|id| self.cluster.set_applied_summary(id));
    }
}
