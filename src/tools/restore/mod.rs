//! Creates the data directories of a new cluster from a backup, an archive, or one of etcd's files.

use std::path::Path;

use quorate_backup::BackupInput;
use quorate_backup::etcd_snapshot::Snapshot;
use quorate_backup::verified_source::Verified;
use quorate_config::{Config, Node};
use quorate_node::bootstrap::lock_if_unused;
use quorate_node::settings::quota_bytes;
use quorate_protocol::types::{ClusterId, Member, Membership};
use quorate_state::kv::{Jump, Outline, longest_jump};
use quorate_store::data_dir::{DataDir, DataDirError, Wanted};
use quorate_store::ownership::{Owner, act_as_owner};
use quorate_store::restoring::{self, Restoring};
use rustix::process::geteuid;

use self::check_members::MemberEvidence;
use self::write_data_dir::{fill, new_cluster_id, nothing_restored};
use crate::etcd_limits::check_fits;
use crate::offline::unusable;
use crate::text::escape;
use crate::{Error, Frontend};

pub use self::access_report::{AccessReport, Admitted};

mod access_report;
mod check_members;
pub(crate) mod write_data_dir;

/// What to restore, and how. The switches are the flags of `quorate restore`.
pub struct Options<'a> {
    /// The backup.
    pub source: BackupInput<'a>,
    /// The file that the configuration comes from.
    pub config_file: &'a Path,
    /// One node bootstraps the cluster, whatever members the backup has.
    pub single_node: bool,
    /// The old cluster took no write after the backup, so the revision and the history are kept.
    pub planned_move: bool,
    /// etcd may have taken writes after the backup.
    pub after_loss: bool,
    /// How far the revision rises, instead of to the clock.
    pub revision_jump: Option<u64>,
    /// The backup's tokens are left out.
    pub without_tokens: bool,
}

/// The new cluster.
pub struct Restored {
    /// Its id.
    pub cluster: ClusterId,
    /// Its members.
    pub members: Vec<Member>,
    /// Its first state.
    pub state: Outline,
    /// Whether it has the backup's history.
    pub has_history: bool,
    /// How its revision rises.
    pub jump: Jump,
    /// Who may use it.
    pub access: AccessReport,
}

/// Fills the directories of these nodes.
///
/// # Errors
/// If the backup is damaged, the members are in doubt, a directory is not empty, or a write fails.
pub fn restore(
    frontend: &dyn Frontend,
    config: &Config,
    mut nodes: Vec<&Node>,
    options: &Options<'_>,
) -> Result<Restored, Error> {
    act_as_their_owner(frontend, &nodes)?;
    let again = nodes.iter().any(|node| restoring::is_marked(&node.data_dir));
    if !again {
        nodes.iter().try_for_each(|node| must_be_free(node))?;
    }
    let first_dir = nodes.first().map_or(Path::new("."), |node| &node.data_dir);
    let asked = if options.planned_move { Some(0) } else { options.revision_jump };
    let history_bytes = if asked == Some(0) { config.storage.history_bytes } else { 0 };

    let (backup, state, access) =
        Verified::read_to_restore(frontend, &options.source, first_dir, history_bytes)?;
    let membership = new_members(frontend, options, config, &backup, &state)?;
    let members = membership.members.clone();
    let jump = jump(asked, state.summary().revision)?;
    if let Some(snapshot) = backup.of_etcd() {
        check_etcds(frontend, options, config, snapshot, &state)?;
    }
    let state = match jump {
        Jump::By(0) => state.continued(membership),
        Jump::By(_) | Jump::ToClock => state.restored(membership, jump),
    };
    let at_moment = state.access().clone();
    let state =
        if options.without_tokens { state.without_tokens() } else { state.with_access(access) };
    let access = AccessReport::new(config, &at_moment, state.access());

    let history = (backup.has_history() && jump == Jump::By(0)).then_some(history_bytes);
    let cluster = new_cluster_id(&config.cluster.name, &backup.head, &state, history);
    for archive in &backup.head.archives {
        frontend.note(&format!(
            "the new cluster expects `quorate backup follow` to go on in {}. If it shall not, run \
             `quorate backup forget` once the nodes run",
            escape(archive.name.as_bytes())
        ));
    }

    if again {
        // Skip directories that the interrupted restore finished: a node may be using them by now.
        nodes.retain(|node| {
            let is_free = restoring::is_free(&node.data_dir).unwrap_or(false);
            is_free || !DataDir::is_of(&node.data_dir, &wanted(config, node, cluster))
        });
        nodes.iter().try_for_each(|node| must_be_free(node))?;
    }
    if !nodes.is_empty() {
        fill_all(config, &nodes, cluster, backup, &state)?;
    }
    Ok(Restored { cluster, members, state, has_history: history.is_some(), jump, access })
}

