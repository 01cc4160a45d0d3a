//! How the members' names get into the membership.
//!
//! A node sends its name whenever it dials a peer. If its own membership lacks that name, it announces
//! its client address, and the leader records the name in the same entry.
//!
//! Until that entry arrives, a node lists the name that it has heard.

use std::collections::BTreeMap;

use quorate_protocol::types::{Change, Membership, NodeId};
use quorate_sync::Published;

const NAME_BYTES: usize = 255;

/// The names that this node has heard from the members themselves.
#[derive(Debug, Default)]
pub struct Names(Published<BTreeMap<NodeId, String>>);

impl Names {
    /// Records what an authenticated peer calls itself.
    pub fn learn(&self, node: NodeId, name: Option<&[u8]>) {
        let name = name.filter(|name| (1..=NAME_BYTES).contains(&name.len()));
        self.0.update(|all| match name.and_then(|name| str::from_utf8(name).ok()) {
            Some(name) => all.insert(node, name.to_owned()),
            None => all.remove(&node),
        });
    }

    /// The member's name, if it is known.
    pub fn of(&self, node: NodeId, members: &Membership) -> Option<String> {
        let recorded = members.member(node).map(|member| member.name.clone());
        recorded.filter(|name| !name.is_empty()).or_else(|| self.0.get().get(&node).cloned())
    }

    /// If `changes` announce a client address, adds that member's name. Other recorded names stay,
    /// because they may be newer than what this node has heard.
    pub(crate) fn add_to(&self, changes: &mut Vec<Change>) {
        let [Change::Move { id, peer: None, .. }] = **changes else { return };
        changes.extend(self.0.get().get(&id).map(|name| Change::Name(id, name.clone())));
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::{Entry, Index, Member, MemberRole, Payload, Term};
    use quorate_state::kv::StateMachine;

    use super::*;

    fn named(names: &[&str]) -> Membership {
        let member = |(id, name): (u64, &&str)| Member {
            name: (*name).to_owned(),
            ..Member::voter(NodeId(id), "peer", "client")
        };
        Membership::of((1..).zip(names).map(member).collect())
    }

    #[test]
    fn an_announcement_renames_only_its_member() {
        let members = named(&["before", "newer", "", ""]);
        let names = Names::default();
        for (id, name) in [(1, "after"), (2, "older"), (3, "heard"), (9, "removed")] {
            names.learn(NodeId(id), Some(name.as_bytes()));
        }
        let listed = [2, 3, 4].map(|id| names.of(NodeId(id), &members).unwrap_or_default());
        assert_eq!(listed, ["newer", "heard", ""]);
        let client = Some("client".to_owned());
        let mut changes = vec![Change::Move { id: NodeId(1), peer: None, client }];
        names.add_to(&mut changes);
        assert_eq!(members.changed(&changes, Index(2)), Ok(named(&["after", "newer", "", ""])));
    }

    #[test]
    fn a_member_without_a_name_keeps_its_stored_form_and_names_are_not_hashed() {
        type Stored = (NodeId, String, String, MemberRole, Index);
        let members = named(&["red", ""]);
        let bytes = rmp_serde::to_vec(&members).unwrap();
        assert_eq!(rmp_serde::from_slice::<Membership>(&bytes).unwrap(), members);
        let plain = members.without_names();
        let bytes = rmp_serde::to_vec(&plain).unwrap();
        let stored: (Vec<Stored>, Vec<NodeId>, Vec<NodeId>) =
            rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(rmp_serde::to_vec(&stored).unwrap(), bytes);
        let hash = |members| {
            let mut state = StateMachine::new();
            state.apply(&Entry {
                term: Term(1),
                index: Index(1),
                payload: Payload::Membership(members),
            });
            state.hash()
        };
        assert_eq!(hash(members), hash(plain));
    }
}
