//! Checks that a member still has the disk that it had on first contact.

use std::time::Duration;

use quorate_core::wire::peer::{PeerHello, Refused, RefusedWhy};
use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{Index, Member, Membership, NodeId};

use super::refused;
use crate::board::directory::Write;
use crate::board::{Board, Standing};
use crate::settings::Settings;

/// A restore or a takeover gives a cluster a new id, so the id does not show whether a peer is a
/// fellow member. An older node is not stopped for what may be a mistyped address.
const YOUNG: Duration = Duration::from_secs(3_600);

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

impl Board {
    /// Whether this node has recorded a disk of that member.
    pub fn has_met(&self, member: &Member) -> bool {
        self.directory.disks.get().contains_key(&(member.id, member.added))
    }
}

/// Checks an authenticated peer's disk. On first contact, it waits until the disk is durably recorded.
///
/// # Errors
/// The reason for refusing the peer.
pub async fn judge_disk(board: &Board, disk: Disk) -> Result<(), Refused> {
    // Judge again after the write: another disk may have been first, or the members have changed.
    loop {
        let (standing, membership) = board.membership();
        let new = judge_member(&board.directory.disks.get(), standing, &membership, disk)?;
        // A node that waits for its first start relies on no peer's disk yet, and must not refuse
        // the real disk later. A node that has lost its directory records nothing either, because
        // the failed write would halt it.
        let records = !board.first_start.is_closed() && !board.shared.is_directory_lost();
        let Some(added) = new.filter(|_| records) else { return Ok(()) };
        let written = board.directory.remember((disk.node, added), disk.incarnation).await;
        written.ok_or_else(|| refused(RefusedWhy::Malformed, "the node is stopping".into()))?;
    }
}

/// Decides whether an authenticated peer may take part with its id and disk. If the disk must be
/// recorded first, returns the index of the entry that added the peer.
///
/// A removed node is refused. An unknown node is accepted, because this node's membership may be
/// out of date. A peer that was added again by an entry that this node lacks is accepted too. Such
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
pub(super) fn judge_member(
    known: &KnownDisks,
    Standing { committed, leads }: Standing,
    membership: &Membership,
    Disk { node, incarnation, added }: Disk,
) -> Result<Option<Index>, Refused> {
    if let Some(member) = membership.member(node) {
        if added.is_some_and(|added| added < member.added) {
            return if committed || leads { Err(former_disk(node)) } else { Ok(None) };
        }
        let added = member.added.max(added.unwrap_or_default());
        return judge_incarnation(known, node, added, incarnation);
    }
    // A removed node with a new disk may have been added again without this node knowing.
    let was_met = known.iter().any(|((id, _), met)| *id == node && *met == incarnation);
    if committed && membership.removed.contains(&node) && was_met {
        let text = format!(
            "node {node} was removed from this cluster. To bring it back: quorate member add {node} --peer ... --client ..., \
             and start it with an empty data directory and cluster.join"
        );
        return Err(refused(RefusedWhy::Removed, text));
    }
    Ok(None)
}

/// Checks an empty node that starts from the cluster's original member list. Removed nodes of that
/// list could otherwise found the cluster a second time.
///
/// # Errors
/// If the node is not a member.
pub fn judge_founder(membership: &Membership, node: NodeId) -> Result<(), Refused> {
    if membership.members.is_empty() || membership.member(node).is_some() {
        return Ok(());
    }
    Err(refused(RefusedWhy::Cluster, format!("node {node} is no longer a member of this cluster")))
}

/// Stops this node if it believes that it has always been its cluster's only member, but a peer with
/// data takes it for a fellow member. This node has then lost its disk, and would serve an empty
/// store next to the real one. A peer that still has etcd's files sends no hello.
pub async fn stop_if_outlived(settings: &Settings, board: &Board, hello: Option<&PeerHello>) {
    if settings.outlived_file.is_none() {
        return;
    }
    let (_, membership) = board.membership();
    let was_always_alone = membership.removed.is_empty()
        && matches!(&membership.members[..], [only] if only.id == settings.id && only.added == Index(0));
    let is_fellow = if let Some(peer) = hello.filter(|it| it.cluster_id == settings.cluster_id) {
        peer.added > Some(Index(0))
    } else {
        settings.founded.is_some_and(|at| at.elapsed().is_ok_and(|age| age < YOUNG))
    };
    if was_always_alone && is_fellow {
        let why = quorate_core::start::founded_again(
            &hello.map_or("a member of etcd".to_owned(), |it| format!("node {}", it.from)),
        );
        board.directory.write(Write::Outlived(why));
        std::future::pending::<()>().await;
    }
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
