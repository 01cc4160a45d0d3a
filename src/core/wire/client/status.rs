//! What a node tells of itself and of the members.

use super::Leader;
use crate::types::NodeId;

/// One row of `members`.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MemberInfo {
    /// Its id.
    pub id: NodeId,
    /// Where nodes reach it.
    pub peer: String,
    /// Where clients reach it.
    pub client: String,
    /// `voter`, `learner`, `standby` or `leaving`.
    pub role: String,
}

/// The alarm of a node whose disk does not answer: it may be far behind, though it knows its leader.
pub const DISK_HANGS: &str = "disk_hangs";

/// The alarm of a node whose checkpoint was lost: nothing is applied there before a snapshot comes.
pub const LACKS_STATE: &str = "lacks_state";

/// The alarm of a node that has a certificate which ends within 30 days.
pub const CERTIFICATE_ENDS: &str = "certificate_ends";

/// A node's state, as `status` and `GET /v1/status` give it. Field names are the wire's.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Status {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id.
    pub cluster_id: u64,
    /// The node that answers.
    pub node: u64,
    /// Its version.
    pub version: String,
    /// `leader`, `follower`, `candidate`, `pre-candidate` or `learner`.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// The leader it knows.
    pub leader: Option<Leader>,
    /// Its commit index.
    pub commit_index: u64,
    /// Its applied index.
    pub applied_index: u64,
    /// The first index in its log.
    pub first_index: u64,
    /// The last index in its log.
    pub last_index: u64,
    /// The index of its newest snapshot.
    pub snapshot_index: u64,
    /// Bytes of its log on disk.
    pub log_bytes: u64,
    /// Bytes that are left on the disk of its data.
    pub free_bytes: u64,
    /// What is wrong with it, a word each: `low_space` while it takes no writes, [`DISK_HANGS`],
    /// [`LACKS_STATE`], [`CERTIFICATE_ENDS`].
    pub alarms: Vec<String>,
    /// Bytes of its newest snapshot.
    pub snapshot_bytes: u64,
    /// Bytes of the state in memory.
    pub state_bytes: u64,
    /// The store's revision here.
    pub revision: u64,
    /// How many keys there are.
    pub keys: u64,
    /// How many sessions there are.
    pub sessions: u64,
    /// How long the process has run, in milliseconds.
    pub uptime_ms: u64,
    /// The hash of the replicated state at an applied index.
    pub state_hash: StateHash,
    /// The followers, filled on the leader.
    pub peers: Vec<PeerStatus>,
    /// The store's number; 0 where it is not known. Older nodes lack this field and those below.
    pub store: u64,
    /// The members, as its log has them.
    pub members: Vec<MemberInfo>,
    /// While the voters change: those before the change.
    pub outgoing: Vec<NodeId>,
    /// The other members to which it has no connection.
    pub disconnected: Vec<NodeId>,
    /// The peers with which its handshakes fail because of a cluster's id or a disk.
    pub conflicts: Vec<Conflict>,
    /// Its `raft.election_timeout_ms`.
    pub election_timeout_ms: Option<u64>,
    /// Milliseconds since it heard its leader; on the leader: a quorum.
    pub leader_contact_ms: Option<u64>,
}

/// A peer with which a node's handshakes fail.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Conflict {
    /// The peer.
    pub id: NodeId,
    /// Why: one of this type's constants.
    pub kind: String,
}

impl Conflict {
    /// The peer has another cluster's name or id.
    pub const OTHER_CLUSTER: &str = "other_cluster";
    /// The peer has another disk than the one that this node knows.
    pub const OTHER_DISK: &str = "other_disk";
    /// The peer knows this node by another disk.
    pub const REFUSES_DISK: &str = "refuses_disk";
}

impl Status {
    /// Whether what is new reaches the node's state, as far as it knows.
    #[must_use]
    pub fn is_kept_up(&self) -> bool {
        let left_behind = |alarm: &String| [DISK_HANGS, LACKS_STATE].contains(&alarm.as_str());
        self.leader.is_some() && !self.alarms.iter().any(left_behind)
    }
}

/// The hash of the replicated state: equal on all nodes at equal index.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StateHash {
    /// The applied index.
    pub index: u64,
    /// Sixteen hexadecimal digits.
    pub hash: String,
}

/// A follower, as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct PeerStatus {
    /// Its id.
    pub id: u64,
    /// Its peer address.
    pub address: String,
    /// `voter`, `learner`, `standby` or `leaving`.
    pub role: String,
    /// The highest index known to be durable there.
    pub match_index: u64,
    /// The next entry to send.
    pub next_index: u64,
    /// `probe`, `replicate` or `snapshot`.
    pub state: String,
    /// Whether a connection to it stands.
    pub connected: bool,
    /// Milliseconds since it was last heard of.
    pub last_contact_ms: u64,
    /// Whether it stores the leader's entries in time. Older leaders do not report it.
    pub keeps_up: Option<bool>,
}
