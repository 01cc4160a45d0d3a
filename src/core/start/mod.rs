//! Decides what a node does at its start. **Each rule that refuses a data directory is in this file,
//! with its message.**
//!
//! [`decide`] takes the files, the flags and the peers' answers. If it says `Read`, `Wait` or
//! `Prepare`, the caller does that and asks again, until it gets one of the other decisions. Both
//! launchers do so. `doctor` and a running node ask too, but change nothing.
//!
//! ```text
//! etcd's `member` ──► a restore, the lock, `outlived`, the identity ──► etcd's flags ──► the first start
//!   take over                          refuse                        force, or refuse     found, or join
//!                                  ──► the owner and the engine ──► the log and the checkpoint
//!                                              refuse                 start, repair, or refuse
//! ```
//!
//! What comes after the decision is left out. A bootstrap member [waits for the other
//! ones](crate::bootstrap), the members of a takeover must agree, and a peer may refuse a node that
//! has started. The [startup check](crate::file_consistency) of the log and the checkpoint is an
//! input.

use std::fmt;

use quorate_protocol::store::StoreError;
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_state::feature_levels::LEVEL;

pub use self::inputs::{
    Answers, Configured, EtcdFlags, EtcdLog, Files, FirstStart, Flags, Holder, Identity,
    InterruptedRestore, Member, MemberWithData, Owner, Part, PeerQuestion, RunningCluster,
};
use crate::file_consistency::{LogDamage, StartupCheck};

mod inputs;
#[cfg(test)]
mod tests;

/// What a node does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Start from the data in the directory.
    Start,
    /// Move the checkpoint aside, and start from the log.
    Repair {
        /// What is wrong with the checkpoint.
        cause: String,
        /// Whether the state must come from a leader, because the log is trimmed.
        needs_leader: bool,
    },
    /// Bootstrap a cluster with the listed members.
    Bootstrap,
    /// Join this cluster, without data.
    Join(ClusterId),
    /// Make a store from etcd's data, together with the other members.
    TakeOver {
        /// Whether the node does so alone, because of `--force-new-cluster`.
        is_forced: bool,
    },
    /// Make the node the only member of a new cluster, with its own data.
    Force,
    /// Read more of the directory, and decide again.
    Read(Part),
    /// Wait for the peers' answer, and decide again.
    Wait(PeerQuestion),
    /// Change the directory, read it anew, and decide again.
    Prepare(Step),
    /// Exit, and change nothing.
    Refuse(Refusal),
}

/// A change of the directory that precedes a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Move the remaining files of an interrupted switch to a new store.
    FinishSwitch,
    /// Move the store into a folder `replaced-N`. etcd's runbooks remove `member` to empty a node.
    SetDataAside,
    /// Write this text into `outlived`. A supervisor restarts the node, and one day the member with
    /// the data will be down.
    RecordFenced(String),
    /// Remove `outlived`: the node has no data, and now joins its cluster.
    ForgetFenced,
    /// Remove the identity and the log of a first start that has stored nothing.
    Discard,
}

/// Why a node does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The rule that applies.
    pub cause: Cause,
    /// What is wrong, and what to do.
    pub message: String,
}

/// The kinds of [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Another process uses the directory.
    InUse,
    /// A restore was interrupted.
    InterruptedRestore,
    /// The node's cluster has gone on without this data.
    Fenced,
    /// The directory has etcd's files, and this start cannot take them over.
    EtcdsFiles,
    /// The files belong to another node, cluster or directory.
    Foreign,
    /// A newer version has written the directory.
    Newer,
    /// The identity, or that of the peers, is damaged or lost.
    DamagedIdentity,
    /// The log is damaged, shortened or lost.
    DamagedLog,
    /// A file cannot be read.
    Unreadable,
    /// `storage.log` does not name the log's engine.
    OtherEngine,
    /// The cluster to join has another name.
    OtherCluster,
}

