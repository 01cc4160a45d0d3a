//! Checks that a peer is a member, and still has the disk that it had on first contact.

use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{Index, Membership, NodeId};
use quorate_raft::{RoleKind, Status};

use super::Own;
use crate::wire::peer::{PeerHello, Refused, RefusedWhy};

/// The identity of a peer's disk.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    /// The node.
    pub node: NodeId,
    /// The number that identifies the disk.
    pub incarnation: u64,
    /// The index of the entry that added the node, as the node itself reports it; see
    /// [`PeerHello::added`].
    pub added: Option<Index>,
}

impl Disk {
    /// The disk that a peer's hello describes.
    #[must_use]
    pub fn of(hello: &PeerHello) -> Self {
        Self { node: hello.from, incarnation: hello.incarnation, added: hello.added }
    }
}

impl Own<'_> {
    /// Decides whether an authenticated peer may take part with its id and disk. If the disk must be
    /// recorded first, returns the index of the entry that added the peer.
    ///
    /// A removed node is refused, but only by a node that is a member itself. An unknown node is
    /// accepted, because this node's membership may be out of date.
    /// A peer that was added again by an entry that this node lacks is accepted too. Such
    /// a peer knows the entry from its own log, which a wiped disk would not have. It may also be the
    /// leader, and so the only source of the entry.
    ///
    /// A member that is added again starts with an empty disk, and the first state it receives includes
    /// the entry that added it. So a disk that has a membership but not that entry is the member's old
    /// disk. Accepting it would let two disks vote under one id (Ongaro 2014, §4.1 avoids this by never
    /// reusing ids).
    ///
    /// If that entry is uncommitted, it may still be overwritten. A follower that relied on it would
    /// forever refuse the leader that must overwrite it. So the follower accepts such a disk without
    /// recording it, and checks again when the membership changes.
    ///
    /// # Errors
    /// The reason for refusing the peer.
    pub fn judge_disk(&self, disk: Disk) -> Result<Option<Index>, Refused> {
        let Disk { node, incarnation, added } = disk;
        let Status { id, role, commit, membership, membership_committed, .. } = self.status;
        if let Some(member) = membership.member(node) {
            if added.is_some_and(|added| added < member.added) {
                let is_certain = *membership_committed || *role == RoleKind::Leader;
                return if is_certain { Err(former_disk(node)) } else { Ok(None) };
            }
            let added = member.added.max(added.unwrap_or_default());
            return judge_incarnation(self.disks, node, added, incarnation);
        }
        let is_removed = *membership_committed && membership.removed.contains(&node);
        // With a new disk or a later entry, it may have been added again without this node knowing.
        let is_as_before = self.has_met(disk) && added.unwrap_or_default() <= *commit;
        if is_removed && is_as_before && membership.member(*id).is_some() {
            let text = format!(
                "node {node} was removed from this cluster. To bring it back: quorate member add {node} --peer ... --client ..., \
             and start it with an empty data directory and cluster.join"
            );
            return Err(refused(RefusedWhy::Removed, text));
        }
        Ok(None)
    }
}

/// Checks an empty node that starts from the cluster's original member list. Removed nodes of that
/// list could otherwise bootstrap the cluster a second time.
///
/// # Errors
/// If the node is not a member.
pub fn judge_bootstrap_member(membership: &Membership, node: NodeId) -> Result<(), Refused> {
    if membership.members.is_empty() || membership.member(node).is_some() {
        return Ok(());
    }
    Err(refused(RefusedWhy::Cluster, format!("node {node} is no longer a member of this cluster")))
}

fn former_disk(node: NodeId) -> Refused {
    let text = format!(
        "node {node} was removed and added again, but still has its old data directory. Move the \
         old directory away, then start the node with an empty data directory and cluster.join"
    );
    refused(RefusedWhy::Incarnation, text)
}

/// Checks that an authenticated node still has the disk that it had on first contact.
///
/// # Errors
/// A refusal that explains to the operator what to do.
fn judge_incarnation(
    known: &KnownDisks,
    node: NodeId,
    added: Index,
    incarnation: u64,
) -> Result<Option<Index>, Refused> {
    match known.get(&(node, added)) {
        Some(first) if *first == incarnation => Ok(None),
        Some(_) => Err(refused(
            RefusedWhy::Incarnation,
            format!(
                "node {node} has a different disk from the one this cluster knows: its log and \
                 votes are lost, so it must not return under its old id. Replace it: quorate \
                 member replace {node}, then start it with an empty data directory and cluster.join"
            ),
        )),
        None => Ok(Some(added)),
    }
}

fn refused(why: RefusedWhy, reason: String) -> Refused {
    Refused { why, reason }
}
