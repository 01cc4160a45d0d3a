//! The members of the cluster, and how they change: joint consensus (Raft §6).
//!
//! ```text
//!               changed(..)            committed             completed()          committed
//!   C_old ────────────────► C_old,new ───────────► (leader) ────────────► C_new ───────────► done
//!   one quorum              a quorum of each                              one quorum
//! ```
//!
//! A membership is a log entry. It takes effect when it is appended, not when it is committed.
//! While it is joint, every decision (commit, vote, read, check-quorum) needs a quorum of the old
//! voters *and* a quorum of the new ones. All these decisions use `Membership::reached`. A change
//! that does not affect the voters, such as adding a learner, needs no joint step.

use std::fmt;

use serde::ser::{SerializeMap, SerializeStruct};
use serde::{Deserialize, Serialize, Serializer};

use crate::types::{Index, NodeId};

/// The members of the cluster, in order of their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct Membership {
    /// Every member: voters, learners, and, while a change is under way, those that leave.
    pub members: Vec<Member>,
    /// The ids of the old voters during a change, ascending; otherwise empty.
    #[serde(default)]
    pub outgoing: Vec<NodeId>,
    /// The ids of former members, ascending. They are kept so that such nodes can be refused.
    #[serde(default)]
    pub removed: Vec<NodeId>,
}

/// A member's id, addresses, role and name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Hash)]
pub struct Member {
    /// The member's id.
    pub id: NodeId,
    /// The `host:port` at which the other nodes reach it.
    pub peer: String,
    /// The `host:port` at which clients reach it.
    pub client: String,
    /// The member's role.
    #[serde(default)]
    pub role: MemberRole,
    /// The index of the entry that added the member; 0 for a bootstrap member. A member that is
    /// removed and added again gets a new index, and may have a new disk.
    #[serde(default)]
    pub added: Index,
    /// The name in etcd's API; empty if it has none. One replica's stored membership may lack it, so
    /// it must stay out of the state hash, and no outcome of a command may depend on it.
    #[serde(default)]
    pub name: String,
}

/// A member with a name is encoded as a map, and one without as an array of five fields. The state
/// hash needs that array as it is, and stored data has both forms.
impl Serialize for Member {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Self { id, peer, client, role, added, name } = self;
        if name.is_empty() {
            let mut fields = out.serialize_struct("Member", 5)?;
            fields.serialize_field("id", id)?;
            fields.serialize_field("peer", peer)?;
            fields.serialize_field("client", client)?;
            fields.serialize_field("role", role)?;
            fields.serialize_field("added", added)?;
            return fields.end();
        }
        let mut map = out.serialize_map(Some(6))?;
        map.serialize_entry("id", id)?;
        map.serialize_entry("peer", peer)?;
        map.serialize_entry("client", client)?;
        map.serialize_entry("role", role)?;
        map.serialize_entry("added", added)?;
        map.serialize_entry("name", name)?;
        map.end()
    }
}

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum MemberRole {
    /// Counts in every quorum.
    #[default]
    #[serde(rename = "v")]
    Voter,
    /// Receives the log but does not vote. It is promoted once it has caught up.
    #[serde(rename = "l")]
    Learner,
    /// Like a learner, but promoted only by an operator.
    #[serde(rename = "s")]
    Standby,
    /// An old voter that the current change removes.
    #[serde(rename = "x")]
    Leaving,
}

impl MemberRole {
    /// The name shown by `members` and `status`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            MemberRole::Voter => "voter",
            MemberRole::Learner => "learner",
            MemberRole::Standby => "standby",
            MemberRole::Leaving => "leaving",
        }
    }
}

/// One step of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a member that does not vote yet: [`MemberRole::Learner`] or
    /// [`MemberRole::Standby`]; its `added` is set by the log.
    Add(Member),
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a standby.
    Demote(NodeId),
    /// Removes a member.
    Remove(NodeId),
    /// Sets a member's name.
    Name(NodeId, String),
    /// Changes a member's addresses.
    Move {
        /// The member.
        id: NodeId,
        /// The new address for other nodes; `None` keeps the current one.
        peer: Option<String>,
        /// The new address for clients; `None` keeps the current one.
        client: Option<String>,
    },
}