/// Decides what a node does next.
///
/// Each `check_` function below is a group of rules. It returns a decision, or `None` to leave that
/// to the next group.
#[must_use]
pub fn decide(files: &Files, flags: &Flags, answers: &Answers) -> Decision {
    if let Some(decision) = check_directory(files, flags) {
        return decision;
    }
    let owner = match owner(files) {
        Ok(owner) => owner,
        Err(refusal) => return refusal.into(),
    };
    if let Some(etcd) = flags.etcd
        && let Some(decision) = check_etcd_flags(files, etcd, flags.joins, answers)
    {
        return decision;
    }
    let Some(owner) = owner else { return without_data(files, flags, answers) };
    if let Some(node) = &flags.node
        && let Some(decision) = check_first_start(files, flags, answers, owner, node)
            .or_else(|| check_owner(files, owner, node))
    {
        return decision;
    }
    with_data(files, owner)
}

/// The rules that hold whoever owns the directory.
fn check_directory(files: &Files, flags: &Flags) -> Option<Decision> {
    let by_etcds_files = match flags.etcd {
        Some(etcd) => check_member(files, etcd),
        None => check_no_etcd(files),
    };
    by_etcds_files
        .or_else(|| check_restore(files.restore.as_ref()))
        .or_else(|| check_lock(files))
        .or_else(|| check_fenced(files, flags))
}

/// With etcd's flags, `member` stands for the whole store, as it does in etcd.
fn check_member(files: &Files, etcd: EtcdFlags) -> Option<Decision> {
    let path = &files.path;
    if files.is_switching {
        return check_lock(files).or(Some(Decision::Prepare(Step::FinishSwitch)));
    }
    match &files.member {
        Member::Usual => None,
        Member::Etcd => Some(take_over(files, etcd)),
        Member::Removed => check_lock(files).or(Some(Decision::Prepare(Step::SetDataAside))),
        Member::Foreign => Some(refuse(
            Cause::Foreign,
            format!(
                "{path}/member belongs to another data directory, and holds no data: Quorate's data \
                 is in the files beside it. Put that whole directory back; it may be \
                 {path}/replaced-N. No data was changed"
            ),
        )),
        Member::Unreadable(error) => Some(refuse(Cause::Unreadable, error.clone())),
    }
}

fn take_over(files: &Files, etcd: EtcdFlags) -> Decision {
    let path = &files.path;
    let Some(log) = &files.etcd_log else { return Decision::Read(Part::EtcdLog) };
    if log.first_file.is_none() {
        let text = format!(
            "etcd's log is not in {}, so its database may lack writes. Check --wal-dir. If the log is \
             lost, restore {path}/member/snap/db with `etcdutl snapshot restore --skip-hash-check`. \
             No data was changed",
            log.path
        );
        return refuse(Cause::EtcdsFiles, text);
    }
    let Some(is_restored) = files.is_restored_by_etcd else {
        return Decision::Read(Part::EtcdDatabase);
    };
    if let Identity::Damaged(what) = &files.identity {
        return Refusal::damaged(path, what).into();
    }
    if files.has_store() && !is_restored {
        let text = format!(
            "{path} has a store of Quorate, and etcd has run in {path}/member. To keep etcd's store, \
             move `identity.toml` away. To keep Quorate's, move `member` and `in-place-of-etcd` \
             away. No data was changed"
        );
        return refuse(Cause::EtcdsFiles, text);
    }
    Decision::TakeOver { is_forced: etcd.forces && !files.had_force_flag }
}

/// Keeps a node from starting empty beside etcd's data, or in the middle of a takeover.
fn check_no_etcd(files: &Files) -> Option<Decision> {
    let is_etcds = matches!(files.identity, Identity::New | Identity::Lost)
        && matches!(files.member, Member::Etcd | Member::Unreadable(_));
    if !is_etcds && !files.is_switching {
        return None;
    }
    let text = format!(
        "{} holds etcd's data. Nothing was changed. To take it over, start `quorate etcd` with \
         etcd's flags. To copy it to a node with a config.toml, see `quorate migrate --help`",
        files.path
    );
    Some(refuse(Cause::EtcdsFiles, text))
}

