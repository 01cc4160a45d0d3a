//! What nodes learn when they connect: each other's disk and version.
//!
//! The real handshake identifies a disk by a random number that the disk gets at the node's first
//! start. An old node runs the same core, but accepts only commands that [`crate::old_reader`] can
//! decode.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::feature_levels::Levels;
use quorate_core::handshake::{Disk, Own, StoreNumber};
use quorate_core::wire::peer::RefusedWhy;
use quorate_protocol::types::{Index, Membership, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Failure, LeaseOp, Op};
use quorate_state::feature_levels::{LEVEL, V0_1, V0_3, V0_4};
use quorate_state::kv::{Command, WriteOp};

use super::Cluster;
use super::machine::Machine;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::old_reader;
use crate::plan::Power;
use crate::world::queue::Event;

/// Why a node is turned away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TurnedAway {
    /// The node was removed.
    Removed,
    /// The node's disk differs from the one first seen with its id.
    OtherDisk,
    /// The node still has the disk from before it was removed and added again.
    FormerDisk,
}

/// The same timeouts as in `PeerActor`: how long a leader counts as alive after its last message,
/// and how soon a leader contacts a joining node.
const HEARD: Duration = Duration::from_secs(2);
const WELCOME: Duration = Duration::from_secs(10);

/// How long until an operator checks on a node that stopped because it is not a member.
const LOOKED_AFTER_US: u64 = 500_000;

impl Machine {
    /// The index of the entry that added this node; `None` if it knows no membership.
    pub(crate) fn added(&self) -> Option<Index> {
        self.status()?.added
    }

    /// Asks the core whether to accept a peer. All nodes of a run belong to one store.
    fn judge(
        &mut self,
        node: NodeId,
        incarnation: u64,
        added: Option<Index>,
    ) -> Result<(), TurnedAway> {
        let Some(status) = self.status() else { return Ok(()) };
        let own = Own { status, disks: &self.met, store: &StoreNumber::default() };
        let member = status.membership.member(node);
        let is_former = member.zip(added).is_some_and(|(member, added)| added < member.added);
        match own.judge_disk(Disk { node, incarnation, added }) {
            Ok(new) => {
                self.met.extend(new.map(|added| ((node, added), incarnation)));
                Ok(())
            }
            Err(refused) if refused.why == RefusedWhy::Removed => Err(TurnedAway::Removed),
            Err(_) if is_former => Err(TurnedAway::FormerDisk),
            Err(_) => Err(TurnedAway::OtherDisk),
        }
    }

    /// Whether no leader treats this node as a member. A node in contact with a leader is a member,
    /// even if a removed, out-of-date peer refuses it.
    fn stands_alone(&self, now: u64) -> bool {
        let Some(process) = &self.process else { return false };
        let local = self.clock.at(now);
        let hears = process.status.leader_contact.is_some_and(|at| local.since(at) < HEARD);
        let waits = self.joins && local.since(process.since) < WELCOME;
        !hears && !waits
    }
}

/// How long a node is down for its upgrade.
const RESTART_US: u64 = 50_000;

/// The versions of the nodes. Empty in runs without an upgrade.
#[derive(Default)]
pub(crate) struct Versions {
    /// The nodes that are not upgraded yet.
    old: BTreeSet<NodeId>,
    /// The writes of etcd's API that have passed the check of levels, by session and id.
    admitted: BTreeSet<(u64, u64)>,
}

impl Versions {
    pub(crate) fn was_admitted(&self, request: (u64, u64)) -> bool {
        self.admitted.contains(&request)
    }
}

impl Cluster {
    /// Whether two nodes accept a connection. If the dialling node is refused as removed, it stops,
    /// unless a leader still treats it as a member.
    pub(crate) fn shake_hands(&mut self, from: NodeId, to: NodeId) -> bool {
        self.old_disk_speaks(from, to);
        let (dials, accepts) = self.disks(from, to);
        let from_added = self.machine(from).added();
        let to_added = self.machine(to).added();
        let there = self.machine_mut(from).judge(to, accepts, to_added);
        let back = self.machine_mut(to).judge(from, dials, from_added);
        for verdict in [there, back] {
            match verdict {
                Ok(()) => {}
                Err(TurnedAway::Removed) => self.observer.sometimes(Sometimes::RemovedTurnedAway),
                Err(TurnedAway::OtherDisk) => {
                    self.observer.sometimes(Sometimes::OtherDiskTurnedAway);
                }
                Err(TurnedAway::FormerDisk) => {
                    self.observer.sometimes(Sometimes::FormerDiskTurnedAway);
                }
            }
        }
        let alone = self.machine(from).stands_alone(self.now);
        if there.is_ok() && back == Err(TurnedAway::Removed) && alone {
            self.machine_mut(from).retired = true;
            self.crash(from, Power::Process, LOOKED_AFTER_US);
        }
        there.is_ok() && back.is_ok()
    }

