//! Decides whether `--force-new-cluster` may act, on etcd's files or on a node's.
//!
//! The member shows [`Stage::Leaving`] before it asks. So of two members that start together, at
//! least one sees the other.

use quorate_protocol::types::{ClusterId, Membership, NodeId};

use super::Stage;

/// The peer addresses to ask. The member `own` may have moved to `address` from another's.
#[must_use]
pub fn others(members: &Membership, own: NodeId, address: &str) -> Vec<String> {
    let others = members.members.iter().filter(|it| it.id != own && it.peer != address);
    others.map(|it| it.peer.clone()).collect()
}

/// Judges the answers of the other members of the cluster `old`.
///
/// # Errors
/// If those members would go on as a second store.
pub fn check(
    old: ClusterId,
    members: &Membership,
    stages: &[(String, Stage)],
) -> Result<(), String> {
    let mut running = Vec::new();
    for (address, stage) in stages {
        match stage {
            Stage::Running { former, .. } if *former == Some(old) => {
                return Err(removed_by(address));
            }
            Stage::Leaving(cluster) if *cluster == old => {
                return Err(format!(
                    "{address} was started with --force-new-cluster too. Give that flag to only one member"
                ));
            }
            Stage::Running { .. } | Stage::Waiting { .. } | Stage::Etcd => running.push(&**address),
            Stage::Empty | Stage::Leaving(_) | Stage::Silent(_) => {}
        }
    }
    running.retain(|at| members.members.iter().any(|it| it.peer == *at && members.votes(it.id)));
    if 2 * running.len() > members.voters().count() {
        return Err(format!(
            "--force-new-cluster would make a second cluster, because a majority still runs at {}. \
             Remove the flag, or stop those members",
            running.join(", ")
        ));
    }
    Ok(())
}

pub(super) fn removed_by(address: &str) -> String {
    format!(
        "{address} has removed all other members with --force-new-cluster. Run `etcdctl member add` \
         there, and start this member with an empty data directory and --initial-cluster-state existing"
    )
}
