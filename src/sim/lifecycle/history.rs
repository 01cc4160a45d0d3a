//! What has really happened, and the checks against it.
//!
//! Raft relies on each disk keeping its promises. No rule can detect an older copy, or a lost disk at
//! peers that have never met it. A group in which that has happened must still stay apart from other
//! stores, but may lose its own writes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::health::{assess, report};
use quorate_protocol::types::{Index, NodeId, StoreId};
use quorate_protocol::wire::client::{Conflict, OtherStore, Status};

use super::new_disks::NewDisks;
use super::node::{Ended, Node};
use super::{HOSTS, Site};
use crate::invariants::Violation;

#[derive(Default)]
pub(super) struct History {
    pub(super) violations: Vec<Violation>,
    /// The acknowledged writes, with their stores.
    pub(super) acknowledged: BTreeMap<Bytes, StoreId>,
    pub(super) new_disks: NewDisks,
    hashes: BTreeMap<(u64, Index), u64>,
    /// Every disk so far, by its incarnation.
    disks: BTreeMap<u64, DiskHistory>,
}

struct DiskHistory {
    node: NodeId,
    /// Disks that have exchanged messages have the same group.
    group: u64,
    /// Whether its member was removed and added again.
    is_replaced: bool,
    has_gone_back: bool,
}

impl History {
    pub(super) fn violated(&mut self, claim: &str, what: String) {
        if self.violations.iter().all(|known| known.invariant != claim) {
            self.violations.push(Violation { invariant: claim.to_owned(), what });
        }
    }

    pub(super) fn add_disk(&mut self, node: NodeId, incarnation: u64) {
        let new =
            DiskHistory { node, group: incarnation, is_replaced: false, has_gone_back: false };
        self.disks.entry(incarnation).or_insert(new);
    }

    pub(super) fn note_older_copy(&mut self, incarnation: u64) {
        self.disks.entry(incarnation).and_modify(|disk| disk.has_gone_back = true);
    }

    /// Notes that a leader with this disk has added a member, which needs a new disk.
    pub(super) fn note_added(&mut self, leader: u64, node: NodeId) {
        let group = self.disks[&leader].group;
        let former = self.disks.values_mut().filter(|it| it.group == group && it.node == node);
        former.for_each(|disk| disk.is_replaced = true);
    }

    fn merge(&mut self, one: u64, other: u64) {
        let (kept, merged) = (self.disks[&one].group, self.disks[&other].group);
        self.disks.values_mut().filter(|it| it.group == merged).for_each(|it| it.group = kept);
    }

    /// Whether every group [is sound](Self::is_sound).
    pub(super) fn are_all_sound(&self) -> bool {
        self.disks.keys().all(|incarnation| self.is_sound(*incarnation))
    }

    /// Whether no disk in this disk's group has broken its promises unnoticed.
    pub(super) fn is_sound(&self, incarnation: u64) -> bool {
        let group = self.disks[&incarnation].group;
        let mut nodes = BTreeSet::new();
        let mut disks = self.disks.values().filter(|it| it.group == group);
        disks.all(|it| !it.has_gone_back && (it.is_replaced || nodes.insert(it.node)))
    }
}

impl Site {
    /// Call it before a node gets a message or a snapshot.
    pub(super) fn check_contact(&mut self, from: NodeId, to: NodeId) {
        let (Some(sender), Some(receiver)) = (self.nodes.get(&from), self.nodes.get(&to)) else {
            return;
        };
        let (theirs, own) = (sender.state.store(), receiver.state.store());
        if receiver.is_waiting {
            return;
        }
        let numbers = [sender.store(), receiver.store()];
        if numbers[0] == numbers[1] || numbers.contains(&StoreId::UNKNOWN) {
            return self.history.merge(sender.incarnation(), receiver.incarnation());
        }
        // A message that has stalled on its way may be older than its sender's number.
        if self.links.apart.is_empty()
            && theirs.is_known()
            && own.is_known()
            && theirs != own
            && receiver.shared.status().leader == Some(from)
            && sender.shared.leads()
        {
            let what =
                format!("node {to} of store {own:x} follows node {from} of store {theirs:x}");
            self.history.violated("O1", what);
        }
    }

    /// Call it after a node has worked.
    pub(super) fn check_node(&mut self, id: NodeId, ended: Option<&Ended>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let (store, incarnation) = (node.state.store(), node.incarnation());
        let known = [store, node.directory.identity.map(|it| it.store).unwrap_or_default()];
        self.history.acknowledged.extend(node.acknowledged.drain(..).map(|write| (write, store)));
        let mut faults = Vec::new();
        for (store, index, hash) in node.hashes.drain(..).filter(|(store, ..)| store.is_known()) {
            if *self.history.hashes.entry((store.0, index)).or_insert(hash) != hash {
                faults.push(("O1", format!("node {id} differs from store {store:x} at {index}")));
            }
        }
        if let Some(Ended::Broke(why)) = ended {
            faults.push(("O1", format!("node {id} has ended: {why}")));
        }
        for write in std::mem::take(&mut node.directory.removed) {
            let Some(of) = self.history.acknowledged.get(&write) else { continue };
            let is_kept = || HOSTS.iter().any(|id| self.directory(*id).commands().contains(&write));
            if known.contains(of) && !is_kept() {
                faults.push(("O2", format!("node {id} has destroyed a write of store {of:x}")));
            }
        }
        if !faults.is_empty() && self.history.is_sound(incarnation) {
            faults.into_iter().for_each(|(claim, what)| self.history.violated(claim, what));
        }
    }

    /// Checks that each node reports the other stores at its members' addresses, by their numbers.
    pub(super) fn check_reports(&mut self) {
        for node in self.nodes.values().filter(|node| node.state.store().is_known()) {
            let own = node.state.store();
            let members = node.shared.status().membership.clone();
            let others =
                members.ids().filter_map(|id| self.nodes.get(&id)).map(|it| it.state.store());
            let split = assess(&[&self.status_of(node)]).split.unwrap_or_default();
            let is_named = |store: &StoreId| split.contains(&format!("store {store:x}"));
            let mut others = others.filter(|store| store.is_known() && *store != own);
            if let Some(other) = others.find(|other| !is_named(other) || !is_named(&own)) {
                let what = format!("node {} of store {own:x} does not report {other:x}", node.id);
                self.history.violated("O3", what);
            }
        }
    }

    pub(super) fn status_of(&self, node: &Node) -> Status {
        let of_clusters = node.conflicts.keys().map(|id| (id, &Conflict::OTHER_CLUSTER));
        let conflict =
            |(id, kind): (&NodeId, &&str)| Conflict { id: *id, kind: (*kind).to_owned() };
        let named = node.conflicts.iter().filter(|(_, store)| store.is_known());
        Status {
            store: node.state.store().0,
            conflicts: of_clusters.chain(&node.disk_conflicts).map(conflict).collect(),
            other_stores: named
                .map(|(id, it)| OtherStore { id: *id, peer: String::new(), store: it.0 })
                .collect(),
            ..report(&node.shared.status(), self.now())
        }
    }
}
