//! Translates etcd's cluster and members into Quorate's.

use quorate_protocol::types::{ClusterId, Member, MemberRole, Membership, NodeId};

use crate::file::StoredMember;
use crate::file::log::Account;

/// Picks the `host:port` of one of a member's URLs. It picks the same on every member.
pub type AddressOf = fn(&[String]) -> Option<String>;

/// The new cluster's name. It does not depend on flags, which may differ between the members after
/// their first start.
#[must_use]
pub fn cluster_name(account: &Account) -> String {
    format!("etcd-{:x}", account.cluster)
}

/// etcd's id of the cluster, cut to the 53 bits of a node's.
#[must_use]
pub fn former_id(account: &Account) -> ClusterId {
    ClusterId(account.cluster >> 11)
}

/// A member's peer address.
pub(super) fn address(member: &StoredMember, address_of: AddressOf) -> Result<String, String> {
    address_of(member.peers()).ok_or_else(|| {
        format!(
            "etcd's member {:x} has no http or https peer URL. Start etcd, and run `etcdctl member update`",
            member.id
        )
    })
}

/// The members, numbered in the order of their names, and the id of etcd's member `own`.
pub(super) fn membership_of(
    account: &Account,
    own: u64,
    address_of: AddressOf,
) -> Result<(Membership, NodeId), String> {
    let mut all: Vec<_> = account.members.iter().collect();
    all.sort_by_key(|it| (it.name.is_empty(), &it.name, it.id));
    let place = all.iter().position(|it| it.id == own).ok_or(
        "this member was removed from etcd's cluster, or has not finished joining it. Add it \
         again, and start it with an empty data directory",
    )?;
    let member = |(it, id): (&StoredMember, u64)| {
        let peer = address(it, address_of)?;
        let client = address_of(&it.client_urls).unwrap_or_else(|| peer.clone());
        let role = if it.is_learner { MemberRole::Standby } else { MemberRole::Voter };
        Ok(Member { role, name: it.name.clone(), ..Member::voter(NodeId(id), peer, client) })
    };
    let members: Result<_, String> = all.into_iter().zip(1..).map(member).collect();
    Ok((Membership::of(members?), NodeId(place as u64 + 1)))
}
