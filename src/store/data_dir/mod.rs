//! A node's data directory. It records which node owns it, is locked by one process at a time, and
//! remembers the disk that each other member had at first contact.
//! [`layout`](crate::layout) lists its files.

pub(crate) mod files;
mod peers;
mod survey;
mod wrong_path;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_core::start::{self, Answers, Configured, Decision, Files, Flags, Refusal};
use quorate_core::wal;
use quorate_protocol::types::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

pub use self::files::write;
use self::files::{parse, read, toml_of};
use self::peers::read_peers;
pub use self::survey::{survey, survey_unlocked};
pub use self::wrong_path::require_data_dir;
pub use super::dir_error::DataDirError;
use super::dir_error::failed;
use super::locks::{self, Lock, lock_to_read, take};
use super::restoring::{self, Restoring};

/// The format of a new directory. Its node may join a cluster that can still go back to 0.9.0.
const FIRST_FORMAT: u64 = quorate_state::feature_levels::FLOOR;
/// The newest format that this version reads. A directory's format rises with the highest level
/// that its log has used.
const FORMAT: u64 = quorate_state::feature_levels::LEVEL;
/// Ids stay below 2^53, so that every client can represent them exactly.
const MOST: u64 = (1 << 53) - 1;
const UNKNOWN_OWNER: wal::Identity =
    wal::Identity { cluster: ClusterId(0), node: NodeId(0), incarnation: 0 };

/// The node that wants to open a directory.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The cluster's name.
    pub cluster_name: String,
    /// The cluster's id; used only if the directory is new.
    pub cluster_id: ClusterId,
    /// The node.
    pub node: NodeId,
    /// Whether the node joins an existing cluster; used only if the directory is new.
    pub joins: bool,
}

/// An opened directory. The lock is held until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    peers: BTreeMap<String, u64>,
    _lock: Arc<Lock>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Identity {
    format: u64,
    cluster: String,
    cluster_id: ClusterId,
    node: u64,
    incarnation: u64,
    /// Whether the log's first entry has ever been durable.
    #[serde(default)]
    initialized: bool,
    /// Whether the node joined an existing cluster.
    #[serde(default)]
    joined: bool,
    /// See [`DataDir::bootstrapped_at`]; in seconds of Unix time.
    #[serde(rename = "founded", default, skip_serializing_if = "Option::is_none")]
    bootstrapped_at: Option<u64>,
    /// See [`DataDir::restored_history`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored_history: Option<u64>,
    /// See [`DataDir::former_cluster`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former_cluster: Option<ClusterId>,
    /// See [`DataDir::store`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    store: Option<u64>,
}

impl DataDir {
    /// Opens a node's directory, creating it if needed.
    ///
    /// # Errors
    /// If the directory is in use, belongs to another node, is damaged, or cannot be accessed.
    pub fn open(path: &Path, wanted: &Wanted) -> Result<Self, DataDirError> {
        let lock = Arc::new(take(path)?);
        // The caller has decided before it had the lock.
        check(survey(path)?, wanted)?;
        restoring::settle(path).map_err(|error| failed("write", path, error))?;
        let bootstrapped_at =
            UNIX_EPOCH.elapsed().ok().filter(|_| !wanted.joins).map(|it| it.as_secs());
        Self::of(path, wanted, bootstrapped_at, lock)
            .inspect(|_| super::permissions::protect_all(path))
    }

