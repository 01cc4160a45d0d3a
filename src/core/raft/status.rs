//! What a node says of itself.

use std::time::Duration;

use super::node::{Node, Role};
use super::progress::ProgressState;
use crate::types::{Index, Membership, Moment, NodeId, Term};

/// A node's state, for people, metrics and tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The node.
    pub id: NodeId,
    /// Its role.
    pub role: RoleKind,
    /// Its term.
    pub term: Term,
    /// The leader it knows.
    pub leader: Option<NodeId>,
    /// Its commit index.
    pub commit: Index,
    /// Its applied index.
    pub applied: Index,
    /// The highest commit index that it knows of; beyond its own where it lacks entries.
    pub known_commit: Index,
    /// Whether it has applied what it knew to be committed a heartbeat ago.
    pub caught_up: bool,
    /// The first index in its log, on disk.
    pub first_index: Index,
    /// The last index in its log.
    pub last_index: Index,
    /// The terms of the newest entries in its log, the last one at the end.
    pub newest_terms: Vec<Term>,
    /// Everything up to here is on its disk.
    pub durable_index: Index,
    /// Since when its disk has had something to do and said nothing; nothing where all is durable.
    pub disk_silent_since: Option<Moment>,
    /// The members.
    pub membership: Membership,
    /// What this node knows of the entry that added it: its index, 0 where it is no member or one
    /// of the first start; nothing where it knows no members. Where its removal is the newest in
    /// the log and not known to be committed, it still counts as the member that it was: the others
    /// may lack the removal, and need this node to complete it.
    pub added: Option<Index>,
    /// Whether that membership is committed.
    pub membership_committed: bool,
    /// When it last heard of the leader; as a leader: when a quorum last heard of it.
    pub leader_contact: Option<Moment>,
    /// Whether it leads and has committed an entry of its term.
    pub settled: bool,
    /// Its followers, filled on a leader.
    pub followers: Vec<Follower>,
    /// The newest durable checkpoint holds everything up to here; 0 before the first.
    pub checkpoint_index: Index,
    /// The bytes of the log in memory.
    pub log_bytes: usize,
    /// The first index that a snapshot from another member must hold to be of use here.
    pub snapshot_floor: Index,
    /// There is no state under the log: nothing is applied before a snapshot comes.
    pub lacks_state: bool,
    /// To whom leadership is being handed over.
    pub transfers_to: Option<NodeId>,
    /// The other members to which it has no connection.
    pub disconnected: Vec<NodeId>,
    /// Its election timeout.
    pub election_timeout: Duration,
}

/// The names of the roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleKind {
    /// Follows.
    Follower,
    /// Asks for pre-votes.
    PreCandidate,
    /// Campaigns.
    Candidate,
    /// Leads.
    Leader,
}

impl RoleKind {
    /// The name in status.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            RoleKind::Follower => "follower",
            RoleKind::PreCandidate => "pre-candidate",
            RoleKind::Candidate => "candidate",
            RoleKind::Leader => "leader",
        }
    }
}

/// A follower, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The follower.
    pub id: NodeId,
    /// The highest index known to be durable there.
    pub match_index: Index,
    /// The next entry to send.
    pub next_index: Index,
    /// How appends go there.
    pub state: ProgressState,
    /// Whether a connection to it stands.
    pub connected: bool,
    /// When it was last heard of.
    pub last_contact: Moment,
    /// Whether it is known to store the leader's entries in time.
    pub keeps_up: bool,
}

/// Of so many entries the terms are told.
const NEWEST: usize = 14;

/// A disk that says nothing for so long hangs.
const HANGS: Duration = Duration::from_secs(1);

impl Status {
    /// Whether its disk hangs. Its leader sends it only so much that is not durable, so what is new does
    /// not reach its state then, though it knows its leader.
    #[must_use]
    pub fn disk_hangs(&self, now: Moment) -> bool {
        self.disk_silent_since.is_some_and(|since| now.since(since) >= HANGS)
    }

    /// Whether what is new reaches its state, as far as it knows: it knows a leader, has a state, and
    /// its disk answers.
    #[must_use]
    pub fn is_kept_up(&self, now: Moment) -> bool {
        self.leader.is_some() && !self.lacks_state && !self.disk_hangs(now)
    }

    /// A node's state as it is now, for those who show it: nothing decides by it.
    pub(super) fn of(node: &Node) -> Self {
        let (role, followers, settled) = match &node.role {
            Role::Follower => (RoleKind::Follower, vec![], false),
            Role::PreCandidate(_) => (RoleKind::PreCandidate, vec![], false),
            Role::Candidate(_) => (RoleKind::Candidate, vec![], false),
            Role::Leader(leader) => {
                (RoleKind::Leader, leader.followers(), node.commit >= leader.term_start)
            }
        };
        let is_missed = |id: &NodeId| node.connected.get(id) == Some(&false);
        Self {
            id: node.config.id,
            role,
            term: node.term(),
            leader: node.leader,
            commit: node.commit,
            applied: node.applied_index(),
            known_commit: node.caught_up.known(),
            caught_up: node.caught_up.is_by(node.applied_index()),
            first_index: node.log.first_index(),
            last_index: node.log.last().index,
            newest_terms: node.log.newest_terms(NEWEST),
            durable_index: node.log.durable(),
            disk_silent_since: node.disk_silent_since(),
            membership: node.membership.clone(),
            added: node.added(),
            membership_committed: node.log.membership_index() <= node.commit,
            leader_contact: node.contact(),
            settled,
            followers,
            checkpoint_index: node.compaction.checkpoint,
            log_bytes: node.log.bytes(),
            snapshot_floor: node.snapshot_floor(),
            lacks_state: node.lacks_state(),
            disconnected: node.membership.ids().filter(is_missed).collect(),
            election_timeout: node.config.election_timeout,
            transfers_to: match &node.role {
                Role::Leader(leader) => leader.transfer.as_ref().map(|transfer| transfer.to),
                Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => None,
            },
        }
    }
}
