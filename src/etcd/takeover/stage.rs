//! What members tell each other, as JSON. Members of 0.9.0 send and read the same.

use quorate_protocol::types::ClusterId;
use serde::{Deserialize, Serialize};

use crate::file::log::Account;

/// What a member says about its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What etcd's files hold.
    pub account: Account,
    /// The hash of the keys.
    pub keys_hash: u64,
    /// Covers the leases and the compaction too.
    pub hash: u64,
    /// The member's `storage.history_bytes`. All members use that of the chosen one.
    pub history_bytes: u64,
    /// A random number if the member was restored, and otherwise 0.
    pub salt: u64,
}

/// What a member is doing.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// It has no data, and is about to bootstrap a cluster.
    Empty,
    /// It has etcd's directory.
    Waiting {
        /// What that holds.
        report: Box<Report>,
        /// The new cluster whose store it has prepared.
        prepared: Option<ClusterId>,
    },
    /// It is about to leave this cluster by `--force-new-cluster`.
    Leaving(ClusterId),
    /// The answer of a node.
    Running {
        /// The name of its cluster.
        name: String,
        /// The id of its cluster.
        cluster: ClusterId,
        /// The cluster that it has left.
        former: Option<ClusterId>,
        /// The peer addresses of the bootstrap members that it has never met.
        awaited: Vec<String>,
    },
    /// It is etcd.
    #[serde(skip)]
    Etcd,
    /// It does not answer, for this reason.
    #[serde(skip)]
    Silent(String),
}
