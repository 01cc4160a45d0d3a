//! The `config.toml` that a node with etcd's flags keeps in its data directory, for other commands.
//!
//! Its list of members follows the cluster's, because `restore` bootstraps a cluster from it.
//! Comments at its top say where that list comes from. They are not keys, which a node would
//! refuse.

use std::cell::Cell;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_config::without_scheme;
use quorate_node::bootstrap::{FROM_FLAGS, is_from_flags};
use quorate_protocol::types::{ClusterId, Index, Member, MemberRole, Membership, NodeId};
use quorate_server::run::Probe;
use quorate_store::etcd_member_file;

use super::takeover::force_new_cluster;
use super::translation::Translation;
use crate::Error;
use crate::files::{self, LOCAL_CONFIG};

/// How often to look whether the node has started, or has its directory back.
const INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

const LISTED: &str = "# The members are those of --initial-cluster.";
const FOLLOWED: &str = "# The members of cluster ";
const ALSO_NAMED: &str = "# --initial-cluster names a peer at ";

/// Where a configuration's list of members comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A person wrote it.
    Written,
    /// `--print-config` took it from `--initial-cluster`.
    Listed,
    /// A running node saved it when its log ended at `index`. `members` is from [`describe`].
    Followed { cluster: ClusterId, index: Index, members: String },
    /// It is a default, or left from an earlier start. Stored data needs this too: a saved
    /// file may have no comment that names the list's origin.
    Unconfirmed,
}

impl Origin {
    pub(crate) fn of(file: &Path) -> Self {
        let text = read(file);
        let mut lines = text.lines();
        match (lines.next(), lines.next().unwrap_or_default()) {
            (Some(FROM_FLAGS), LISTED) => Self::Listed,
            (Some(FROM_FLAGS), line) => Self::followed(line).unwrap_or(Self::Unconfirmed),
            _ => Self::Written,
        }
    }

    fn followed(line: &str) -> Option<Self> {
        let (cluster, rest) = line.strip_prefix(FOLLOWED)?.split_once(" at entry ")?;
        let (index, members) = rest.split_once(": ")?;
        Some(Self::Followed {
            cluster: ClusterId(u64::from_str_radix(cluster, 16).ok()?),
            index: Index(index.parse().ok()?),
            members: members.to_owned(),
        })
    }
}

/// The comments at the top of the file. `named` has the other peers of `--initial-cluster`.
pub(super) fn heading(origin: &Origin, named: &[String]) -> String {
    let mut lines = vec![FROM_FLAGS.to_owned()];
    match origin {
        Origin::Listed => lines.push(LISTED.to_owned()),
        Origin::Followed { cluster, index, members } => {
            lines.push(format!("{FOLLOWED}{:016x} at entry {}: {members}", cluster.0, index.0));
            lines.extend(named.iter().map(|peer| format!("{ALSO_NAMED}{peer}")));
        }
        Origin::Written | Origin::Unconfirmed => {}
    }
    lines.join("\n")
}

/// The other peer addresses in the flags of the node that has saved this file.
pub fn named_peers(file: &Path) -> Vec<String> {
    read(file).lines().filter_map(|line| line.strip_prefix(ALSO_NAMED)).map(Into::into).collect()
}

/// The addresses at which the member in this directory listened at its last start.
pub(super) fn listening(data_dir: &Path) -> Vec<String> {
    let saved: toml::Table = read(&data_dir.join(LOCAL_CONFIG)).parse().unwrap_or_default();
    let node = saved.get("node").and_then(|nodes| nodes.get(0));
    let own = ["client", "peer"].into_iter().filter_map(|key| node?.get(key));
    let lists = saved.get("listen").and_then(toml::Value::as_table);
    let further = lists.into_iter().flat_map(|it| it.values().filter_map(toml::Value::as_array));
    let all = own.chain(further.flatten()).filter_map(toml::Value::as_str);
    all.map(|address| without_scheme(address).1.to_owned()).collect()
}

/// Reading a pipe a second time could block forever.
fn read(file: &Path) -> String {
    file.is_file().then(|| std::fs::read_to_string(file).ok()).flatten().unwrap_or_default()
}

