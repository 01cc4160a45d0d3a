//! The replies to `status` and `members`.

use std::collections::BTreeMap;

use super::Leader;
use crate::types::NodeId;

/// One row of `members`.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MemberInfo {
    /// The node's id.
    pub id: NodeId,
    /// The address that other nodes connect to.
    pub peer: String,
    /// The address that clients connect to.
    pub client: String,
    /// `voter`, `learner`, `standby` or `leaving`.
    pub role: String,
}

/// Alarm: the node has too little disk space, or too few inodes. As leader, it refuses writes.
pub const LOW_SPACE: &str = "low_space";

/// Alarm: the store has reached its quota, and refuses writes that add data.
pub const QUOTA_REACHED: &str = "quota_reached";

/// Alarm: the node has nearly used up its memory, so the cluster refuses writes that add data.
pub const LOW_MEMORY: &str = "low_memory";

/// Alarm: the node's disk does not respond. The node may lag far behind even if it knows the
/// leader.
pub const DISK_HANGS: &str = "disk_hangs";

/// Alarm: the node lost its checkpoint, and cannot apply entries until it receives a snapshot.
pub const LACKS_STATE: &str = "lacks_state";

/// Alarm: one of the node's certificates expires within 30 days.
pub const CERTIFICATE_ENDS: &str = "certificate_ends";

/// Alarm: the node's wall clock and a peer's differ by over a second.
pub const CLOCKS_DIFFER: &str = "clocks_differ";

/// Alarm: several syncs of the node's log in a row were slow.
pub const SLOW_DISK: &str = "slow_disk";

/// Alarm: a file of the node's large values is damaged, or its history lacks old values.
pub const VALUES_DAMAGED: &str = "values_damaged";

/// Alarm: the node's data directory is gone, incomplete or read-only. It counts in no quorum.
pub const DIRECTORY_LOST: &str = "directory_lost";

/// Alarm: the node could not restart with its present configuration and certificates.
pub const CANNOT_RESTART: &str = "cannot_restart";

/// Alarm: a connection to a peer is open, but a new one fails.
pub const CANNOT_RECONNECT: &str = "cannot_reconnect";

/// Alarm: the node's configuration lists nodes that are not members.
pub const NOT_MEMBERS: &str = "not_members";

/// Alarm: two processes are connected to the node as the same member.
pub const DUPLICATE_MEMBER: &str = "duplicate_member";

/// Alarm: the archive of `quorate backup follow` lacks writes that it should have by now.
pub const ARCHIVE_LAGS: &str = "archive_lags";

/// Alarm: a thread that requests need makes no progress.
pub const THREAD_STUCK: &str = "thread_stuck";

/// Alarm: a thread that works in the background makes no progress. The node still serves.
pub const UPKEEP_STUCK: &str = "upkeep_stuck";

/// Alarm: the node has found its state wrong, and serves nobody.
pub const STATE_WRONG: &str = "state_wrong";

/// Alarm: a snapshot has replaced the node's wrong state, and no operator has acknowledged that.
pub const STATE_REPLACED: &str = "state_replaced";

/// Alarm: the node's state differs from a peer's, and it is not known which is wrong.
pub const STATES_DIFFER: &str = "states_differ";

/// Alarm: the node has found damage in its memory or its checkpoint, and still serves.
pub const DAMAGE_FOUND: &str = "damage_found";

/// Alarm: one token holds most of a resource that all clients share.
pub const GREEDY_CLIENT: &str = "greedy_client";

/// Every alarm.
pub const ALARMS: [&str; 22] = [
    LOW_SPACE,
    QUOTA_REACHED,
    LOW_MEMORY,
    DISK_HANGS,
    LACKS_STATE,
    VALUES_DAMAGED,
    CERTIFICATE_ENDS,
    CLOCKS_DIFFER,
    SLOW_DISK,
    DIRECTORY_LOST,
    CANNOT_RESTART,
    CANNOT_RECONNECT,
    NOT_MEMBERS,
    DUPLICATE_MEMBER,
    ARCHIVE_LAGS,
    THREAD_STUCK,
    UPKEEP_STUCK,
    STATE_WRONG,
    STATE_REPLACED,
    STATES_DIFFER,
    DAMAGE_FOUND,
    GREEDY_CLIENT,
];