fn check_restore(restore: Option<&InterruptedRestore>) -> Option<Decision> {
    restore.map(|restore| Refusal::interrupted(restore).into())
}

fn check_lock(files: &Files) -> Option<Decision> {
    files.holder.as_ref().map(|holder| Refusal::in_use(&files.path, holder).into())
}

fn check_fenced(files: &Files, flags: &Flags) -> Option<Decision> {
    let why = files.fenced.as_ref()?;
    if flags.joins && matches!(files.identity, Identity::New) {
        return Some(Decision::Prepare(Step::ForgetFenced));
    }
    Some(refuse(Cause::Fenced, why.clone()))
}

/// `None` if the directory is new.
fn owner(files: &Files) -> Result<Option<&Owner>, Refusal> {
    match &files.identity {
        Identity::New => Ok(None),
        Identity::Lost => Err(Refusal::damaged(
            &files.path,
            "a node has used it, but identity.toml, which names its owner, is missing",
        )),
        Identity::Damaged(what) => Err(Refusal::damaged(&files.path, what)),
        Identity::Of(owner) => check_format(&files.path, owner.format).map(|()| Some(owner)),
    }
}

/// Checks that this version can read a directory.
///
/// # Errors
/// If its format is above this version's level.
pub fn check_format(path: &str, format: u64) -> Result<(), Refusal> {
    if format <= LEVEL {
        return Ok(());
    }
    let message = format!(
        "data directory {path} has format {format}, but this version reads {LEVEL}: run the newer \
         version"
    );
    Err(Refusal { cause: Cause::Newer, message })
}

fn check_etcd_flags(
    files: &Files,
    etcd: EtcdFlags,
    joins: bool,
    answers: &Answers,
) -> Option<Decision> {
    if files.has_store() {
        // etcd acts at every start with the flag, which splits a cluster that has grown again.
        return (etcd.forces && !files.had_force_flag).then_some(Decision::Force);
    }
    if etcd.has_wal_dir {
        let Some(log) = &files.etcd_log else { return Some(Decision::Read(Part::EtcdLog)) };
        if let Some(file) = &log.first_file {
            let text = format!(
                "{file} is a log of etcd, but the data directory is empty. Check --data-dir, or empty \
                 --wal-dir. No data was changed"
            );
            return Some(refuse(Cause::EtcdsFiles, text));
        }
    }
    if joins || !etcd.is_reachable {
        return None;
    }
    // A bootstrap member asks only the members that it lists, and recognizes only those that run
    // Quorate.
    let why = match &answers.member_with_data {
        None => return Some(Decision::Wait(PeerQuestion::MembersWithData)),
        Some(MemberWithData::NotFound) => return None,
        Some(MemberWithData::Caller(address)) => {
            bootstrapped_again(&format!("a member at {address}"))
        }
        Some(MemberWithData::Etcd(address)) => format!(
            "the member at {address} has etcd's data, and this one has none, so it does not \
             bootstrap an empty cluster. Put this member's directory back, or replace the member in \
             etcd, and then start Quorate on all members. To begin without any data, empty all data \
             directories"
        ),
    };
    Some(Decision::Prepare(Step::RecordFenced(why)))
}

/// The error for a node without data that `peer` takes for a member of its cluster.
#[must_use]
pub fn bootstrapped_again(peer: &str) -> String {
    format!(
        "{peer} belongs to this cluster, but this node has bootstrapped it again with an empty \
         data directory. Run `etcdctl member remove` and `member add` on another member, empty this \
         directory, and start this node with --initial-cluster-state existing. But if that member \
         belongs to another cluster and has a wrong peer URL, correct that, keep this directory, and \
         remove only its file `outlived`"
    )
}

/// What a node records in `outlived` when a leader has shown that its log went back.
#[must_use]
pub fn went_back(node: NodeId) -> String {
    format!(
        "the log of node {node} went back: it lacks writes that the node had acknowledged, so its \
         vote could lose them. Put back the directory that the node last ran on, or run `quorate \
         member replace {node}` and empty this one. If no other node has the data, see `quorate \
         recover --help`"
    )
}

