//! The status that a node reports.

use std::time::Duration;

use crate::inability::{HANGS, Inability};
use crate::leader::progress::{Progress, ProgressState};
use crate::succession::bid::Trouble;
use crate::types::{Index, Membership, Moment, NodeId, Term};
use crate::write_delay::PAUSE;

/// A node's state, for people, metrics and tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The node.
    pub id: NodeId,
    /// The node's role.
    pub role: RoleKind,
    /// The current term.
    pub term: Term,
    /// The leader it knows.
    pub leader: Option<NodeId>,
    /// The commit index.
    pub commit: Index,
    /// The applied index.
    pub applied: Index,
    /// The highest commit index that the node has seen. It exceeds `commit` if entries are missing.
    pub known_commit: Index,
    /// Whether the node has applied all entries that it knew to be committed a heartbeat ago.
    pub caught_up: bool,
    /// The first index in its log, on disk.
    pub first_index: Index,
    /// The last index in its log.
    pub last_index: Index,
    /// The term of the last entry.
    pub last_term: Term,
    /// The term of the entry at the applied index, if the log still has it.
    pub applied_term: Option<Term>,
    /// The terms of the newest entries in the log, in log order.
    pub newest_terms: Vec<Term>,
    /// Everything up to here is on its disk.
    pub durable_index: Index,
    /// Since when the disk has had pending writes without completing one; `None` if it has none.
    pub disk_silent_since: Option<Moment>,
    /// When the node last drained.
    pub drained_at: Moment,
    /// Whether the node leads, and its disk has lacked committed entries for longer than a follower
    /// is allowed to lag.
    pub disk_lags: bool,
    /// How long the latest entry took until this node could apply it, or how long the latest
    /// election took. Zero if that was less than half an election timeout.
    pub write_delay: Duration,
    /// Why the node sends its clients to other nodes, if it does.
    pub inability: Option<Inability>,
    /// The members.
    pub membership: Membership,
    /// The index of the entry that added this node. It is 0 for a bootstrap member or a non-member,
    /// and `None` if the node knows no members. A node still counts as a member until it knows that
    /// its removal is committed: the others may lack that entry and need this node to complete the
    /// change.
    pub added: Option<Index>,
    /// Whether that membership is committed.
    pub membership_committed: bool,
    /// When the node last heard from the leader or, as the leader, from a quorum.
    pub leader_contact: Option<Moment>,
    /// Whether the node leads and has committed an entry of its term.
    pub settled: bool,
    /// The followers; empty unless this node is the leader.
    pub followers: Vec<Follower>,
    /// The newest durable checkpoint holds everything up to here; 0 before the first.
    pub checkpoint_index: Index,
    /// The bytes of the log in memory.
    pub log_bytes: usize,
    /// The lowest last index of a snapshot that this node can use.
    pub snapshot_floor: Index,
    /// The node's state is lost or wrong, and it applies nothing until it gets a snapshot.
    pub lacks_state: bool,
    /// The node has lost entries that it had acknowledged, and so takes no part in Raft.
    pub went_back: bool,
    /// The target of the leadership transfer in progress.
    pub transfers_to: Option<NodeId>,
    /// The node's priority.
    pub priority: u16,
    /// The node's trouble, as far as it counts in the choice of a leader.
    pub trouble: Trouble,
    /// On a leader, the voter of higher rank that takes over next, and its remaining wait.
    pub successor: Option<(NodeId, Duration)>,
    /// The other members to which it has no connection.
    pub disconnected: Vec<NodeId>,
    /// The node's election timeout.
    pub election_timeout: Duration,
}

/// A node's role, without the role's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleKind {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks for pre-votes.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads the cluster.
    Leader,
}

impl RoleKind {
    /// The name shown in status output.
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
    /// The highest index known to be durable on the follower.
    pub match_index: Index,
    /// The next entry to send.
    pub next_index: Index,
    /// How the leader replicates to the follower.
    pub state: ProgressState,
    /// Whether the follower is connected.
    pub connected: bool,
    /// When the leader last heard from the follower.
    pub last_contact: Moment,
    /// Whether the follower is known to store the leader's entries in time.
    pub keeps_up: bool,
    /// Whether the follower has lost entries that it had acknowledged, and so counts in no quorum.
    pub went_back: bool,
}

/// The most terms in [`Status::newest_terms`].
pub(crate) const NEWEST_TERMS: usize = 14;

impl Status {
    /// Whether the node has waited for its disk far longer than it or the others usually need.
    /// New writes stop reaching such a node, even though it hears the leader.
    #[must_use]
    pub fn disk_hangs(&self, now: Moment) -> bool {
        let longest = HANGS + self.write_delay * 2;
        // After a pause of the process, other threads may read this status before Raft has run again.
        let now = now.min(self.drained_at + PAUSE);
        self.inability == Some(Inability::DiskHangs)
            || self.disk_lags
            || self.disk_silent_since.is_some_and(|since| now.since(since) >= longest)
    }

    /// Whether the state machine is stuck, so that requests that wait for it should be given up.
    #[must_use]
    pub fn state_hangs(&self) -> bool {
        self.inability == Some(Inability::StateHangs)
    }

    /// Whether the other voters are a quorum, leaving out those for which `is_down` holds.
    #[must_use]
    pub fn others_may_serve(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
        self.membership.reached(|id| id != self.id && !is_down(id))
    }

    /// Whether new writes can reach this node's state: it knows a leader, it has a state, and its
    /// disk and its state machine respond.
    #[must_use]
    pub fn is_kept_up(&self, now: Moment) -> bool {
        self.leader.is_some() && !self.lacks_state && !self.disk_hangs(now) && !self.state_hangs()
    }
}

impl Follower {
    pub(crate) fn of((id, progress): (NodeId, &Progress)) -> Self {
        Self {
            id,
            match_index: progress.match_index,
            next_index: progress.next_index,
            state: progress.state,
            connected: progress.connected,
            last_contact: progress.last_contact,
            keeps_up: progress.keeping_up.is_confirmed(),
            went_back: progress.went_back,
        }
    }
}