/// Why a change is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeRefusal {
    /// The leader has not committed an entry of its term yet, so an earlier change may still be in
    /// progress (see the 2015 erratum on Raft's membership changes).
    NotSettled,
    /// Another change is under way.
    UnderWay,
    /// The node is already a member.
    Exists(NodeId),
    /// No such member.
    Unknown(NodeId),
    /// The node to promote is already a voter, or the node to demote is not one.
    NothingToChange(NodeId),
    /// No voter would be left.
    NoVoterLeft,
    /// The node is too far behind to become a voter.
    NotCaughtUp(NodeId),
    /// Fewer than a quorum of the new voters are reachable.
    WouldLoseQuorum,
    /// The quorum needs this voter, which does not advertise its new peer address.
    WouldCutVoter(NodeId),
    /// This node leads, and does not advertise its new peer address.
    WouldCutLeader(NodeId),
    /// This member has an address that the change would give to another one.
    AddressTaken(NodeId),
    /// The id is not between 1 and 65,535.
    BadId,
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeRefusal::NotSettled => f.write_str(
                "the leader has not committed an entry of its term yet: retry in a moment",
            ),
            ChangeRefusal::UnderWay => {
                f.write_str("another change of the members is under way: retry when it is done")
            }
            ChangeRefusal::Exists(id) => write!(f, "node {id} is a member already"),
            ChangeRefusal::Unknown(id) => write!(f, "node {id} is not a member"),
            ChangeRefusal::NothingToChange(id) => {
                write!(f, "node {id} is already in the requested role")
            }
            ChangeRefusal::NoVoterLeft => f.write_str("no voter would be left"),
            ChangeRefusal::NotCaughtUp(id) => write!(
                f,
                "node {id} has not caught up with the log: as a voter it would hold up every write"
            ),
            ChangeRefusal::WouldLoseQuorum => f.write_str(
                "fewer than a quorum of the voters after the change are reachable now, so nothing \
                 could be written any more",
            ),
            ChangeRefusal::WouldCutVoter(id) => write!(
                f,
                "node {id} does not advertise that peer address, and no quorum is reachable \
                 without it. Check the id, and start the other voters first. --force skips this \
                 check"
            ),
            ChangeRefusal::WouldCutLeader(id) => write!(
                f,
                "node {id} leads and does not advertise that peer address, so it would lose its \
                 quorum. Check the id, and run `quorate leader transfer` first. --force skips this \
                 check"
            ),
            ChangeRefusal::AddressTaken(id) => write!(
                f,
                "node {id} has that address: each member needs its own. If node {id} is gone for \
                 good, remove it first"
            ),
            ChangeRefusal::BadId => f.write_str("a node's id is from 1 to 65535"),
        }
    }
}

/// Whether two members cannot both have these peer and client addresses. They may share the address
/// for clients, which can be a load balancer's.
#[must_use]
pub fn addresses_collide([peer, client]: [&str; 2], [other_peer, other_client]: [&str; 2]) -> bool {
    let pairs = [(peer, other_peer), (peer, other_client), (client, other_peer)];
    pairs.iter().any(|(one, other)| !one.is_empty() && one.eq_ignore_ascii_case(other))
}

impl Member {
    /// A bootstrap member, which is always a voter.
    #[must_use]
    pub fn voter(id: NodeId, peer: impl Into<String>, client: impl Into<String>) -> Self {
        let peer = peer.into();
        let client = client.into();
        Self { id, peer, client, role: MemberRole::Voter, added: Index(0), name: String::new() }
    }
}

impl Membership {
    /// The initial membership of a cluster.
    #[must_use]
    pub fn of(members: Vec<Member>) -> Self {
        Self { members, outgoing: vec![], removed: vec![] }
    }

    /// This membership as the state hash covers it.
    #[must_use]
    pub fn without_names(&self) -> Self {
        let mut plain = self.clone();
        plain.members.iter_mut().for_each(|member| member.name.clear());
        plain
    }