/// The members that a restore brings back: the voters, and the learners that have started and will
/// be promoted automatically. A member that never ran could cost the new cluster its quorum.
pub(crate) fn restorable(membership: &Membership) -> Vec<Member> {
    let counts = |member: &&Member| match member.role {
        MemberRole::Voter => true,
        MemberRole::Learner => member.client != member.peer,
        MemberRole::Standby | MemberRole::Leaving => false,
    };
    membership.members.iter().filter(counts).cloned().collect()
}

/// Lists members with their peer addresses.
pub fn describe(members: &[Member]) -> String {
    let describe = |it: &Member| {
        let role = if it.role == MemberRole::Standby { " (standby)" } else { "" };
        format!("n{} at {}{role}", it.id, it.peer)
    };
    members.iter().map(describe).collect::<Vec<_>>().join(", ")
}

/// What a node gets from etcd's flags, in addition to its configuration.
pub struct FromFlags {
    translation: Translation,
    has_force_flag: bool,
    is_marked: Cell<bool>,
    /// The membership in the file; `None` until the node knows one.
    saved: Option<Membership>,
}

impl FromFlags {
    pub(super) fn new(translation: Translation, has_force_flag: bool) -> Self {
        Self { translation, has_force_flag, is_marked: Cell::new(false), saved: None }
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.translation.bootstrap.id
    }

    /// Where the configuration is saved.
    pub fn config_file(&self) -> PathBuf {
        self.translation.data_dir.join(LOCAL_CONFIG)
    }

    /// The cluster that a new member joins.
    pub fn joins(&self) -> Option<ClusterId> {
        self.translation.bootstrap.joins
    }

    /// Saves the configuration that the node starts with, and closes the directory to etcd.
    ///
    /// # Errors
    /// If the use of `--force-new-cluster` cannot be recorded.
    pub fn save(&self) -> Result<(), Error> {
        let dir = &self.translation.data_dir;
        self.write(&self.translation.text());
        self.mark();
        force_new_cluster::remember(dir, self.has_force_flag)
            .map_err(|error| Error::file(&dir.to_string_lossy(), &error))
    }

    /// A failure is not fatal, because a node on a full disk must still run.
    fn mark(&self) {
        let dir = &self.translation.data_dir;
        match etcd_member_file::put(dir) {
            Ok(()) => self.is_marked.set(true),
            Err(error) => log::warn!(
                "node: cannot write {}/member, so etcd could start here: {error}",
                dir.display()
            ),
        }
    }

    /// Runs a node, and saves each change of its cluster's members.
    pub async fn follow_during<T>(mut self, probe: &Probe, node: impl Future<Output = T>) -> T {
        let ended = tokio::select! {
            ended = node => ended,
            never = self.follow(probe) => match never {},
        };
        self.update(probe);
        ended
    }

    async fn follow(&mut self, probe: &Probe) -> Infallible {
        loop {
            match (probe.changes_of_members(), probe.membership()) {
                (Some(mut changes), Some(_)) => {
                    self.update(probe);
                    drop(tokio::time::timeout(RETRY_INTERVAL, changes.changed()).await);
                }
                _ => tokio::time::sleep(INTERVAL).await,
            }
        }
    }

    /// Writes what is outdated, or could not be written before.
    fn update(&mut self, probe: &Probe) {
        let Some((cluster, index, membership)) = probe.membership() else { return };
        if !self.is_marked.get() {
            self.mark();
        }
        if membership.members.is_empty() || self.saved.as_ref() == Some(&membership) {
            return;
        }
        let bootstrap = &self.translation.bootstrap;
        let is_done =
            self.write(&self.translation.text_with(bootstrap, cluster, index, &membership));
        self.saved = is_done.then_some(membership);
    }

    /// Returns false after a failure. That is not fatal: a node on a full disk must still run.
    fn write(&self, text: &str) -> bool {
        let path = self.config_file();
        let name = path.display();
        // The file is not synced, so a power cut may leave it empty.
        if path.metadata().is_ok_and(|file| file.len() > 0) && !is_from_flags(&path) {
            log::warn!(
                "node: {name} was not generated from etcd's flags, so it is not overwritten"
            );
            return true;
        }
        files::replace(&path, text.as_bytes())
            .inspect_err(|error| {
                log::warn!("node: cannot save {name} for other commands: {error}");
            })
            .is_ok()
    }
}
