//! Commands for operating a cluster.

use std::fmt;

use crate::types::NodeId;

/// An operator's command. The leader carries it out and answers when it is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admin {
    /// `add_member`: adds a node that receives the log, and votes once it has caught up.
    AddMember {
        /// The node's id.
        id: NodeId,
        /// The address that other nodes connect to.
        peer: String,
        /// The address that clients connect to.
        client: String,
        /// Whether the node stays a non-voter after it has caught up.
        standby: bool,
    },
    /// `promote_member`: gives a member a vote.
    PromoteMember {
        /// The member's id.
        id: NodeId,
        /// Promote the member even if it lags, or a quorum may be unreachable.
        force: bool,
    },
    /// `remove_member`: removes a member from the cluster.
    RemoveMember {
        /// The member's id.
        id: NodeId,
        /// Remove the member even if a quorum of the remaining voters may be unreachable.
        force: bool,
    },
    /// `move_member`: changes a member's addresses.
    MoveMember {
        /// The member's id.
        id: NodeId,
        /// The new address for other nodes.
        peer: Option<String>,
        /// The new address for clients.
        client: Option<String>,
    },
    /// `transfer_leadership`: makes another voter the leader.
    TransferLeadership {
        /// The new leader, or 0 for the most up-to-date voter.
        to: NodeId,
    },
    /// `snapshot`: makes the node that receives this request write a checkpoint now.
    Snapshot,
}

/// The command's arguments, each after a space, for the audit log. Addresses are quoted and escaped.
impl fmt::Display for Admin {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flag = |name, is_set: &bool| if *is_set { name } else { "" };
        match self {
            Self::AddMember { id, peer, client, standby } => {
                let standby = flag(" --standby", standby);
                write!(out, " {id} --peer {peer:?} --client {client:?}{standby}")
            }
            Self::PromoteMember { id, force } | Self::RemoveMember { id, force } => {
                write!(out, " {id}{}", flag(" --force", force))
            }
            Self::MoveMember { id, peer, client } => {
                write!(out, " {id}")?;
                peer.iter().try_for_each(|peer| write!(out, " --peer {peer:?}"))?;
                client.iter().try_for_each(|client| write!(out, " --client {client:?}"))
            }
            Self::TransferLeadership { to: NodeId(0) } | Self::Snapshot => Ok(()),
            Self::TransferLeadership { to } => write!(out, " --to {to}"),
        }
    }
}
