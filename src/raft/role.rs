//! A node's role, with the state that only that role has.

use std::collections::BTreeMap;

use crate::effects::Refusal;
use crate::leader::Leader;
use crate::types::NodeId;

/// A node's role in its current term.
#[derive(Clone, Debug)]
pub(crate) enum Role {
    Follower {
        /// The term's leader, once it is known.
        leader: Option<NodeId>,
    },
    /// Asks whether it could win an election in the next term.
    PreCandidate {
        votes: Votes,
        /// The votes of this term, if the node was its candidate until the election timed out.
        open_ballot: Option<Votes>,
    },
    Candidate {
        votes: Votes,
        /// Whether the leader asked this node to campaign.
        is_transfer: bool,
    },
    Leader(Box<Leader>),
}

/// The nodes that have replied, and whether each granted its vote.
pub(crate) type Votes = BTreeMap<NodeId, bool>;

impl Role {
    pub(crate) fn is_follower(&self) -> bool {
        matches!(self, Self::Follower { .. })
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(self, Self::Leader(_))
    }

    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        if let Self::Leader(leader) = self { Some(leader) } else { None }
    }

    pub(crate) fn as_leader_mut(&mut self) -> Option<&mut Leader> {
        if let Self::Leader(leader) = self { Some(leader) } else { None }
    }

    /// The other node that this one follows.
    pub(crate) fn followed(&self) -> Option<NodeId> {
        if let Self::Follower { leader } = self { *leader } else { None }
    }

    /// The term's leader, which may be this node, `own`.
    pub(crate) fn known_leader(&self, own: NodeId) -> Option<NodeId> {
        if self.is_leader() { Some(own) } else { self.followed() }
    }

    pub(crate) fn knows_leader(&self) -> bool {
        self.is_leader() || self.followed().is_some()
    }

    /// What a node that does not lead answers to a request for the leader.
    pub(crate) fn redirection(&self) -> Refusal {
        self.followed().map_or(Refusal::NoLeader, Refusal::NotLeader)
    }
}
