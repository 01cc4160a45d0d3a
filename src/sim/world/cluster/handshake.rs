//! What nodes learn when they connect: each other's disk and version.
//!
//! The real handshake identifies a disk by a random number that the disk gets at the node's first
//! start. An old node runs the same core, but reports the level of the last release.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::feature_levels::Levels;
use quorate_core::handshake::{Disk, Own, StoreNumber};
use quorate_core::wire::peer::RefusedWhy;
use quorate_protocol::types::{Index, Membership, NodeId};
use quorate_state::feature_levels::{FLOOR, LEVEL};

use super::Cluster;
use super::machine::Machine;
use crate::coverage::Sometimes;
use crate::facts::Fact;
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
    /// Whether an upgraded node has started before it met an old one. It then takes that member for
    /// one of a new cluster, which has one version.
    has_strangers: bool,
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
            self.observer.tell(self.now, &Fact::Version { node, level: FLOOR });
            self.queue.push(at_ms * 1_000, Event::Upgrade { node });
        }
    }

    fn level(&self, node: NodeId) -> u64 {
        if self.versions.old.contains(&node) { FLOOR } else { LEVEL }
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
        let has_strangers = !self.versions.old.iter().copied().all(has_met);
        self.versions.has_strangers |= self.level(node) == LEVEL && has_strangers;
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

    /// Checks that a leader would propose no entry of the newest level while a member is old.
    pub(crate) fn check_levels(&mut self, leader: NodeId) {
        let Some(shared) = self.shared(leader) else { return };
        let old = shared.status().membership.ids().find(|id| self.level(*id) < LEVEL);
        if let Some(old) = old
            && !self.versions.has_strangers
            && shared.members_reach(LEVEL)
        {
            self.observer
                .violated("ASSERT", format!("node {leader} takes node {old} for upgraded"));
        }
    }
}
