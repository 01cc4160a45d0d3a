//! What the decision at a start is made from. The defaults describe an empty directory, a node
//! without flags, and peers that have not been asked.

use quorate_protocol::types::{ClusterId, NodeId};

use crate::file_consistency::StartupCheck;

/// What a data directory holds.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// Where the directory is, for messages.
    pub path: String,
    /// Another user of the directory, which has locked it.
    pub holder: Option<Holder>,
    /// `identity.toml`.
    pub identity: Identity,
    /// What is wrong with `peers.toml`.
    pub peers_damage: Option<String>,
    /// Whether the folder `log` exists.
    pub has_log: bool,
    /// The engine that has written the log, as a value of `storage.log`.
    pub engine: Option<String>,
    /// `first-start`, which exists until the node has taken part in a cluster.
    pub first_start: Option<FirstStart>,
    /// The text of `outlived`: why the node must not serve this data again.
    pub fenced: Option<String>,
    /// An interrupted restore into this directory.
    pub restore: Option<InterruptedRestore>,
    /// An interrupted restore into the directory of another configured node.
    pub restore_beside: Option<InterruptedRestore>,
    /// What is under the name `member`.
    pub member: Member,
    /// Whether a new store has replaced the old one, but not all files have been moved.
    pub is_switching: bool,
    /// Whether the last start had `--force-new-cluster`.
    pub had_force_flag: bool,
    /// Whether the node has never taken part in a cluster. `None` until [`Part::Term`] is read.
    pub is_unused: Option<bool>,
    /// The result of checking the log and the checkpoint. `None` until [`Part::Data`] is read.
    pub startup_check: Option<StartupCheck>,
    /// `None` until [`Part::EtcdLog`] is read.
    pub etcd_log: Option<EtcdLog>,
    /// Whether etcd has not run since its restore. `None` until [`Part::EtcdDatabase`] is read.
    pub is_restored_by_etcd: Option<bool>,
}

impl Files {
    /// Whether the directory has the store of a node that is past its first start.
    #[must_use]
    pub fn has_store(&self) -> bool {
        matches!(self.identity, Identity::Of(_)) && self.first_start.is_none() && self.has_log
    }
}

/// The files that are slow to read, and so are read only if the decision depends on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The log's term, for [`Files::is_unused`].
    Term,
    /// The log and the checkpoint, for [`Files::startup_check`].
    Data,
    /// The folder of etcd's log, for [`Files::etcd_log`].
    EtcdLog,
    /// etcd's database and log, for [`Files::is_restored_by_etcd`].
    EtcdDatabase,
}

/// The process that has locked a directory.
#[derive(Clone, Debug, Default)]
pub struct Holder {
    /// Its id, as it has written that into the lock.
    pub process: String,
    /// Whether this process has the same id.
    pub is_own_id: bool,
}

/// What `identity.toml` says.
#[derive(Clone, Debug, Default)]
pub enum Identity {
    /// It is missing, and no node has stored anything here.
    #[default]
    New,
    /// It is missing, but a node has stored something here.
    Lost,
    /// It cannot be understood, for this reason.
    Damaged(String),
    /// It names the directory's owner.
    Of(Owner),
}

/// The node that a directory belongs to.
#[derive(Clone, Debug, Default)]
pub struct Owner {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id.
    pub cluster_id: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The random number that the directory was given when it was new.
    pub incarnation: u64,
    /// The lowest level that a version needs to open the directory.
    pub format: u64,
}

/// The record of a first start that has not ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct FirstStart {
    /// Whether a listed node has refused this one.
    pub was_refused: bool,
}

/// A restore that did not finish.
#[derive(Clone, Debug, Default)]
pub struct InterruptedRestore {
    /// The data directory.
    pub path: String,
    /// The files to remove, to give up the restore.
    pub leftover: String,
}

/// What a directory has under the name `member`, where etcd keeps its data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Member {
    /// Nothing yet, or the marker of the node's own data.
    #[default]
    Usual,
    /// etcd's data.
    Etcd,
    /// Nothing, although the node had put its marker there.
    Removed,
    /// The marker of data that is not in this directory.
    Foreign,
    /// It cannot be read; this is the error.
    Unreadable(String),
}

/// The folder of etcd's log: `--wal-dir`, or else `member/wal`.
#[derive(Clone, Debug, Default)]
pub struct EtcdLog {
    /// Where it is.
    pub path: String,
    /// The path of its oldest log file.
    pub first_file: Option<String>,
}

/// What the operator has asked for.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    /// `None` if the configuration is not known, as in `doctor`. The rules that need it are skipped.
    pub node: Option<Configured>,
    /// Whether the node has `--join`, `cluster.join` or `--initial-cluster-state existing`.
    pub joins: bool,
    /// Present if the node is started with etcd's flags.
    pub etcd: Option<EtcdFlags>,
}

/// The node that a configuration describes.
#[derive(Clone, Debug, Default)]
pub struct Configured {
    /// The cluster's name.
    pub cluster: String,
    /// The id of the cluster that the listed members would found.
    pub cluster_id: ClusterId,
    /// The node.
    pub id: NodeId,
    /// `storage.log`; `None` accepts any engine.
    pub engine: Option<String>,
    /// Whether a node without data joins the listed nodes if they run: `cluster.join_listed`.
    pub seeks_cluster: bool,
}

/// Those of etcd's flags that matter at a start.
#[derive(Clone, Copy, Debug, Default)]
pub struct EtcdFlags {
    /// `--force-new-cluster`.
    pub forces: bool,
    /// Whether `--wal-dir` is given.
    pub has_wal_dir: bool,
    /// Whether other members can know the peer address: it is given, and its port is fixed.
    pub is_reachable: bool,
}

/// What the peers have answered. Each field is `None` until its [`PeerQuestion`] was asked.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// For [`PeerQuestion::ListedNodes`]: whether one of them belongs to a cluster.
    pub is_cluster_running: Option<bool>,
    /// For [`PeerQuestion::ClusterToJoin`].
    pub cluster: Option<RunningCluster>,
    /// For [`PeerQuestion::MembersWithData`].
    pub member_with_data: Option<MemberWithData>,
}

/// What a node without data asks its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerQuestion {
    /// Do the listed nodes belong to a cluster already?
    ListedNodes,
    /// Which cluster runs at the addresses to join?
    ClusterToJoin,
    /// Does a member with data expect this one?
    MembersWithData,
}

/// The cluster of a node that has answered.
#[derive(Clone, Debug, Default)]
pub struct RunningCluster {
    /// The client address of that node.
    pub address: String,
    /// The cluster's name.
    pub name: String,
    /// The cluster's id.
    pub id: ClusterId,
}

/// A sign that the cluster exists already.
#[derive(Clone, Debug, Default)]
pub enum MemberWithData {
    /// There is none.
    #[default]
    NotFound,
    /// A member has dialled this node from this address.
    Caller(String),
    /// The listed member at this address has etcd's data.
    Etcd(String),
}
