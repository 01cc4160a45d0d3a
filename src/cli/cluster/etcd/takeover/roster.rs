//! Translates etcd's cluster and members into Quorate's.

use quorate_etcd::file::StoredMember;
use quorate_etcd::file::log::Account;
use quorate_protocol::types::{ClusterId, Member, MemberRole, Membership, NodeId};

use super::not_changed;
use crate::cli::cluster::etcd::addresses::{Url, preferred};
use crate::cli::shared::output::Failed;

/// It does not depend on flags, which may differ between the members after their first start.
pub(super) fn cluster_name(account: &Account) -> String {
    format!("etcd-{:x}", account.cluster)
}

/// etcd's id of the cluster, cut to the 53 bits of a node's.
pub(super) fn former_id(account: &Account) -> ClusterId {
    ClusterId(account.cluster >> 11)
}

fn best_address(urls: &[String]) -> Option<String> {
    let mut urls: Vec<_> = urls.iter().filter_map(|it| Url::parse("", it).ok()).collect();
    urls.sort();
    preferred(&urls).map(Url::address)
}

/// A member's peer address.
pub(super) fn address(member: &StoredMember) -> Result<String, Failed> {
    best_address(member.peers()).ok_or_else(|| {
        not_changed(&format!(
            "etcd's member {:x} has no http or https peer URL. Start etcd, and run `etcdctl member update`",
            member.id
        ))
    })
}

/// The members, numbered in the order of their names, and the id of etcd's member `own`.
pub(super) fn membership_of(account: &Account, own: u64) -> Result<(Membership, NodeId), Failed> {
    let mut all: Vec<_> = account.members.iter().collect();
    all.sort_by_key(|it| (it.name.is_empty(), &it.name, it.id));
    let place = all.iter().position(|it| it.id == own).ok_or_else(|| {
        not_changed(
            "this member was removed from etcd's cluster, or has not finished joining it. Add it \
             again, and start it with an empty data directory",
        )
    })?;
    let member = |(it, id): (&StoredMember, u64)| {
        let peer = address(it)?;
        let client = best_address(&it.client_urls).unwrap_or_else(|| peer.clone());
        let role = if it.is_learner { MemberRole::Standby } else { MemberRole::Voter };
        Ok(Member { role, name: it.name.clone(), ..Member::voter(NodeId(id), peer, client) })
    };
    let members: Result<_, Failed> = all.into_iter().zip(1..).map(member).collect();
    Ok((Membership::of(members?), NodeId(place as u64 + 1)))
}