    /// Opens one of the directories of a restore as a new data directory.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open_for(
        restore: &Restoring,
        path: &Path,
        wanted: &Wanted,
    ) -> Result<Self, DataDirError> {
        let lock = restore.lock_of(path).map_err(|error| failed("lock", path, error))?;
        Self::of(path, wanted, None, lock)
    }

    fn of(
        path: &Path,
        wanted: &Wanted,
        bootstrapped_at: Option<u64>,
        lock: Arc<Lock>,
    ) -> Result<Self, DataDirError> {
        let identity = match read(&path.join("identity.toml"))? {
            Some(text) => parse(path, "identity.toml", &text)?,
            None => first_identity(path, wanted, bootstrapped_at)?,
        };
        Ok(Self { path: path.to_owned(), identity, peers: read_peers(path)?, _lock: lock })
    }

    /// Where the directory is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The cluster's id, as recorded when the directory was created.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.identity.cluster_id
    }

    /// The random number that this disk was given when it was new.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.identity.incarnation
    }

    /// The owner that this directory's log must name.
    #[must_use]
    pub fn log_owner(&self) -> wal::Identity {
        let Identity { cluster_id: cluster, incarnation, .. } = self.identity;
        wal::Identity { cluster, node: self.node(), incarnation }
    }

    /// Whether the log has ever had an entry. If so, an empty log means that data was lost.
    #[must_use]
    pub fn initialized(&self) -> bool {
        self.identity.initialized
    }

    /// Notes that the log's first entry is durable.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn set_initialized(&mut self) -> Result<(), DataDirError> {
        self.identity.initialized = true;
        self.save_identity()
    }

    /// The hash of the history that this node was restored with, if it had one.
    #[must_use]
    pub fn restored_history(&self) -> Option<u64> {
        self.identity.restored_history
    }

    /// Durably records the hash of the restored history, unless a hash is already recorded.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn set_restored_history(&mut self, hash: u64) -> Result<(), DataDirError> {
        if self.identity.restored_history.is_some() {
            return Ok(());
        }
        self.identity.restored_history = Some(hash & MOST);
        self.save_identity()
    }

    /// The cluster that this node has left by etcd's `--force-new-cluster`.
    #[must_use]
    pub fn former_cluster(&self) -> Option<ClusterId> {
        self.identity.former_cluster
    }

    /// Durably records that cluster.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn set_former_cluster(&mut self, cluster: ClusterId) -> Result<(), DataDirError> {
        self.identity.former_cluster = Some(cluster);
        self.save_identity()
    }

    pub(crate) fn into_lock(self) -> Arc<Lock> {
        self._lock
    }

    fn save_identity(&self) -> Result<(), DataDirError> {
        write(&self.path, "identity.toml", &toml_of(&self.identity))
            .map_err(|error| failed("write", &self.path.join("identity.toml"), error))
    }

    /// Makes the directory new again; the caller has checked that it holds no data. A crash at
    /// any point leaves a directory that a node can start on.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn discard(mut self) -> io::Result<()> {
        unless_missing(std::fs::remove_file(self.path.join("applied")))?;
        self.identity.initialized = false;
        write(&self.path, "identity.toml", &toml_of(&self.identity))?;
        // The checkpoint stays: it is empty, and names no cluster.
        let discarded = self.path.join("log.discarded");
        unless_missing(std::fs::remove_dir_all(&discarded))?;
        unless_missing(std::fs::rename(self.path.join("log"), &discarded))?;
        unless_missing(std::fs::remove_file(self.path.join("peers.toml")))?;
        File::open(&self.path)?.sync_all()?;
        unless_missing(std::fs::remove_dir_all(&discarded))?;
        std::fs::remove_file(self.path.join("identity.toml"))
    }

    /// Whether the node joined an existing cluster instead of bootstrapping one.
    #[must_use]
    pub fn joined(&self) -> bool {
        self.identity.joined
    }

    /// When the node began to bootstrap a cluster in this directory. `None` if it has joined or was
    /// restored, or if the stored identity lacks this field.
    #[must_use]
    pub fn bootstrapped_at(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_secs(self.identity.bootstrapped_at?))
    }

    /// The members' [common level](quorate_core::feature_levels::Levels::common). If it cannot be
    /// read it is 0, which is always safe.
    #[must_use]
    pub fn level(&self) -> u64 {
        let text = std::fs::read_to_string(self.path.join("level")).unwrap_or_default();
        text.trim().parse().unwrap_or(0)
    }

    /// Durably records the members' common level.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn remember_level(&self, level: u64) -> io::Result<()> {
        write(&self.path, "level", &format!("{level}\n"))
    }

    /// The lowest level that a version of Quorate needs to open this directory.
    #[must_use]
    pub fn required_level(&self) -> u64 {
        self.identity.format
    }

    /// Makes versions below this level refuse the directory.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn require_level(&mut self, level: u64) -> io::Result<()> {
        if level <= self.identity.format {
            return Ok(());
        }
        self.identity.format = level;
        write(&self.path, "identity.toml", &toml_of(&self.identity))
    }

    /// Locks an existing directory and reads its identity, whichever node it belongs to. The disk may
    /// be read-only.
    ///
    /// # Errors
    /// If it is not a data directory, or is damaged, in use or unreadable.
    pub fn look(path: &Path) -> Result<Self, DataDirError> {
        require_data_dir(path)?;
        let restore = restoring::interrupted(path).map_err(|error| failed("read", path, error))?;
        if let Some(restore) = restore {
            return Err(DataDirError::Refused(Refusal::interrupted(&restore)));
        }
        let identity: Identity = match read(&path.join("identity.toml"))? {
            Some(text) => parse(path, "identity.toml", &text)?,
            None => return Err(wrong_path::without_identity(path)),
        };
        start::check_format(&path.to_string_lossy(), identity.format)
            .map_err(DataDirError::Refused)?;
        Self::locked_to_read(path, identity)
    }

    /// Like [`look`](Self::look), for a directory whose identity is lost. The log's segments may
    /// still name the owner, but not the cluster. `None` if there is no log and no checkpoint.
    ///
    /// # Errors
    /// If the directory is in use.
    pub fn look_without_identity(path: &Path) -> Result<Option<Self>, DataDirError> {
        if super::log_engines::kept_in(path).is_none() && !path.join("state/db").exists() {
            return Ok(None);
        }
        let owner = wal::owner(&super::disk::Disk::read_only(path)).unwrap_or(UNKNOWN_OWNER);
        let identity = Identity {
            format: FORMAT,
            cluster: "unknown".to_owned(),
            cluster_id: owner.cluster,
            node: owner.node.0,
            incarnation: owner.incarnation,
            initialized: true,
            joined: false,
            bootstrapped_at: None,
            restored_history: None,
            former_cluster: None,
            store: None,
        };
        Self::locked_to_read(path, identity).map(Some)
    }

    pub(crate) fn has_known_owner(&self) -> bool {
        self.log_owner() != UNKNOWN_OWNER
    }

    fn locked_to_read(path: &Path, identity: Identity) -> Result<Self, DataDirError> {
        let lock = Arc::new(lock_to_read(path)?);
        Ok(Self { path: path.to_owned(), identity, peers: BTreeMap::new(), _lock: lock })
    }

    /// The cluster's name.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.identity.cluster
    }

    /// The node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId(self.identity.node)
    }

    /// Whether a directory belongs to the given node and cluster. Works while it is in use.
    #[must_use]
    pub fn is_of(path: &Path, wanted: &Wanted) -> bool {
        let Ok(Some(text)) = read(&path.join("identity.toml")) else { return false };
        parse(path, "identity.toml", &text).is_ok_and(|identity: Identity| {
            (identity.node, identity.cluster_id.0) == (wanted.node.0, wanted.cluster_id.0 & MOST)
        })
    }

    /// Checks, as [`Self::open`] does, that a directory in use belongs to `wanted`. Returns the
    /// incarnation in it.
    ///
    /// # Errors
    /// If a node could not open the directory.
    pub fn verify(path: &Path, wanted: &Wanted) -> Result<Option<u64>, DataDirError> {
        let files = survey(path)?;
        let incarnation = match &files.identity {
            start::Identity::New | start::Identity::Lost => return Ok(None),
            start::Identity::Damaged(_) => None,
            start::Identity::Of(owner) => Some(owner.incarnation),
        };
        // The file `outlived` refuses the next start, but the directory is still this node's.
        check(Files { fenced: None, ..files }, wanted).map(|()| incarnation)
    }

    /// Whether a directory does not belong to any node yet.
    #[must_use]
    pub fn is_new(path: &Path) -> bool {
        locks::is_new(path)
    }
}