    /// The ids of the voters, ascending. During a change these are the new voters.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let voters = self.members.iter().filter(|member| member.role == MemberRole::Voter);
        voters.map(|member| member.id)
    }

    /// The ids of all members, ascending.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().map(|member| member.id)
    }

    /// The member with this id.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Whether a node is a voter. During a change this includes both old and new voters.
    #[must_use]
    pub fn votes(&self, id: NodeId) -> bool {
        self.outgoing.contains(&id) || self.voters().any(|voter| voter == id)
    }

    /// Whether a change is under way.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// The largest `value` that a quorum of the voters has reached. During a change it is the lower
    /// of the results for the old and the new voters. Every quorum decision uses this function.
    pub fn reached<T: Ord + Copy + Default>(&self, value: impl Fn(NodeId) -> T) -> T {
        let reached = crate::quorum::reached_by(self.voters().map(&value));
        if !self.is_joint() {
            return reached;
        }
        reached.min(crate::quorum::reached_by(self.outgoing.iter().copied().map(&value)))
    }

    /// The membership after `changes`, to be stored in the entry at `index`. It is joint if the
    /// voters change.
    ///
    /// # Errors
    /// If the changes are invalid. Reachability is not checked here; the leader does that.
    pub fn changed(&self, changes: &[Change], index: Index) -> Result<Self, ChangeRefusal> {
        if self.is_joint() {
            return Err(ChangeRefusal::UnderWay);
        }
        let before: Vec<NodeId> = self.voters().collect();
        let mut new = self.clone();
        for change in changes {
            // A removal must complete, so that the old disk is forgotten, before the id is reused.
            if let Change::Add(member) = change
                && self.member(member.id).is_some()
            {
                return Err(ChangeRefusal::Exists(member.id));
            }
            new.change(change, index)?;
        }
        let after: Vec<NodeId> = new.voters().collect();
        if after.is_empty() {
            return Err(ChangeRefusal::NoVoterLeft);
        }
        if after != before {
            for id in &before {
                if new.member(*id).is_none() {
                    let old = self.member(*id).ok_or(ChangeRefusal::Unknown(*id))?;
                    new.insert(Member { role: MemberRole::Leaving, ..old.clone() });
                    new.removed.retain(|removed| removed != id);
                }
            }
            new.outgoing = before;
        }
        Ok(new)
    }

    /// The final membership that follows this joint one.
    #[must_use]
    pub fn completed(&self) -> Self {
        let mut new = self.clone();
        new.outgoing.clear();
        let leaving = |member: &Member| member.role == MemberRole::Leaving;
        let gone: Vec<NodeId> = new.members.iter().filter(|m| leaving(m)).map(|m| m.id).collect();
        new.members.retain(|member| !leaving(member));
        gone.into_iter().for_each(|id| new.note_removed(id));
        new
    }

    fn change(&mut self, change: &Change, index: Index) -> Result<(), ChangeRefusal> {
        let found = |id: NodeId, this: &Self| this.member(id).map(|member| member.role);
        match change {
            Change::Add(member) => {
                if member.id == NodeId(0) || member.id.0 > u64::from(u16::MAX) {
                    return Err(ChangeRefusal::BadId);
                }
                if found(member.id, self).is_some() {
                    return Err(ChangeRefusal::Exists(member.id));
                }
                let role = match member.role {
                    MemberRole::Standby => MemberRole::Standby,
                    MemberRole::Voter | MemberRole::Learner | MemberRole::Leaving => {
                        MemberRole::Learner
                    }
                };
                self.removed.retain(|id| *id != member.id);
                self.insert(Member { role, added: index, ..member.clone() });
            }
            Change::Promote(id) => match found(*id, self) {
                None => return Err(ChangeRefusal::Unknown(*id)),
                Some(MemberRole::Voter) => return Err(ChangeRefusal::NothingToChange(*id)),
                Some(_) => self.update(*id, |member| member.role = MemberRole::Voter),
            },
            Change::Demote(id) => match found(*id, self) {
                None => return Err(ChangeRefusal::Unknown(*id)),
                Some(MemberRole::Voter) => {
                    self.update(*id, |member| member.role = MemberRole::Standby);
                }
                Some(_) => return Err(ChangeRefusal::NothingToChange(*id)),
            },
            Change::Remove(id) => {
                if found(*id, self).is_none() {
                    return Err(ChangeRefusal::Unknown(*id));
                }
                self.members.retain(|member| member.id != *id);
                self.note_removed(*id);
            }
            Change::Name(id, name) => {
                found(*id, self).ok_or(ChangeRefusal::Unknown(*id))?;
                self.update(*id, |member| member.name.clone_from(name));
            }
            Change::Move { id, peer, client } => {
                if found(*id, self).is_none() {
                    return Err(ChangeRefusal::Unknown(*id));
                }
                self.update(*id, |member| {
                    member.peer = peer.clone().unwrap_or_else(|| member.peer.clone());
                    member.client = client.clone().unwrap_or_else(|| member.client.clone());
                });
            }
        }
        Ok(())
    }

    fn update(&mut self, id: NodeId, act: impl Fn(&mut Member)) {
        self.members.iter_mut().filter(|member| member.id == id).for_each(act);
    }

    fn insert(&mut self, member: Member) {
        self.members.push(member);
        self.members.sort_by_key(|member| member.id);
    }

    fn note_removed(&mut self, id: NodeId) {
        self.removed.push(id);
        self.removed.sort_unstable();
        self.removed.dedup();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn member(id: u64) -> Member {
        Member::voter(NodeId(id), format!("p{id}"), format!("c{id}"))
    }

    fn voters(ids: &[u64]) -> Membership {
        Membership::of(ids.iter().map(|id| member(*id)).collect())
    }

    fn ids(of: impl Iterator<Item = NodeId>) -> Vec<u64> {
        of.map(|id| id.0).collect()
    }

    #[test]
    fn a_learner_comes_and_goes_without_a_joint_step() {
        let with = voters(&[1, 2, 3]).changed(&[Change::Add(member(4))], Index(9)).unwrap();
        assert!(!with.is_joint() && !with.votes(NodeId(4)));
        assert_eq!(with.member(NodeId(4)).unwrap().added, Index(9));
        let without = with.changed(&[Change::Remove(NodeId(4))], Index(10)).unwrap();
        assert!(!without.is_joint());
        assert_eq!(without.removed, [NodeId(4)]);
        let again = without.changed(&[Change::Add(member(4))], Index(11)).unwrap();
        assert!(again.removed.is_empty());
    }

    #[test]
    fn a_voter_is_replaced_in_one_joint_step_and_the_old_one_is_known_as_removed() {
        let with = voters(&[1, 2, 3]).changed(&[Change::Add(member(4))], Index(9)).unwrap();
        let swap = [Change::Promote(NodeId(4)), Change::Remove(NodeId(2))];
        let joint = with.changed(&swap, Index(10)).unwrap();
        assert_eq!(ids(joint.voters()), [1, 3, 4]);
        assert_eq!(ids(joint.outgoing.iter().copied()), [1, 2, 3]);
        assert_eq!(joint.member(NodeId(2)).unwrap().role, MemberRole::Leaving);
        assert!(joint.votes(NodeId(2)) && joint.removed.is_empty());
        assert_eq!(joint.changed(&swap, Index(11)), Err(ChangeRefusal::UnderWay));
        let done = joint.completed();
        assert_eq!((ids(done.ids()), done.removed.clone()), (vec![1, 3, 4], vec![NodeId(2)]));
        assert!(!done.is_joint());
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let three = voters(&[1, 2, 3]);
        let refused = |changes: &[Change]| three.changed(changes, Index(5)).unwrap_err();
        assert_eq!(refused(&[Change::Add(member(2))]), ChangeRefusal::Exists(NodeId(2)));
        assert_eq!(refused(&[Change::Add(member(0))]), ChangeRefusal::BadId);
        assert_eq!(refused(&[Change::Remove(NodeId(7))]), ChangeRefusal::Unknown(NodeId(7)));
        assert_eq!(
            refused(&[Change::Promote(NodeId(1))]),
            ChangeRefusal::NothingToChange(NodeId(1))
        );
        let all: Vec<Change> = (1..=3).map(|id| Change::Remove(NodeId(id))).collect();
        assert_eq!(refused(&all), ChangeRefusal::NoVoterLeft);
    }

    proptest! {
        /// Compares the joint quorum with its definition: a majority of each set of voters.
        #[test]
        fn a_joint_quorum_is_a_quorum_of_both(
            old in prop::collection::btree_set(1u64..9, 1..6),
            new in prop::collection::btree_set(1u64..9, 1..6),
            values in prop::collection::vec(0u64..6, 9),
        ) {
            let base = voters(&old.iter().copied().collect::<Vec<_>>());
            let mut changes: Vec<Change> = new.difference(&old).map(|id| Change::Add(member(*id))).collect();
            changes.extend(new.difference(&old).map(|id| Change::Promote(NodeId(*id))));
            changes.extend(old.difference(&new).map(|id| Change::Remove(NodeId(*id))));
            let joint = base.changed(&changes, Index(5)).unwrap();
            prop_assert_eq!(joint.is_joint(), old != new);
            let value = |id: u64| values[usize::try_from(id).unwrap() - 1];
            let naive = |set: &std::collections::BTreeSet<u64>, limit: u64| {
                set.iter().filter(|id| value(**id) >= limit).count() * 2 > set.len()
            };
            let expected = (0..6).rev().find(|limit| naive(&old, *limit) && naive(&new, *limit));
            prop_assert_eq!(joint.reached(|id| value(id.0)), expected.unwrap());
            prop_assert_eq!(joint.completed().voters().map(|id| id.0).collect::<Vec<_>>(), new.into_iter().collect::<Vec<_>>());
        }
    }
}
