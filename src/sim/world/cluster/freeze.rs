//! Stops state machines, as the plan's [`Freeze`] or one of its faults says.

use quorate_core::replica::Yielding;
use quorate_protocol::types::NodeId;

use super::Cluster;
use crate::facts::Fact;
use crate::plan::{Freeze, Frozen, Target};

/// How long a process takes to notice that its state machine's thread is silent.
const NOTICED_MS: u64 = 2_000;
/// How much sooner the followers finish work that takes long everywhere.
const HEAD_START_MS: u64 = 2_000;
/// How often a node whose state machine hangs closes its clients' connections.
const CLOSES_EVERY_MS: u64 = 500;

impl Cluster {
    pub(super) fn is_frozen(&self, id: NodeId) -> bool {
        self.frozen_since(id).is_some()
    }

    fn frozen_since(&self, id: NodeId) -> Option<u64> {
        let planned = self.plan.freeze.zip(self.frozen_until.get(&id));
        let planned = planned.map(|(freeze, until)| freeze.from_ms * 1_000..*until);
        let period = planned.or_else(|| Some(self.machine(id).process.as_ref()?.frozen.clone()))?;
        (!self.calm && self.now < period.end).then_some(period.start)
    }

    pub(crate) fn freeze(&mut self, id: NodeId, ms: u64) {
        let period = self.now..self.now + ms * 1_000;
        self.wellness.disturb_until(period.end);
        self.machine_mut(id).process.iter_mut().for_each(|process| process.frozen = period.clone());
    }

    /// At a node's tick, begins the freeze if it is due, and does what the node's process would do.
    pub(super) fn tend_freeze(&mut self, id: NodeId) {
        if self.plan.freeze.is_none() && !self.has_bad_day {
            return;
        }
        let now_ms = self.now / 1_000;
        let is_due = |freeze: &Freeze| now_ms >= freeze.from_ms && self.frozen_until.is_empty();
        if let Some(freeze) = self.plan.freeze.filter(|freeze| is_due(freeze) && !self.calm) {
            self.begin_freeze(freeze);
        }
        let is_silent =
            self.frozen_since(id).is_some_and(|since| now_ms >= since / 1_000 + NOTICED_MS);
        let yielding = if self.calm { Yielding::Never } else { Yielding::ToPriority };
        let yielding =
            (self.plan.freeze.is_some() || !self.plan.knobs.priorities).then_some(yielding);
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let conditions = &mut process.replica.host().conditions;
        conditions.is_state_silent = is_silent;
        conditions.yielding = yielding.unwrap_or(conditions.yielding);
        if process.status.state_hangs() && now_ms % CLOSES_EVERY_MS < self.plan.knobs.tick_ms {
            self.server().close_connections(id, true);
        }
    }

    fn begin_freeze(&mut self, freeze: Freeze) {
        let leader = self.resolve(Target::Leader);
        let mut nodes: Vec<NodeId> = (1..=self.plan.nodes).map(NodeId).collect();
        let follower = nodes.iter().copied().find(|id| *id != leader);
        nodes.retain(|id| match freeze.of {
            Frozen::Leader => *id == leader,
            Frozen::Follower => *id == follower.unwrap_or(leader),
            Frozen::AllButOne => Some(*id) != follower,
            Frozen::All => true,
        });
        for id in &nodes {
            let sooner = if freeze.of == Frozen::All && *id != leader { HEAD_START_MS } else { 0 };
            self.frozen_until.insert(*id, freeze.until_ms.saturating_sub(sooner) * 1_000);
        }
        self.observer.tell(self.now, &Fact::Frozen { nodes: &nodes, plan: &self.plan });
    }
}
