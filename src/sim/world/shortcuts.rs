//! Exercises the rules by which followers save a round trip, wherever the clients are connected.

use quorate_core::raft::Input;
use quorate_core::types::NodeId;

use super::World;
use super::process::Waiting;
use crate::facts::Fact;

impl World {
    /// At some ticks, switches the shortcuts as a changing distance would, and starts a read that
    /// only the invariants look at.
    pub(super) fn try_shortcuts(&mut self, node: NodeId) {
        if !self.plan.knobs.shortcuts || self.calm || !self.machine_mut(node).chance.percent(10) {
            return;
        }
        let machine = self.machine_mut(node);
        let is_on = machine.chance.percent(90);
        let Some(process) = &mut machine.process else { return };
        let ticket = process.ticket(Waiting::Nobody);
        self.observer.tell(self.now, &Fact::Asked { node, ticket, command: None, lease: None });
        self.feed(node, Input::Shortcuts(is_on));
        self.feed(node, Input::Read(vec![ticket]));
    }

    /// Treats most proposals as if a distant member had forwarded them.
    pub(super) fn should_expedite(&mut self, node: NodeId, input: &Input) -> bool {
        self.plan.knobs.shortcuts
            && matches!(input, Input::Propose(_) | Input::ProposeOnce(_))
            && self.machine_mut(node).chance.percent(70)
    }
}
