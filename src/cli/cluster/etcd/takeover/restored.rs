//! Keeps the clusters apart that etcd's restore makes from one snapshot.
//!
//! Two such restores write equal files. If they gave one id, a member that is left from the first
//! could lead the second. So the id's lowest bits are random: its *salt*.

use std::thread::sleep;

use quorate_etcd::file::log::Account;
use quorate_protocol::types::ClusterId;

use super::peers::Stage;
use super::roster::{address, cluster_name};
use super::{LINGER, Site, not_changed};
use crate::cli::shared::output::Failed;

const SALT: u64 = (1 << 24) - 1;

pub(super) fn salted(cluster: ClusterId, salt: u64) -> ClusterId {
    ClusterId(cluster.0 & !SALT | salt & SALT)
}

/// The running cluster that a majority has made from this member's snapshot, if it has never met
/// this member. `prepared` is that snapshot's id with any salt.
pub(super) fn awaiting(
    own: &Account,
    prepared: ClusterId,
    stages: &[(String, Stage)],
) -> Option<ClusterId> {
    let own = address(own.members.iter().find(|it| it.id == own.member)?).ok()?;
    let each = stages.iter().filter_map(|(_, stage)| match stage {
        Stage::Running { cluster, awaited, .. } if salted(prepared, cluster.0) == *cluster => {
            Some((*cluster, awaited.contains(&own)))
        }
        _ => None,
    });
    let each: Vec<_> = each.collect();
    each.iter().map(|(cluster, _)| *cluster).find(|it| !each.contains(&(*it, false)))
}

/// Without `--initial-cluster`, etcd's restore makes a cluster of one. Refuses if that was done on
/// another host that the node's flags list.
pub(super) fn refuse_twins(site: &Site<'_>, own: &Account) -> Result<(), Failed> {
    let is_twin = |(_, stage): &(String, Stage)| match stage {
        Stage::Waiting { report, .. } => {
            report.account.is_restored && report.account.member == own.member
        }
        Stage::Running { name, .. } => *name == cluster_name(own),
        _ => false,
    };
    let others = site.translation.named.iter().filter(|it| **it != site.node.peer_advertise);
    let stages = site.peers.stages(&others.cloned().collect::<Vec<_>>());
    let Some((address, _)) = stages.into_iter().find(is_twin) else { return Ok(()) };
    sleep(LINGER);
    Err(not_changed(&format!(
        "this member was restored as a cluster of its own, and so was {address}. Stop that one, or \
         restore all with --name, --initial-advertise-peer-urls and the same --initial-cluster"
    )))
}