fn first_identity(
    path: &Path,
    wanted: &Wanted,
    bootstrapped_at: Option<u64>,
) -> Result<Identity, DataDirError> {
    let mut random = [0; 8];
    getrandom::fill(&mut random).map_err(|error| {
        failed("read", Path::new("/dev/urandom"), io::Error::other(error.to_string()))
    })?;
    let identity = Identity {
        format: FIRST_FORMAT,
        cluster: wanted.cluster_name.clone(),
        cluster_id: ClusterId(wanted.cluster_id.0 & MOST),
        node: wanted.node.0,
        incarnation: u64::from_le_bytes(random) & MOST,
        initialized: false,
        joined: wanted.joins,
        bootstrapped_at,
        restored_history: None,
        former_cluster: None,
        store: None,
    };
    let written = write(path, "identity.toml", &toml_of(&identity));
    written.map_err(|error| failed("write", &path.join("identity.toml"), error))?;
    Ok(identity)
}

/// Fails if a start would refuse these files, whatever its other flags are.
fn check(files: Files, wanted: &Wanted) -> Result<(), DataDirError> {
    let cluster = wanted.cluster_name.clone();
    let node = Some(Configured { cluster, id: wanted.node, ..Configured::default() });
    // An unfinished first start is kept as it is.
    let files = Files { first_start: None, ..files };
    match start::decide(&files, &Flags { node, ..Flags::default() }, &Answers::default()) {
        Decision::Refuse(refusal) => Err(DataDirError::Refused(refusal)),
        _ => Ok(()),
    }
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