/// A node's status, as returned by `status` and `GET /v1/status`. The field names are used on the
/// wire.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Status {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id.
    pub cluster_id: u64,
    /// The node that answers.
    pub node: u64,
    /// The node's version.
    pub version: String,
    /// `leader`, `follower`, `candidate`, `pre-candidate` or `learner`.
    pub role: String,
    /// The node's current term.
    pub term: u64,
    /// The leader, if the node knows it.
    pub leader: Option<Leader>,
    /// The node's commit index.
    pub commit_index: u64,
    /// The node's applied index.
    pub applied_index: u64,
    /// The first index in its log.
    pub first_index: u64,
    /// The last index in its log.
    pub last_index: u64,
    /// The term of the entry at `last_index`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_term: Option<u64>,
    /// The term of the entry at `applied_index`, if the node knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied_term: Option<u64>,
    /// The log index of the node's newest checkpoint.
    pub snapshot_index: u64,
    /// The size of the node's log on disk.
    pub log_bytes: u64,
    /// The free space on the node's data disk.
    pub free_bytes: u64,
    /// The active [alarms](ALARMS).
    pub alarms: Vec<String>,
    /// The size of the node's newest checkpoint.
    pub snapshot_bytes: u64,
    /// Bytes of the state in memory.
    pub state_bytes: u64,
    /// The store's revision on this node.
    pub revision: u64,
    /// How many keys there are.
    pub keys: u64,
    /// How many sessions there are.
    pub sessions: u64,
    /// How long the process has run, in milliseconds.
    pub uptime_ms: u64,
    /// The hash of the replicated state at an applied index.
    pub state_hash: StateHash,
    /// The followers. Only the leader reports them.
    pub peers: Vec<PeerStatus>,
    /// The store id, or 0 if unknown.
    pub store: u64,
    /// The members according to the node's log.
    pub members: Vec<MemberInfo>,
    /// The previous voters, while a change of voters is in progress.
    pub outgoing: Vec<NodeId>,
    /// The members that the node is not connected to.
    pub disconnected: Vec<NodeId>,
    /// The peers whose handshakes fail because the cluster id or a disk does not match.
    pub conflicts: Vec<Conflict>,
    /// The stores of those peers, as far as they have named them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_stores: Vec<OtherStore>,
    /// The node's `raft.election_timeout_ms`.
    pub election_timeout_ms: Option<u64>,
    /// Milliseconds since the node heard from the leader, or since the leader heard from a quorum.
    pub leader_contact_ms: Option<u64>,
    /// Why the node is not ready, as `/readyz` reports it.
    pub not_ready: Option<String>,
    /// The feature level that the node knows or assumes for each member.
    pub levels: Vec<MemberLevel>,
    /// The lowest level that a version of Quorate must have to run on this node's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_level: Option<u64>,
    /// The round trips to the peers that answer.
    pub round_trips: Vec<RoundTrip>,
    /// The node's `node.priority`.
    pub priority: u16,
    /// On the leader: the voter that takes over next, because it has a higher priority or less
    /// trouble.
    pub successor: Option<Successor>,
    /// The size of the data, as it counts towards the quota.
    pub size_bytes: u64,
    /// The parts of that size: `keys`, `leases`, `sessions`, `replies` and `access`.
    pub size_parts: BTreeMap<String, u64>,
    /// How many prefixes have reached four fifths of their own quotas.
    pub prefixes_near_quota: u64,
    /// The cluster's quota, as far as this node knows.
    pub quota_bytes: u64,
    /// The oldest revision whose events the node has.
    pub oldest_revision: u64,
    /// The history reaches back at least this long, in milliseconds.
    pub history_ms: u64,
    /// The size of the history.
    pub history_bytes: u64,
    /// The cause and the remedy, if the history is shorter than `storage.history_ms` for lack of room.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub short_history: Option<String>,
    /// The cause and the remedy of each alarm that the other fields do not explain.
    pub causes: BTreeMap<String, String>,
    /// When each alarm began, in RFC 3339.
    pub alarms_since: BTreeMap<String, String>,
    /// The voters that have never connected to the node.
    pub never_met: Vec<NodeId>,
    /// Whether the node has lost entries that it had acknowledged, and so counts in no quorum.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub went_back: bool,
    /// What the node waits for before it stands for election, and what to do about that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<String>,
    /// The progress of `quorate migrate`, while it copies data from etcd.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<CopyStatus>,
    /// The archives whose `quorate backup follow` commands have reported to the node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<ArchiveStatus>,
    /// Whether the node has the cluster's keys and tokens. See [`Self::lacks_store`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_store: Option<bool>,
    /// Whether other machines may use the keys without credentials.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_open_to_clients: bool,
    /// Whether other machines may act as members without credentials.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_open_to_peers: bool,
    /// The values of the settings on which all members must agree. Empty if the node reports none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The settings that differ between the node's file and what it runs with.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaits_restart: Vec<String>,
    /// Whether the node's data directory is in memory.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_on_tmpfs: bool,
}

