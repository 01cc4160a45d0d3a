//! What a peer's refusal means. [`RefusedWhy`] cannot get new values, because 0.9.0 could not
//! decode them. So two refusals are marked by words in their text. Only this file writes and reads
//! those words. Nodes of 0.9.0 look for them too, so they must never change.

use quorate_core::wire::peer::{Refused, RefusedWhy};
use quorate_protocol::types::NodeId;

const FORCED: &str = "has removed all other members with --force-new-cluster";
const OTHER_DISK: &str = ". It had another disk at first contact";

/// Why a peer has refused this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The peer has made itself a cluster of its own. The dialler must remember that.
    ForcedCluster,
    /// The dialler has another store, and its disk is not the recorded one either. That shows it
    /// which store came first.
    OtherStoreAndDisk,
    /// The refusal's code says everything.
    Plain(RefusedWhy),
}

impl Refusal {
    /// Reads a refusal as it arrives.
    #[must_use]
    pub fn of(Refused { why, reason }: &Refused) -> Self {
        if reason.contains(FORCED) {
            Self::ForcedCluster
        } else if reason.ends_with(OTHER_DISK) {
            Self::OtherStoreAndDisk
        } else {
            Self::Plain(*why)
        }
    }
}

/// The [`Refusal::ForcedCluster`] that node `own` sends to its former member `from`.
pub(super) fn forced_cluster(own: NodeId, from: NodeId) -> Refused {
    let reason = format!(
        "node {own} {FORCED}. Run `etcdctl member add` there, and start node {from} with an empty \
         data directory and --initial-cluster-state existing"
    );
    Refused { why: RefusedWhy::Removed, reason }
}

/// Turns the refusal of another store into [`Refusal::OtherStoreAndDisk`].
#[must_use]
pub fn with_other_disk(Refused { why, reason }: Refused) -> Refused {
    Refused { why, reason: reason + OTHER_DISK }
}
