//! The membership changes in a plan, and how a seed generates them.

use serde::{Deserialize, Serialize};

use super::faults::target;
use super::{Fault, Target, Timed};
use crate::chance::Chance;

/// The settings for membership changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Members {
    /// The number of spare nodes with empty disks that can be added.
    pub spares: u64,
    /// Whether learners are promoted automatically.
    pub promote: bool,
    /// How long a learner must have been caught up before it is promoted.
    pub promote_after_ms: u64,
    /// Whether nodes disconnect a peer that they know was removed. Otherwise its messages still
    /// arrive.
    pub cuts_off: bool,
    /// Whether members announce names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub names: bool,
}

/// Matches the product's defaults.
impl Default for Members {
    fn default() -> Self {
        Self { spares: 0, promote: true, promote_after_ms: 5_000, cuts_off: true, names: false }
    }
}

/// An operator's request. The operator retries it at the current leader until it succeeds or times
/// out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// A node is added to the cluster.
    Add {
        /// Selects one of the nodes that are not members.
        node: u64,
        /// Whether the node is a standby, which is never promoted automatically.
        standby: bool,
        /// A former member returns with an empty disk. If this is set, its old disk also keeps
        /// sending.
        old_disk_speaks: bool,
    },
    /// Learners become voters.
    Promote {
        /// Promote them even if they lag.
        force: bool,
    },
    /// A voter becomes a standby.
    Demote {
        /// The affected node.
        node: Target,
    },
    /// A member is removed. Its process keeps running.
    Remove {
        /// The affected node.
        node: Target,
        /// Remove the member even if no quorum of the remaining members is reachable, provided that
        /// a quorum can recover.
        force: bool,
    },
    /// A member is removed and added again with an empty disk. A member with a lost disk is
    /// preferred.
    Replace {
        /// The affected node.
        node: Target,
    },
    /// A member's peer address changes.
    Move {
        /// The affected node.
        node: Target,
    },
    /// In one change the learners become voters and a member is removed.
    Swap {
        /// The member to remove.
        node: Target,
    },
}

impl Order {
    /// The name under which the ledger counts this fault.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Order::Add { .. } => "member added",
            Order::Promote { .. } => "learner promoted",
            Order::Demote { .. } => "voter demoted",
            Order::Remove { .. } => "member removed",
            Order::Replace { .. } => "member replaced",
            Order::Move { .. } => "member moved",
            Order::Swap { .. } => "members swapped",
        }
    }

    /// The affected node, if it is an existing member.
    #[must_use]
    pub fn target(&self) -> Option<Target> {
        match self {
            Order::Demote { node }
            | Order::Remove { node, .. }
            | Order::Replace { node }
            | Order::Move { node }
            | Order::Swap { node } => Some(*node),
            Order::Add { .. } | Order::Promote { .. } => None,
        }
    }
}

/// The most nodes, so that runs stay short.
const MOST_NODES: u64 = 8;

/// The first id used for the random streams of operator requests.
const FIRST_ID: u64 = 1_000_000;

/// Draws the membership changes. Some runs have many, and the others have none.
pub(super) fn draw(chance: &mut Chance, nodes: u64, run_ms: u64) -> (Members, Vec<Timed>) {
    if !chance.percent(45) {
        return (Members::default(), vec![]);
    }
    let spares: u64 = chance.pick(&[0, 1, 1, 2, 2, 3]);
    let members = Members {
        spares: spares.min(MOST_NODES.saturating_sub(nodes)),
        promote: chance.percent(70),
        promote_after_ms: chance.pick(&[0, 50, 300, 1_000]),
        cuts_off: chance.percent(50),
        names: false,
    };
    let machines = nodes + members.spares;
    let mean_ms = chance.pick(&[200, 500, 1_000, 2_000]);
    let mut orders = Vec::new();
    let mut at_ms = 200 + chance.around(mean_ms);
    while at_ms < run_ms {
        let id = FIRST_ID + orders.len() as u64;
        orders.push(Timed { at_ms, id, fault: Fault::Members(order(chance, machines)) });
        at_ms += 1 + chance.around(mean_ms);
    }
    (members, orders)
}

fn order(chance: &mut Chance, machines: u64) -> Order {
    let node = target(chance, machines);
    let force = chance.percent(20);
    match chance.below(100) {
        0..35 => {
            let standby = chance.percent(15);
            let old_disk_speaks = !chance.percent(70);
            Order::Add { node: chance.between(1, machines), standby, old_disk_speaks }
        }
        35..50 => Order::Promote { force },
        50..58 => Order::Demote { node },
        58..75 => Order::Remove { node, force },
        75..90 => Order::Replace { node },
        90..94 => Order::Move { node },
        _ => Order::Swap { node },
    }
}
