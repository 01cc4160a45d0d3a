//! I16: a node uses the newest membership in its log, including the compacted part (dissertation
//! §4.1), and changes never overlap (§4.3, §4.4).
//!
//! * A leader appends a membership only after the previous one is committed.
//! * A leader begins a change only after committing an entry of its own term (Raft §6, with the
//!   correction of 2015).
//! * Voters change only through a joint membership, which includes the old voters.
//! * The membership after a joint one completes it, whichever leader appends it. By then every
//!   quorum contains a majority of the new voters.
//! * Changing an address changes nothing else. The simulated operator changes one address of one
//!   member at a time.
//! * A leader accepts an address that may be wrong only if it keeps a quorum without that link.
//! * A member never loses its name, or gets an earlier one back.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, Member, Membership, NodeId, Payload, Term};
use quorate_raft::{RoleKind, Status};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::{GlobalState, NodeImage};

/// A membership that was appended.
#[derive(Debug)]
struct Appended {
    term: Term,
    /// The index of the previous membership.
    before: Index,
    /// Whether this membership completes the previous one instead of beginning a change.
    completes: bool,
}

/// The log determines the cluster's members.
#[derive(Debug, Default)]
pub(super) struct MembershipOfTheLog {
    /// The memberships that each node has appended in its current drain.
    appended: BTreeMap<NodeId, Vec<Appended>>,
}

fn voters(membership: &Membership) -> Vec<NodeId> {
    membership.voters().collect()
}

/// Whether a member's address changed. A re-added member counts as a different one.
fn has_moved(old: &Member, new: &Membership) -> bool {
    let new = new.member(old.id).filter(|new| new.added == old.added);
    new.is_some_and(|new| new.peer != old.peer || new.client != old.client)
}

/// The simulated operator gives names in ascending order.
fn has_lost_its_name(old: &Member, new: &Membership) -> bool {
    new.member(old.id).is_some_and(|new| new.added == old.added && new.name < old.name)
}

fn changes_only_the_peer_address(moved: &Member, old: &Membership, new: &Membership) -> bool {
    let mut expected = old.clone();
    for member in expected.members.iter_mut().filter(|member| member.id == moved.id) {
        member.peer = new.member(moved.id).map(|new| new.peer.clone()).unwrap_or_default();
    }
    expected == *new
}

/// Checks that a leader would keep its quorum if nothing reached `moved` any more.
fn keeps_quorum(leader: &Status, moved: NodeId) -> Result<(), String> {
    let own = leader.id;
    let is_connected = |id| leader.followers.iter().any(|it| it.id == id && it.connected);
    let answers = |id| id == own || moved != own && id != moved && is_connected(id);
    if leader.membership.votes(moved) && !leader.membership.reached(answers) {
        return Err(format!("node {own} changes the address of {moved}, which its quorum needs"));
    }
    Ok(())
}

impl MembershipOfTheLog {
    /// Checks that each membership that follows a joint one completes it.
    fn staged(&mut self, node: NodeId, image: &NodeImage, from: Index) -> Result<(), String> {
        let memberships = image.log.memberships();
        let behind = memberships.range(from..).map(|(at, membership)| (*at, membership));
        for (at, membership) in behind {
            let Some((before, old)) = memberships.range(..at).next_back() else { continue };
            if old.is_joint() && *membership != old.completed() {
                return Err(format!(
                    "node {node} has members at {at} that do not complete the change at {before}"
                ));
            }
            let before_it = voters(old);
            let after_it = voters(membership);
            let joins = membership.is_joint() && membership.outgoing == before_it;
            if !old.is_joint() && before_it != after_it && !joins {
                return Err(format!(
                    "node {node} changes the voters from {before} to {at} without a joint step"
                ));
            }
            if let Some(moved) = old.members.iter().find(|it| has_moved(it, membership))
                && !changes_only_the_peer_address(moved, old, membership)
            {
                let id = moved.id;
                return Err(format!("node {node} changes more than an address of {id} at {at}"));
            }
            if let Some(member) = old.members.iter().find(|it| has_lost_its_name(it, membership)) {
                return Err(format!("node {node} loses the name of {} at {at}", member.id));
            }
            let term = image.log.get(at).map(|entry| entry.term).unwrap_or_default();
            let completes = old.is_joint();
            let appended = Appended { term, before: *before, completes };
            self.appended.entry(node).or_default().push(appended);
        }
        Ok(())
    }

    /// Checks that a leader appended a membership only after the previous one was committed, and
    /// began a change only after a commit in its term.
    fn appended(&mut self, image: &NodeImage, status: &Status) -> Result<(), String> {
        let appended = self.appended.remove(&status.id).unwrap_or_default();
        let own = appended.into_iter().filter(|appended| appended.term == status.term);
        for Appended { term, before, completes } in own.filter(|_| status.role == RoleKind::Leader)
        {
            let node = status.id;
            let commit = status.commit;
            if before > commit {
                return Err(format!(
                    "node {node} changes the members while those at {before} are not committed"
                ));
            }
            if !completes && image.log.get(commit).map(|entry| entry.term) != Some(term) {
                return Err(format!(
                    "node {node} changes the members before its term {term} has committed anything"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for MembershipOfTheLog {
    fn id(&self) -> &'static str {
        "I16"
    }

    fn claim(&self) -> &'static str {
        "each node uses the newest membership in its log, and membership changes never overlap"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Started { node, .. } => drop(self.appended.remove(node)),
            Fact::MovedBlindly { node, leader } => return keeps_quorum(leader, *node),
            Fact::Staged { node, persist } => {
                let member = |payload: &Payload| matches!(payload, Payload::Membership(_));
                let first = persist.entries.iter().find(|entry| member(&entry.payload));
                if let (Some(first), Some(image)) = (first, known.nodes.get(node)) {
                    return self.staged(*node, image, first.index);
                }
            }
            Fact::Drained { node, status, .. } => {
                let Some(image) = known.nodes.get(node) else { return Ok(()) };
                self.appended(image, status)?;
                // A node that lost its checkpoint cannot know memberships from before its log
                // begins.
                let at = image.log.membership_index();
                let hidden = status.lacks_state && at < status.first_index;
                let newest = image.log.membership();
                if newest.is_some_and(|newest| *newest != status.membership) && !hidden {
                    return Err(format!(
                        "node {node} uses a membership other than its log's newest"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
