//! The quota and the history's retention: members report their capacity, and the checkers see what
//! a leader records and refuses.

use bytes::Bytes;
use quorate_core::capacity::{Capacities, Capacity, Policy};
use quorate_core::kv::Command;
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
            lacks_memory: false,
        };
        let policy = Policy {
            has_own_quota: storage.has_own_quota || self.calm,
            has_own_history: storage.has_own_history,
            recent_ms: storage.recent_ms,
            least_reply_bytes: match storage.reply_bytes {
                0 => Policy::LEAST_REPLY_BYTES,
                bytes => bytes,
            },
        };
        let is_able = self.level(node) >= V0_4;
        let Some(process) = &mut self.machine_mut(node).process else { return };
        process.has_quota = is_able;
        if is_able {
            *process.shared.capacities() = Capacities::new(node, own, policy);
        }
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
        let able = |id| self.machine(id).process.as_ref().filter(|process| process.has_quota);
        let Some((sender, receiver)) = able(from).zip(able(to)) else { return };
        let bytes = sender.shared.capacities().own().encode();
        let capacity = Capacity::decode(&bytes).expect("a report arrives as it was sent");
        receiver.shared.capacities().learn(from, capacity);
        let quota_bytes = capacity.quota_bytes;
        self.observer.tell(self.now, &Fact::QuotaHeard { node: to, from, quota_bytes });
    }

    /// Reports a leader's proposal, if the quota concerns it.
    pub(super) fn weigh_proposed(&mut self, node: NodeId, command: &Bytes, is_admitted: bool) {
        let Some(process) = self.machine(node).process.as_ref().filter(|it| it.has_quota) else {
            return;
        };
        if is_admitted {
            let has_room = process.state.summary().size_bytes < process.shared.quota_bytes();
            if has_room && std::mem::take(&mut self.is_full) && !self.calm {
                self.observer.sometimes(Sometimes::QuotaHadRoomAgain);
            }
        } else if !matches!(Command::decode(command), Ok(Command::Retain(_))) {
            return match Command::decode(command) {
                Ok(Command::LimitReplies { .. }) => {
                    self.observer.sometimes(Sometimes::RepliesLimited);
                }
                Ok(Command::Resolve { .. }) => {
                    self.observer.sometimes(Sometimes::DeniedWriteBarred);
                }
                _ => {}
            };
        } else if !self.plan.upgrade_ms.is_empty() {
            self.observer.sometimes(Sometimes::RetainedAfterUpgrade);
        }
        self.tell_weighed(node, command, None);
    }

    /// Reports a refusal for lack of space. See [`Fact::Weighed`] for `reached`.
    pub(super) fn weigh_refused(&mut self, node: NodeId, command: &Bytes, reached: Index) {
        self.tell_weighed(node, command, Some(reached));
        self.observer.sometimes(Sometimes::QuotaRefused);
        self.is_full = true;
    }

    fn tell_weighed(&mut self, node: NodeId, command: &Bytes, refused: Option<Index>) {
        let Some(process) = self.machines.get(&node).and_then(|it| it.process.as_ref()) else {
            return;
        };
        let status = &*process.shared.status();
        let size = process.state.summary().size_bytes;
        let is_refused = refused.is_some();
        let reached = refused.unwrap_or_default();
        let stored = written_key(command).and_then(|key| process.state.value_length(&key));
        let fact = Fact::Weighed { status, command, size, stored, is_refused, reached };
        self.observer.tell(self.now, &fact);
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
        let account = process.state.summary().account;
        let size = account.total() - account.access;
        self.observer.tell(self.now, &Fact::Kept { oldest: history.oldest(), size });
    }
}

/// The key of a write of one key.
fn written_key(command: &Bytes) -> Option<Bytes> {
    let command = Command::decode(command).ok()?;
    let command = if let Command::By { command, .. } = command { *command } else { command };
    let Command::Write { op, .. } = command else { return None };
    op.key().cloned()
}
