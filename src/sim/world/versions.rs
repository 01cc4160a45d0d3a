//! Clusters of mixed versions. A new node asks the product's [`Levels`] what it may propose. An old
//! node runs the same core but accepts only commands that [`crate::old_reader`] can decode.

use std::collections::BTreeSet;

use quorate_core::kv::{Command, WriteOp};
use quorate_core::levels::{LEVEL, Levels, V0_1, V0_3, V0_4};
use quorate_core::types::{Index, Membership, NodeId};
use quorate_core::wire::client::{ErrorCode, Failure, LeaseOp, Op};

use super::World;
use super::queue::Event;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::old_reader;
use crate::plan::Power;

/// How long a node is down for its upgrade.
const RESTART_US: u64 = 50_000;

/// The versions of the nodes. Empty in runs without an upgrade.
#[derive(Default)]
pub(super) struct Versions {
    /// The nodes that are not upgraded yet.
    old: BTreeSet<NodeId>,
    /// The writes of etcd's API that have passed the check of levels, by session and id.
    admitted: BTreeSet<(u64, u64)>,
}

impl Versions {
    pub(super) fn was_admitted(&self, request: (u64, u64)) -> bool {
        self.admitted.contains(&request)
    }
}

impl World {
    /// Marks the initial members as old and schedules their upgrades. Called before the first
    /// start.
    pub(super) fn plan_upgrades(&mut self) {
        for (node, at_ms) in (1..=self.plan.nodes).map(NodeId).zip(&self.plan.upgrade_ms) {
            self.versions.old.insert(node);
            self.observer.tell(self.now, &Fact::Version { node, level: self.plan.old_level });
            self.queue.push(at_ms * 1_000, Event::Upgrade { node });
        }
    }

    /// Whether a node runs version 0.1.0.
    pub(super) fn is_old(&self, node: NodeId) -> bool {
        self.level(node) == V0_1
    }

    pub(super) fn level(&self, node: NodeId) -> u64 {
        if self.versions.old.contains(&node) { self.plan.old_level } else { LEVEL }
    }

    /// Restarts a node with the new version. Nodes that are still old when the faults end stay old.
    pub(super) fn upgrade(&mut self, node: NodeId) {
        if !self.calm && self.level(node) < LEVEL {
            self.crash(node, Power::Process, RESTART_US);
            self.install_new_version(node);
        }
    }

    /// Operators add only nodes of the new version, so one that is removed comes back upgraded.
    pub(super) fn upgrade_removed(&mut self, members: &Membership) {
        members.removed.iter().for_each(|node| self.install_new_version(*node));
    }

    fn install_new_version(&mut self, node: NodeId) {
        if self.versions.old.remove(&node) {
            self.observer.tell(self.now, &Fact::Version { node, level: LEVEL });
            self.exchange_levels(node, node);
            self.set_mark(node);
        }
    }

    /// A process that starts knows only what its disk remembers. In a run without an upgrade, that
    /// is the newest level.
    pub(super) fn start_levels(&mut self, node: NodeId) {
        let machine = self.machine(node);
        let Some(process) = &machine.process else { return };
        let has_met = |other| machine.met.contains_key(&(other, Index(0)));
        let mut levels = Levels::at_start(node, &process.status.membership, has_met);
        let is_upgraded = self.plan.upgrade_ms.is_empty();
        levels.restore_common(if is_upgraded { LEVEL } else { machine.common_level });
        levels.learn(node, self.level(node));
        process.shared.levels(|known| *known = levels);
    }

    /// Both ends of a new connection report their level.
    pub(super) fn exchange_levels(&self, one: NodeId, other: NodeId) {
        for (from, to) in [(one, other), (other, one)] {
            if let Some(shared) = self.shared(to) {
                shared.levels(|levels| levels.learn(from, self.level(from)));
            }
        }
    }

    pub(super) fn save_common_level(&mut self, node: NodeId) {
        let machine = self.machine_mut(node);
        let Some(process) = &machine.process else { return };
        machine.common_level = process.shared.levels(|levels| levels.common());
    }

    /// Why a node refuses a request because of its own version.
    pub(super) fn lacks_feature(&self, node: NodeId, op: &Op, is_etcd: bool) -> Option<Failure> {
        let is_lacking = if is_etcd {
            self.level(node) < V0_3
        } else if matches!(op, Op::Lease(LeaseOp::EndWhenEmpty(_))) {
            self.level(node) < V0_4
        } else {
            self.is_old(node) && !is_in_old_version(op)
        };
        is_lacking.then(|| Failure::new(ErrorCode::Unsupported, "not in this version"))
    }

    /// Checks and counts what the gateway has decided during an upgrade.
    pub(super) fn note_admission(
        &mut self,
        request: (u64, u64),
        op: &Op,
        is_etcd: bool,
        checked: &Result<(), Failure>,
    ) {
        match checked.as_ref().map_err(|failure| failure.code) {
            Err(ErrorCode::Unsupported) if is_etcd => {
                self.observer.sometimes(Sometimes::EtcdWriteHeldBack);
            }
            Err(ErrorCode::Unsupported) => {
                assert!(
                    !is_in_old_version(op),
                    "an upgrade holds up what both versions can do: {op:?}"
                );
                self.observer.sometimes(Sometimes::RefusedDuringUpgrade);
            }
            Ok(()) if is_etcd && !self.plan.upgrade_ms.is_empty() => {
                self.observer.sometimes(Sometimes::EtcdWriteAfterUpgrade);
                self.versions.admitted.insert(request);
            }
            Ok(()) | Err(_) => {}
        }
    }
}

fn is_in_old_version(op: &Op) -> bool {
    match WriteOp::from_op(op) {
        Some(op) => {
            let command = Command::Write { session: 1, id: 1, acked: 0, value_bytes: 1, op };
            old_reader::read(V0_1, &command.encode()).is_ok()
        }
        None => !matches!(op, Op::Lease(_) | Op::Resolve { .. }),
    }
}
