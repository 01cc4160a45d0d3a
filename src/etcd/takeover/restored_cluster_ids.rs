//! Keeps the clusters apart that etcd's restore makes from one snapshot.
//!
//! Two such restores write equal files. If they gave one id, a member that is left from the first
//! could lead the second. So the id's lowest bits are random: its *salt*.
//!
//! Without `--initial-cluster`, etcd's restore makes a cluster of one, with the same ids on every
//! host. Only the first of those hosts may serve. They find each other by their flags, because etcd
//! 3.5 and later erase the snapshot's members (`etcd:etcdutl/snapshot/v3_snapshot.go`). With kubeadm,
//! a host lists only those that joined before it. So a member asks the hosts that it lists, and once
//! it has switched, it calls them as a [`Caller`].

use quorate_protocol::types::ClusterId;

use super::Stage;
use super::members::{cluster_name, former_id};
use crate::file::log::Account;

const SALT: u64 = (1 << 24) - 1;

/// A node that was restored as a cluster of one, and tells a listed host that it serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The name of its cluster.
    pub name: String,
    /// Its peer address.
    pub address: String,
}

/// The id with its lowest bits taken from `salt`.
#[must_use]
pub fn salted(cluster: ClusterId, salt: u64) -> ClusterId {
    ClusterId(cluster.0 & !SALT | salt & SALT)
}

/// The running cluster that a majority has made from this member's snapshot, if it has never met
/// the member at `own`. `prepared` is that snapshot's id with any salt.
pub(super) fn awaiting(
    own: &String,
    prepared: ClusterId,
    stages: &[(String, Stage)],
) -> Option<ClusterId> {
    let each = stages.iter().filter_map(|(_, stage)| match stage {
        Stage::Running { cluster, awaited, .. } if salted(prepared, cluster.0) == *cluster => {
            Some((*cluster, awaited.contains(own)))
        }
        _ => None,
    });
    let each: Vec<_> = each.collect();
    each.iter().map(|(cluster, _)| *cluster).find(|it| !each.contains(&(*it, false)))
}

/// Refuses if another host was restored as the same cluster of one as `own`.
pub(super) fn refuse_sibling_clusters(
    own: &Account,
    stages: &[(String, Stage)],
    caller: Option<&Caller>,
) -> Result<(), String> {
    let is_sibling_cluster = |stage: &Stage| match stage {
        Stage::Waiting { report, .. } => {
            report.account.is_restored && report.account.member == own.member
        }
        Stage::Leaving(cluster) => *cluster == former_id(own),
        Stage::Running { name, .. } => *name == cluster_name(own),
        Stage::Empty | Stage::Etcd | Stage::Silent(_) => false,
    };
    let asked =
        stages.iter().find(|(_, stage)| is_sibling_cluster(stage)).map(|(address, _)| address);
    let calling = caller.filter(|it| it.name == cluster_name(own)).map(|it| &it.address);
    let Some(address) = asked.or(calling) else { return Ok(()) };
    Err(format!(
        "this member was restored as a cluster of its own, and so was {address}. Stop that one, or \
         restore all with --name, --initial-advertise-peer-urls and the same --initial-cluster"
    ))
}
