//! Simulates the peer handshake, in which both ends decide whether to accept a connection. The real
//! handshake identifies a disk by a random number that it gets at its first start.

use std::time::Duration;

use quorate_core::raft::RoleKind;
use quorate_core::types::{Index, NodeId};

use super::World;
use super::machine::Machine;
use super::queue::Event;
use crate::coverage::Sometimes;
use crate::plan::Power;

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
    /// Whether this node has ever seen `node` with that disk, in any membership.
    fn has_met(&self, node: NodeId, incarnation: u64) -> bool {
        let of_node = (node, Index(0))..=(node, Index(u64::MAX));
        self.met.range(of_node).any(|(_, known)| *known == incarnation)
    }

    /// The index of the entry that added this node; `None` if it knows no membership.
    pub(super) fn added(&self) -> Option<Index> {
        self.status()?.added
    }

    /// Decides whether to accept a peer that claims to have been added at some index. Unknown nodes
    /// and nodes added later are accepted, because this node's membership may be outdated. A node
    /// that was removed itself does not reject others as removed.
    fn judge(
        &mut self,
        node: NodeId,
        incarnation: u64,
        added: Option<Index>,
    ) -> Result<(), TurnedAway> {
        let Some(status) = self.status() else { return Ok(()) };
        let members = &status.membership;
        if let Some(member) = members.member(node) {
            if added.is_some_and(|added| added < member.added) {
                // An uncommitted membership may be overwritten, so only the leader relies on it.
                let counts = status.membership_committed || status.role == RoleKind::Leader;
                return if counts { Err(TurnedAway::FormerDisk) } else { Ok(()) };
            }
            let added = member.added.max(added.unwrap_or_default());
            let first = *self.met.entry((node, added)).or_insert(incarnation);
            return if first == incarnation { Ok(()) } else { Err(TurnedAway::OtherDisk) };
        }
        let removed = status.membership_committed && members.removed.contains(&node);
        let removed = removed && members.member(self.id).is_some();
        if removed
            && self.has_met(node, incarnation)
            && added.unwrap_or_default() <= self.knows_up_to()
        {
            return Err(TurnedAway::Removed);
        }
        Ok(())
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

    /// The index up to which this node knows of added members.
    fn knows_up_to(&self) -> Index {
        self.status().map_or(Index(0), |status| status.commit)
    }
}

impl World {
    /// Whether two nodes accept a connection. If the dialling node is refused as removed, it stops,
    /// unless a leader still treats it as a member.
    pub(super) fn shake_hands(&mut self, from: NodeId, to: NodeId) -> bool {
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
    pub(super) fn is_cut_off(&mut self, from: NodeId, to: NodeId) -> bool {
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
    pub(super) fn stays_retired(&mut self, id: NodeId) -> bool {
        let members = self.observer.known().committed.membership();
        let member = members.is_some_and(|members| members.member(id).is_some());
        let stays = self.machine(id).retired && !member;
        if stays {
            self.queue.push(self.now + LOOKED_AFTER_US, Event::Start { node: id });
        }
        self.machine_mut(id).retired = stays;
        stays
    }
}