/// sled's threads serve all directories, so one process can write as one user only.
fn act_as_their_owner(frontend: &dyn Frontend, nodes: &[&Node]) -> Result<(), Error> {
    let Some((first, others)) = nodes.split_first() else { return Ok(()) };
    let user = |node: &Node| Owner::of_new_files(&node.data_dir).map(|it| it.user);
    if geteuid().is_root()
        && let Some(other) = others.iter().find(|it| user(it) != user(first))
    {
        return Err(Error::usage(format!(
            "{} and {} belong to different users: restore one node at a time, with --id. Nothing \
             was written",
            first.data_dir.display(),
            other.data_dir.display()
        )));
    }
    if let Some(text) = act_as_owner(&first.data_dir) {
        frontend.warn(&text);
    }
    Ok(())
}

fn new_members(
    frontend: &dyn Frontend,
    options: &Options<'_>,
    config: &Config,
    backup: &Verified<'_>,
    state: &Outline,
) -> Result<Membership, Error> {
    let old = backup.membership(state);
    let evidence = MemberEvidence::new(config, options.config_file, &backup.head, old);
    if !options.single_node {
        evidence.check()?;
    }
    if let Some(text) = evidence.warning() {
        frontend.warn(&text);
    }
    Ok(evidence.new_members())
}

/// Checks that a file from etcd fits, and that the operator has chosen whether to keep its revision.
fn check_etcds(
    frontend: &dyn Frontend,
    options: &Options<'_>,
    config: &Config,
    snapshot: &Snapshot,
    state: &Outline,
) -> Result<(), Error> {
    let limits = [config.limits.key_bytes, config.limits.value_bytes, quota_bytes(config)];
    check_fits(snapshot, state, limits)?;
    if !options.planned_move && !options.after_loss && options.revision_jump.is_none() {
        return Err(Error::usage(format!(
            "this file comes from etcd, at revision {}. If etcd took no write after that, add \
             --planned-move: clients then continue where they were. If it did, or you are not \
             sure, add --after-loss: the revision rises, and clients read everything again. \
             Nothing was written",
            state.summary().revision
        )));
    }
    if options.planned_move && !snapshot.file.has_checksum {
        let text = "a member's db lacks the last writes if the member was killed or lagged: check that \
                    the revision below is etcd's last one before you start the nodes";
        frontend.warn(text);
    }
    Ok(())
}

/// The rise from the backup's revision that `--revision-jump` asks for.
fn jump(asked: Option<u64>, revision: u64) -> Result<Jump, Error> {
    let longest = longest_jump(revision);
    match asked {
        None => Ok(Jump::ToClock),
        Some(jump) if jump <= longest => Ok(Jump::By(jump)),
        Some(jump) => Err(Error::usage(format!(
            "--revision-jump is {jump}, and must be at most {longest} for this backup: some \
             clients cannot hold a higher revision exactly"
        ))),
    }
}

fn must_be_free(node: &Node) -> Result<(), Error> {
    let dir = &node.data_dir;
    match restoring::is_free(dir) {
        Ok(true) => Ok(()),
        Ok(false) if lock_if_unused(node).is_some() => Ok(()),
        Ok(false) => Err(unusable(&DataDirError::NotEmpty { path: dir.display().to_string() })),
        Err(error) => Err(Error::file(&dir.to_string_lossy(), &error)),
    }
}

fn wanted(config: &Config, node: &Node, cluster_id: ClusterId) -> Wanted {
    let cluster_name = config.cluster.name.clone();
    Wanted { cluster_name, cluster_id, node: node.id, joins: false }
}

/// Fills either all of the nodes' directories or none, so that a subset cannot start as a cluster.
fn fill_all(
    config: &Config,
    nodes: &[&Node],
    cluster: ClusterId,
    backup: Verified<'_>,
    state: &Outline,
) -> Result<(), Error> {
    for node in nodes {
        if let Some(_lock) = lock_if_unused(node) {
            restoring::mark_as_free(&node.data_dir).map_err(|error| nothing_restored(&error))?;
        }
    }
    let dirs: Vec<&Path> = nodes.iter().map(|node| node.data_dir.as_path()).collect();
    let restoring = Restoring::begin(&dirs).map_err(|error| unusable(&error))?;
    for node in nodes {
        let data = DataDir::open_for(&restoring, &node.data_dir, &wanted(config, node, cluster));
        fill(config, &mut data.map_err(|error| unusable(&error))?, &backup, state)?;
    }
    // Freeing a large spool is slow. Do it first, so that the command exits right after it finishes
    // the restore and an interruption leaves no doubt.
    drop(backup);
    restoring.finish().map_err(|error| nothing_restored(&error))
}