fn without_data(files: &Files, flags: &Flags, answers: &Answers) -> Decision {
    let Some(joins) = joins(flags, answers, true) else {
        return Decision::Wait(PeerQuestion::ListedNodes);
    };
    if !joins {
        // A restore that was interrupted early has marked only some directories. The others would
        // form an empty cluster.
        return check_restore(files.restore_beside.as_ref()).unwrap_or(Decision::Bootstrap);
    }
    let Some(RunningCluster { address, name, id }) = &answers.cluster else {
        return Decision::Wait(PeerQuestion::ClusterToJoin);
    };
    if let Some(node) = flags.node.as_ref().filter(|node| node.cluster != *name) {
        let text = format!(
            "{address} belongs to cluster \"{name}\", and node {} is configured for \"{}\": make \
             cluster.name equal, or join another cluster",
            node.id, node.cluster
        );
        return refuse(Cause::OtherCluster, text);
    }
    Decision::Join(*id)
}

/// Whether the node is told to join a cluster, or has sought and found one. `None` until the
/// listed nodes have answered.
fn joins(flags: &Flags, answers: &Answers, may_seek: bool) -> Option<bool> {
    let seeks = may_seek && flags.node.as_ref().is_some_and(|node| node.seeks_cluster);
    if flags.joins || !seeks {
        return Some(flags.joins);
    }
    answers.is_cluster_running
}

/// Until a node has taken part in a cluster, it may start again with another list, or join.
fn check_first_start(
    files: &Files,
    flags: &Flags,
    answers: &Answers,
    owner: &Owner,
    node: &Configured,
) -> Option<Decision> {
    let first_start = files.first_start?;
    // A node that the others may have accepted seeks no other cluster, and keeps its directory.
    let Some(joins) = joins(flags, answers, first_start.was_refused) else {
        return Some(Decision::Wait(PeerQuestion::ListedNodes));
    };
    // With etcd's flags, the operator does not choose the id.
    let is_own = owner.node == node.id || flags.etcd.is_some();
    let is_outdated = is_own && (joins || owner.cluster_id != node.cluster_id);
    if !is_outdated {
        return None;
    }
    // Only the log is proof: a version that ignores `first-start` may have run here since.
    let Some(is_unused) = files.is_unused else { return Some(Decision::Read(Part::Term)) };
    is_unused.then_some(Decision::Prepare(Step::Discard))
}

fn check_owner(files: &Files, owner: &Owner, node: &Configured) -> Option<Decision> {
    if owner.node != node.id || owner.cluster != node.cluster {
        let text = format!(
            "data directory {} belongs to node {} of cluster \"{}\", not to node {} of cluster \
             \"{}\": check `data_dir` in the configuration, or --id",
            files.path, owner.node, owner.cluster, node.id, node.cluster
        );
        return Some(refuse(Cause::Foreign, text));
    }
    if let (Some(there), Some(wanted)) = (&files.engine, &node.engine)
        && there != wanted
    {
        let text = format!(
            "node {} keeps its log in {there}, and storage.log says {wanted}: set it back to \
             \"{there}\". A log cannot be converted; replace the node to change its storage",
            node.id
        );
        return Some(refuse(Cause::OtherEngine, text));
    }
    None
}

fn with_data(files: &Files, owner: &Owner) -> Decision {
    if let Some(what) = &files.peers_damage {
        return Refusal::damaged(&files.path, what).into();
    }
    let Some(check) = files.startup_check.clone() else { return Decision::Read(Part::Data) };
    match check {
        StartupCheck::Start => Decision::Start,
        StartupCheck::Repair { cause, needs_leader } => Decision::Repair { cause, needs_leader },
        StartupCheck::Stop(damage) => Refusal::of_log(&files.path, owner.node, &damage).into(),
    }
}

fn refuse(cause: Cause, message: String) -> Decision {
    Decision::Refuse(Refusal { cause, message })
}