    /// Lets a node's old disk connect first, if it is still active. A peer that mistook it for the
    /// new disk would reject the new one permanently.
    fn old_disk_speaks(&mut self, from: NodeId, to: NodeId) {
        let Some((incarnation, added)) = self.machine(from).old_disk else { return };
        let judged = self.machine_mut(to).judge(from, incarnation, Some(added));
        if judged == Err(TurnedAway::FormerDisk) {
            self.observer.sometimes(Sometimes::FormerDiskTurnedAway);
        }
    }

    /// Whether the receiver closes the connection on which a message arrived, because it has since
    /// learned that the sender was removed or has an old disk.
    pub(crate) fn is_cut_off(&mut self, from: NodeId, to: NodeId) -> bool {
        let incarnation = self.machine(from).incarnation;
        let added = self.machine(from).added();
        match self.machine_mut(to).judge(from, incarnation, added) {
            Err(TurnedAway::Removed) => {
                self.observer.sometimes(Sometimes::RemovedNodeSpoke);
                self.plan.members.cuts_off
            }
            Err(TurnedAway::FormerDisk) => true,
            Err(TurnedAway::OtherDisk) | Ok(()) => false,
        }
    }

    /// Whether a node that stopped after its removal stays down. It restarts once it is a member
    /// again.
    pub(crate) fn stays_retired(&mut self, id: NodeId) -> bool {
        let members = self.observer.known().committed.membership();
        let member = members.is_some_and(|members| members.member(id).is_some());
        let stays = self.machine(id).retired && !member;
        if stays {
            self.queue.push(self.now + LOOKED_AFTER_US, Event::Start { node: id });
        }
        self.machine_mut(id).retired = stays;
        stays
    }

    /// Marks the initial members as old and schedules their upgrades. Called before the first
    /// start.
    pub(crate) fn plan_upgrades(&mut self) {
        for (node, at_ms) in (1..=self.plan.nodes).map(NodeId).zip(&self.plan.upgrade_ms) {
            self.versions.old.insert(node);
            self.observer.tell(self.now, &Fact::Version { node, level: self.plan.old_level });
            self.queue.push(at_ms * 1_000, Event::Upgrade { node });
        }
    }

    /// Whether a node runs version 0.1.0.
    pub(crate) fn is_old(&self, node: NodeId) -> bool {
        self.level(node) == V0_1
    }

    pub(crate) fn level(&self, node: NodeId) -> u64 {
        if self.versions.old.contains(&node) { self.plan.old_level } else { LEVEL }
    }

    /// Restarts a node with the new version. Nodes that are still old when the faults end stay old.
    pub(crate) fn upgrade(&mut self, node: NodeId) {
        if !self.calm && self.level(node) < LEVEL {
            self.crash(node, Power::Process, RESTART_US);
            self.install_new_version(node);
        }
    }

    /// Marks removed nodes as upgraded, because operators add only nodes of the new version.
    pub(crate) fn upgrade_removed(&mut self, members: &Membership) {
        members.removed.iter().for_each(|node| self.install_new_version(*node));
    }

    fn install_new_version(&mut self, node: NodeId) {
        if self.versions.old.remove(&node) {
            self.observer.tell(self.now, &Fact::Version { node, level: LEVEL });
            self.exchange_levels(node, node);
            self.set_applied_summary(node);
        }
    }

    /// Gives a starting process the levels that its disk has stored. In a run without an upgrade,
    /// the stored level is always the newest.
    pub(crate) fn start_levels(&mut self, node: NodeId) {
        let machine = self.machine(node);
        let Some(process) = &machine.process else { return };
        let has_met = |other| machine.met.contains_key(&(other, Index(0)));
        let mut levels = Levels::at_start(node, &process.status.membership, has_met);
        let is_upgraded = self.plan.upgrade_ms.is_empty();
        levels.restore_common(if is_upgraded { LEVEL } else { machine.common_level });
        levels.learn(node, self.level(node));
        process.shared.change_levels(|known| known.clone_from(&levels));
    }

    /// Both ends of a new connection report their level.
    pub(crate) fn exchange_levels(&self, one: NodeId, other: NodeId) {
        for (from, to) in [(one, other), (other, one)] {
            if let Some(shared) = self.shared(to) {
                shared.change_levels(|levels| levels.learn(from, self.level(from)));
            }
        }
    }

    pub(crate) fn save_common_level(&mut self, node: NodeId) {
        let machine = self.machine_mut(node);
        let Some(process) = &machine.process else { return };
        machine.common_level = process.shared.levels().common();
    }

    /// The failure for a request that this node's own version does not support, if any.
    pub(crate) fn lacks_feature(&self, node: NodeId, op: &Op, is_etcd: bool) -> Option<Failure> {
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
    pub(crate) fn note_admission(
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
