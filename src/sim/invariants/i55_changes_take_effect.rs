//! I55: a membership change that a node reports as done is committed and complete. It has changed
//! what the operator asked for, and no other member's role or address.
//!
//! The claim is about the entry that the answer names, so later changes and lost disks do not disturb
//! it. A change whose answer is lost promises nothing; I14 checks that a running node answers, and I16
//! that each node uses the members in its log.

use std::collections::BTreeMap;

use quorate_protocol::types::{Change, Index, Member, MemberRole, Membership, NodeId};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// An accepted membership change produces what was asked.
#[derive(Debug, Default)]
pub(super) struct ChangesTakeEffect;

/// The members, without their names: a leader may record names that nobody has asked for.
type Members = BTreeMap<NodeId, Member>;

fn members_of(membership: &Membership) -> Members {
    membership.without_names().members.into_iter().map(|it| (it.id, it)).collect()
}

/// What a change means, restated without [`Membership::changed`]. `first` is the change's first entry.
fn make(members: &mut Members, change: &Change, first: Index) {
    match change {
        Change::Add(new) => drop(members.insert(new.id, Member { added: first, ..new.clone() })),
        Change::Remove(id) => drop(members.remove(id)),
        Change::Promote(id) => {
            members.entry(*id).and_modify(|it| it.role = MemberRole::Voter);
        }
        Change::Demote(id) => {
            members.entry(*id).and_modify(|it| it.role = MemberRole::Standby);
        }
        Change::Move { id, peer, client } => {
            members.entry(*id).and_modify(|it| {
                peer.iter().for_each(|peer| it.peer.clone_from(peer));
                client.iter().for_each(|client| it.client.clone_from(client));
            });
        }
        Change::Name(..) => {}
    }
}

/// The member may have announced a later name while the request waited, and that sorts higher.
fn lacks_name(after: &Membership, change: &Change) -> bool {
    let Change::Name(id, name) = change else { return false };
    after.member(*id).is_none_or(|member| member.name < *name)
}

impl Invariant for ChangesTakeEffect {
    fn id(&self) -> &'static str {
        "I55"
    }

    fn claim(&self) -> &'static str {
        "a membership change that is reported as done is committed, and has produced what was asked"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::MembersChanged { node, asked, index } = *fact else { return Ok(()) };
        let wrong =
            |what: &str| format!("node {node} reports {asked:?} as done at {index}, but {what}");
        let committed = known.committed.memberships();
        let after = committed.get(&index).ok_or_else(|| wrong("no members are committed there"))?;
        if after.is_joint() {
            return Err(wrong("the change is still under way"));
        }
        let before = committed.range(..index).rfind(|(_, it)| !it.is_joint());
        let (at, before) = before.ok_or_else(|| wrong("those are the first members"))?;
        let first = committed.range(at.next()..).next().map_or(index, |(first, _)| *first);
        let mut expected = members_of(before);
        asked.iter().for_each(|change| make(&mut expected, change, first));
        if members_of(after) != expected || asked.iter().any(|change| lacks_name(after, change)) {
            return Err(wrong(&format!("the members are {:?}", after.members)));
        }
        Ok(())
    }
}