/// The refusals that the commands which open a directory share with a start.
impl Refusal {
    /// Another process has locked the directory.
    #[must_use]
    pub fn in_use(path: &str, Holder { process, is_own_id }: &Holder) -> Self {
        let rest = if *is_own_id {
            ", which is this process's own id: a node is still running on it, in this program or in \
             another container. Stop that node, or give this one"
        } else {
            ": a node is already running on it. Stop that process, or give this node"
        };
        let message = format!(
            "data directory {path} is in use by process {process}{rest} a `data_dir` of its own"
        );
        Self { cause: Cause::InUse, message }
    }

    /// The directory has only part of a backup's data.
    #[must_use]
    pub fn interrupted(InterruptedRestore { path, leftover }: &InterruptedRestore) -> Self {
        let message = format!(
            "data directory {path} is incomplete: a restore was interrupted. Run the same restore \
             again, or remove {leftover} to start without the backup's data"
        );
        Self { cause: Cause::InterruptedRestore, message }
    }

    /// `what` is wrong with the node's identity, or with those of its peers.
    #[must_use]
    pub fn damaged(path: &str, what: &str) -> Self {
        let message = format!(
            "data directory {path} is damaged: {what}. Keep the directory. If the other nodes have a \
             leader, replace the node. Otherwise try quorate recover"
        );
        Self { cause: Cause::DamagedIdentity, message }
    }

    /// The log cannot be used.
    #[must_use]
    pub fn of_log(path: &str, node: NodeId, damage: &LogDamage) -> Self {
        let (cause, message) = match damage {
            LogDamage::Unreadable(StoreError::Io { .. }) => (
                Cause::Unreadable,
                format!(
                    "disk error: {damage}. Node {node} does not start; nothing was changed in {path}"
                ),
            ),
            LogDamage::Unreadable(StoreError::Foreign { .. }) => {
                (Cause::Foreign, format!("{damage}. Check `data_dir` in the configuration or --id"))
            }
            LogDamage::Unreadable(StoreError::Damaged { .. })
            | LogDamage::Lost
            | LogDamage::Shortened { .. } => (
                Cause::DamagedLog,
                format!(
                    "{damage}. Node {node} does not start, because it could vote on a shortened log. \
                     Keep {path}. If the other nodes have a leader, replace this node: `quorate \
                     member replace {node}`. Otherwise restore a backup, or save what is left: \
                     `quorate recover --from {path} --out FILE`"
                ),
            ),
        };
        Self { cause, message }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<Refusal> for Decision {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}

impl Decision {
    /// What keeps the next start from going on with the store in the directory. It is for those who
    /// only predict a start, and is `None` if nothing does, or if the directory has no store.
    #[must_use]
    pub fn obstacle(&self, files: &Files) -> Option<String> {
        let path = &files.path;
        match self {
            Self::Refuse(refusal) => Some(refusal.message.clone()),
            Self::Prepare(Step::SetDataAside) => Some(format!(
                "{path}/member was removed, so a start with etcd's flags moves the data aside and \
                 begins empty. To keep the data, run `cp {path}/in-place-of-etcd {path}/member`"
            )),
            Self::Prepare(Step::FinishSwitch) => Some(format!(
                "the switch to a new store in {path} is unfinished: start `quorate etcd`, which \
                 finishes it"
            )),
            Self::TakeOver { .. } | Self::Read(Part::EtcdLog | Part::EtcdDatabase) => {
                let has_both_stores = files.member == Member::Etcd && files.has_store();
                has_both_stores.then(|| {
                    format!(
                        "{path}/member holds etcd's data, so a start with etcd's flags does not use \
                         Quorate's store. To keep that, move `member` and `in-place-of-etcd` away"
                    )
                })
            }
            Self::Start
            | Self::Repair { .. }
            | Self::Bootstrap
            | Self::Join(_)
            | Self::Force
            | Self::Read(Part::Term | Part::Data)
            | Self::Wait(_)
            | Self::Prepare(Step::RecordFenced(_) | Step::ForgetFenced | Step::Discard) => None,
        }
    }
}
