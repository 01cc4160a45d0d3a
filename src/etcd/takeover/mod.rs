//! Decides how the members of a stopped etcd become one cluster of Quorate.
//!
//! Each member reports what it has, copies the newest database, and prepares a store from it. The
//! new cluster's id is a hash of that store. **A member switches only when all have prepared the
//! same id, or when a member already runs with that id.** Until then etcd can start. After etcd's
//! restore, a majority is enough.
//!
//! If etcd runs again after one member has switched, it needs a majority, whose logs then grow. Those
//! members discard what they had prepared, so the member that has switched never gets a quorum.
//!
//! [`Takeover`] has no clock, disk or socket. Its driver shows [`Takeover::stage`] to the other
//! members, carries out one [`Action`], and passes the result to [`Takeover::step`]:
//!
//! ```text
//! Ready ─► Ask ─► Answered ─┬─► Prepare ─┬─► Written ─► Record ─► Ready
//!                           │            └─► NotCopied ─► Wait
//!                           ├─► Wait ─► Ready
//!                           └─► Switch, or Refuse
//! ```
//!
//! The drivers are `src/tools/etcd_launcher/takeover/driver.rs` and `src/sim/takeover/`.

mod agreement;
mod database_choice;
pub mod force_new_cluster;
mod members;
mod restored_cluster_ids;
mod stage;
#[cfg(test)]
mod tests;
mod wait_reasons;

use quorate_protocol::types::{ClusterId, Membership, NodeId, Position};
use serde::{Deserialize, Serialize};

pub use agreement::Takeover;
pub use members::{AddressOf, cluster_name, former_id};
pub use restored_cluster_ids::{Caller, salted};
pub use stage::{Report, Stage};
pub use wait_reasons::Wait;

/// What a member knows when it starts.
#[derive(Clone, Debug)]
pub struct Start {
    /// What its directory holds.
    pub own: Report,
    /// What it has recorded in an earlier attempt.
    pub prepared: Option<Prepared>,
    /// Whether it has `--force-new-cluster`.
    pub is_forced: bool,
    /// The peer address in its flags.
    pub address: String,
    /// The peer addresses of the other members in `--initial-cluster`.
    pub listed: Vec<String>,
    /// How a member's URLs become an address.
    pub address_of: AddressOf,
}

/// The result of an [`Action`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The member has started, has waited, or has recorded its store.
    Ready,
    /// The other members have answered.
    Answered {
        /// The answer at each address.
        stages: Vec<(String, Stage)>,
        /// The last node that has called this member on its own.
        caller: Option<Caller>,
    },
    /// The new store is written, and has this id.
    Written(ClusterId),
    /// The chosen database could not be read, for this reason. The disk is unchanged.
    NotCopied(String),
}

/// What the driver does next.
#[derive(Clone, Debug)]
pub enum Action {
    /// Ask for the [`Stage`] at these peer addresses.
    Ask(Vec<String>),
    /// Write a new store beside etcd's files. It replaces an earlier one and its record.
    Prepare(Box<Conversion>),
    /// Record durably that the new store is whole.
    Record(Box<Prepared>),
    /// Pause briefly.
    Wait(Wait),
    /// Put the recorded store in the place of etcd's files. This ends the takeover.
    Switch {
        /// The peer addresses at which the node then presents itself as a [`Caller`].
        calls: Vec<String>,
    },
    /// Exit with this reason.
    Refuse(String),
}

/// How a new store is made.
#[derive(Clone, Debug)]
pub struct Conversion {
    /// Describes the chosen database.
    pub source: Report,
    /// The peer address of the member that has it, unless this member does.
    pub holder: Option<String>,
    /// The new cluster's members.
    pub members: Membership,
    /// This member's id among them.
    pub id: NodeId,
    /// See [`salted`].
    pub salt: u64,
    /// The cluster that this member leaves by `--force-new-cluster`.
    pub former: Option<ClusterId>,
}

/// Describes a prepared store. It is kept on disk as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Prepared {
    cluster: ClusterId,
    source: Report,
    /// What this member's directory held.
    own: (u64, Position, Option<u64>),
    is_forced: bool,
}