/// How far `quorate backup follow` has got.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ArchiveStatus {
    /// The archive's random number.
    pub id: u64,
    /// Its destination.
    pub name: String,
    /// The newest revision that can be restored; 0 if none can.
    pub revision: u64,
    /// How long ago the archive last had every write, in milliseconds.
    pub lag_ms: u64,
    /// How long the node has not heard from the archiver, in milliseconds. `None` if no archiver
    /// follows this store yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
}

/// How far `quorate migrate` has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CopyStatus {
    /// Whether all keys are here, so that the store can be read.
    pub has_keys: bool,
    /// The source's newest known revision.
    pub source_revision: u64,
    /// How many of the source's revisions are missing here.
    pub lag: u64,
    /// How many seconds ago the command last reported the source's revision.
    pub silent_seconds: Option<u64>,
}

/// A voter that is ready to take over, because it has a higher priority or the leader is in
/// trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Successor {
    /// The voter.
    pub id: NodeId,
    /// How long it must still wait, in milliseconds.
    pub wait_ms: u64,
}

/// A member's feature level, which says what log entries it can read.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MemberLevel {
    /// The member.
    pub id: NodeId,
    /// The level.
    pub level: u64,
}

/// The time that a message takes to reach a peer and return.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RoundTrip {
    /// The peer.
    pub id: NodeId,
    /// The shortest of the recent measurements, in microseconds.
    pub micros: u64,
}

/// A peer with which a node's handshakes fail.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Conflict {
    /// The peer.
    pub id: NodeId,
    /// The cause: one of this type's constants.
    pub kind: String,
}

/// A peer that belongs to another store.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct OtherStore {
    /// The peer's id in its own cluster.
    pub id: NodeId,
    /// Its peer address, if known.
    pub peer: String,
    /// Its store id.
    pub store: u64,
}

impl Conflict {
    /// The peer has another cluster's name or id.
    pub const OTHER_CLUSTER: &str = "other_cluster";
    /// The peer's disk is not the one that this node has on record.
    pub const OTHER_DISK: &str = "other_disk";
    /// This node's disk is not the one that the peer has on record.
    pub const REFUSES_DISK: &str = "refuses_disk";
}

impl Status {
    /// Whether this alarm is raised.
    #[must_use]
    pub fn has_alarm(&self, name: &str) -> bool {
        self.alarms.iter().any(|alarm| alarm == name)
    }

    /// Whether the node has no store: it is new, is joining, or has lost its state. Its figures then
    /// say nothing about the cluster's data.
    #[must_use]
    pub fn lacks_store(&self) -> bool {
        self.has_store == Some(false)
    }

    /// Whether the node has no store and has received no entry either, so that no data is lost with
    /// it.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.lacks_store() && self.last_index <= 1
    }

    /// Whether the node refuses writes that add data while it leads.
    #[must_use]
    pub fn lacks_space(&self) -> bool {
        [LOW_SPACE, QUOTA_REACHED, LOW_MEMORY].iter().any(|alarm| self.has_alarm(alarm))
    }

    /// Whether the node appears to receive and apply new entries.
    #[must_use]
    pub fn is_kept_up(&self) -> bool {
        let left_behind =
            |alarm: &String| [DISK_HANGS, LACKS_STATE, THREAD_STUCK].contains(&alarm.as_str());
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
    /// The node's id.
    pub id: u64,
    /// The follower's peer address.
    pub address: String,
    /// `voter`, `learner`, `standby` or `leaving`.
    pub role: String,
    /// The highest index known to be durable on the follower.
    pub match_index: u64,
    /// The next entry to send.
    pub next_index: u64,
    /// `probe`, `replicate`, `snapshot`, or `went_back` if it has lost acknowledged entries.
    pub state: String,
    /// Whether the leader is connected to the follower.
    pub connected: bool,
    /// Milliseconds since the leader last heard from the follower.
    pub last_contact_ms: u64,
    /// Whether the follower stores the leader's entries in time.
    pub keeps_up: Option<bool>,
}
