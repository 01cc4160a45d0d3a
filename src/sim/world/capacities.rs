//! The quota and the history's retention: members report their capacity, and the leader asks the
//! product's [`Capacities`] what to record and what to refuse.

use bytes::Bytes;
use quorate_core::capacity::{Capacities, Capacity, Policy, is_due, quota_shortage};
use quorate_core::gateway::check_proposal;
use quorate_core::kv::{Command, Retention};
use quorate_core::levels::V0_4;
use quorate_core::types::{Index, NodeId};

use super::World;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;

/// How often members repeat their reports.
const REPORT_US: u64 = 2_000_000;
/// The quota that an operator sets when the faults end.
const RAISED_BYTES: u64 = 1 << 40;

impl World {
    /// Gives a process that starts its capacity. It has heard no other node yet.
    pub(super) fn start_capacities(&mut self, node: NodeId) {
        let Some(storage) = self.plan.storage else { return };
        let epoch = self.machine(node).epoch;
        let mut chance = Chance::stream(self.plan.seed, "capacity", node.0, epoch);
        let mut draw = |least: u64| least * chance.between(2, 6) / 2;
        let own = Capacity {
            history_memory_bytes: draw(storage.history_memory_bytes),
            history_disk_bytes: draw(storage.history_disk_bytes),
            quota_bytes: if self.calm { RAISED_BYTES } else { draw(storage.quota_bytes) },
        };
        let policy = Policy {
            has_own_quota: storage.has_own_quota || self.calm,
            has_own_history: storage.has_own_history,
            recent_ms: storage.recent_ms,
        };
        let is_able = self.level(node) >= V0_4;
        let Some(process) = &mut self.machine_mut(node).process else { return };
        process.capacities = is_able.then(|| Capacities::new(node, own, policy));
        let quota_bytes = own.quota_bytes;
        let is_chosen = policy.has_own_quota;
        self.observer.tell(self.now, &Fact::QuotaSet { node, quota_bytes, is_chosen });
    }

    /// An operator raises the quota of every node, so that the final writes have room.
    pub(super) fn raise_quotas(&mut self) {
        self.ids().into_iter().for_each(|node| self.start_capacities(node));
    }

    /// Repeats a node's report to all that it can reach. Call this at each tick.
    pub(super) fn repeat_capacity(&mut self, from: NodeId) {
        if self.plan.storage.is_none() || self.now % REPORT_US >= self.plan.knobs.tick_ms * 1_000 {
            return;
        }
        for to in self.ids() {
            if to != from && !self.network.is_cut(from, to) {
                self.report_capacity(from, to);
            }
        }
    }

    pub(super) fn report_capacity(&mut self, from: NodeId, to: NodeId) {
        let sender = self.machine(from).process.as_ref().and_then(|it| it.capacities.as_ref());
        let Some(bytes) = sender.map(|capacities| capacities.own().encode()) else { return };
        let receiver = self.machine_mut(to).process.as_mut();
        let Some(capacities) = receiver.and_then(|it| it.capacities.as_mut()) else { return };
        let capacity = Capacity::decode(&bytes).expect("a report arrives as it was sent");
        capacities.learn(from, capacity);
        let quota_bytes = capacity.quota_bytes;
        self.observer.tell(self.now, &Fact::QuotaHeard { node: to, from, quota_bytes });
    }

    /// The limits that a leader wants, and the size of its state.
    fn wanted(&self, node: NodeId) -> Option<(Retention, u64)> {
        let machine = self.machine(node);
        let process = machine.process.as_ref().filter(|_| machine.leads())?;
        let capacities = process.capacities.as_ref()?;
        let reach = process.state.history().reach();
        let wanted = capacities.wanted(&process.status.membership, &reach);
        Some((wanted, process.state.summary().size_bytes))
    }

    /// The retention that a leader should propose. It must have applied the earlier terms, or it
    /// could raise a quota that it does not know yet.
    pub(super) fn due_retention(&self, node: NodeId) -> Option<Command> {
        let (wanted, size) = self.wanted(node)?;
        let process = self.machine(node).process.as_ref()?;
        let is_current = process.node.has_applied_earlier_terms();
        let reach = process.state.history().reach();
        (is_current && is_due(&wanted, size, &reach)).then_some(Command::Retain(wanted))
    }

    /// Why a leader has no room for more data.
    pub(super) fn shortage(&self, node: NodeId) -> Option<String> {
        self.wanted(node).and_then(|(wanted, size)| quota_shortage(size, wanted.quota_bytes))
    }

    /// Whether a leader refuses a command because of the quota. See [`Fact::Weighed`] for `reached`.
    pub(super) fn exceeds_quota(&mut self, node: NodeId, command: &Bytes, reached: Index) -> bool {
        let Some((wanted, size)) = self.wanted(node) else { return false };
        let shortage = quota_shortage(size, wanted.quota_bytes);
        let is_refused = check_proposal(command, shortage.as_deref(), None).is_err();
        self.tell_weighed(node, command, is_refused.then_some(reached));
        if is_refused {
            self.observer.sometimes(Sometimes::QuotaRefused);
            self.is_full = true;
        } else if shortage.is_none() && std::mem::take(&mut self.is_full) && !self.calm {
            self.observer.sometimes(Sometimes::QuotaHadRoomAgain);
        }
        is_refused
    }

    pub(super) fn tell_weighed(&mut self, node: NodeId, command: &Bytes, refused: Option<Index>) {
        let Some(process) = self.machines.get(&node).and_then(|it| it.process.as_ref()) else {
            return;
        };
        let status = &process.status;
        let size = process.state.summary().size_bytes;
        let is_refused = refused.is_some();
        let reached = refused.unwrap_or_default();
        self.observer.tell(self.now, &Fact::Weighed { status, command, size, is_refused, reached });
    }

    /// Reports the history of the first node that has applied an entry.
    pub(super) fn tell_history(&mut self, node: NodeId) {
        let process = self.machines.get(&node).and_then(|it| it.process.as_ref());
        let Some(process) = process.filter(|_| self.plan.storage.is_some()) else { return };
        let history = process.state.history();
        if history.shared_bound().is_none() {
            return;
        }
        if history.retention().is_some() && Some(history.bytes()) > history.shared_bound() {
            self.observer.sometimes(Sometimes::HistoryGrewBeyondItsSize);
        }
        let size = process.state.summary().size_bytes;
        self.observer.tell(self.now, &Fact::Kept { oldest: history.oldest(), size });
    }
}
