//! `doctor`: finds problems and suggests commands to fix them. It either inspects a data directory
//! offline, without changing it, or queries a running cluster.

use std::io::ErrorKind;
use std::path::Path;

use quorate_core::kv::StateMachine;
use quorate_core::raft::Boot;
use quorate_core::store::StoreError;
use quorate_core::types::{Entry, Index, Position};
use quorate_core::wal::{Identity, Recovered};
use quorate_node::boot::is_lost;
use serde_json::json;

pub(super) use self::copy::Copied;
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit};
use crate::store::aside;
use crate::store::checkpoint::{CheckpointError, SledCheckpoints};
use crate::store::data_dir::DataDir;
use crate::store::logs;

mod cluster;
mod copy;
mod findings;
mod metrics;
mod moved;

pub use cluster::cluster;
use findings::Findings;

/// Runs `quorate doctor DIRECTORY`.
///
/// # Errors
/// Exit code 76 if the directory is damaged, and 73 if a node is using it. Also any other error
/// that would prevent a node from starting on it.
pub fn directory(common: &Common, path: &Path) -> Result<(), Failed> {
    let mut findings = Findings::new(common);
    let data = DataDir::look(path)
        .map_err(|error| Failed::new(error.exit_code(), "data_directory", error.to_string()))?;
    let node = data.node();
    let incarnation = data.incarnation();
    findings.note(format_args!(
        "directory   node {node} of cluster \"{}\" ({:x}), incarnation {incarnation:x}: ok",
        data.cluster(),
        data.cluster_id()
    ))?;
    let had_log = logs::kept_in(path).is_some();
    let mut boot = Boot::default();
    match inspect_log(path, data.log_owner())? {
        Ok(found) => {
            let torn = found.torn.map_or(String::new(), |torn| {
                format!(
                    "; a torn tail at byte {} of {}, which the next start removes",
                    torn.offset, torn.path
                )
            });
            boot.hard_state = found.hard_state;
            boot.base = found.base;
            boot.entries = found.entries;
            findings.note(format_args!(
                "log         {} entries after {}, up to {}; term {}: ok{torn}",
                boot.entries.len(),
                boot.base,
                boot.last(),
                boot.hard_state.term
            ))?;
            if is_lost(&data, had_log, boot.last() == Position::default()) {
                findings.problems.push(format!(
                    "the log is empty, but it held entries before: this node does not start, because it would vote as if it had never voted. Keep {} for inspection and run: quorate member replace {node}. In a cluster of one: restore a backup with quorate restore",
                    path.display()
                ));
            }
        }
        Err(error) => {
            findings.note(format_args!("log         {error}"))?;
            findings.problems.push(format!(
                "the log is damaged: this node must not start, because it could vote on a shortened log. Keep {} for inspection and run: quorate member replace {node}. In a cluster of one: restore a backup with quorate restore",
                path.display()
            ));
        }
    }
    let state = report_checkpoint(&mut findings, path)?;
    boot.state = state.unwrap_or_default();
    if state.is_some() && boot.state.index < boot.base.index {
        if let Some(aside) = usable_checkpoint_aside(path, boot.base.index)? {
            findings
                .problems
                .push(format!("{aside} holds the state: start the node, which will use it again"));
        } else if findings.problems.is_empty() {
            findings.problems.push(format!(
                "the checkpoint ends at {} and the log begins after {}: start the node, which gets the state from its leader. In a cluster of one: try quorate recover, or else restore a backup",
                boot.state, boot.base
            ));
        }
    }
    let details = json!({
        "node": node, "cluster": data.cluster(), "cluster_id": data.cluster_id(),
        "last_index": boot.last().index, "checkpoint_index": boot.state.index,
    });
    findings.finish(details, "nothing is wrong with it", exit::DAMAGED)
}

/// Returns the position up to which the checkpoint is usable, or `None` if it was not checked.
fn report_checkpoint(findings: &mut Findings, path: &Path) -> Result<Option<Position>, Failed> {
    match inspect_checkpoint(path, "state")? {
        Inspection::Done(Ok(Some(state))) => {
            let position = state.position();
            let summary = state.summary();
            findings.note(format_args!(
                "checkpoint  {} keys as of {position}, revision {}, state hash {:016x}: ok",
                summary.keys, summary.revision, summary.hash
            ))?;
            findings.problems.extend(state.history().lost_before().map(|first| format!(
                "old values are damaged: the node starts and has all keys, but its history begins at revision {first}. Check the disk"
            )));
            return Ok(Some(position));
        }
        Inspection::Done(Ok(None)) => findings.note("checkpoint  none yet")?,
        Inspection::Done(Err(what)) => {
            findings.note(format_args!("checkpoint  {what}"))?;
            findings.problems.push("the checkpoint is damaged: start the node, which moves it aside and gets the state from its leader, unless it can repair it from its own log. In a cluster of one: try quorate recover".to_owned());
        }
        Inspection::Skipped(why) => {
            return findings.note(format_args!("checkpoint  not checked: {why}")).map(|()| None);
        }
    }
    Ok(Some(Position::default()))
}

/// Reports an I/O error, which does not imply that the data is damaged.
fn disk_error(error: &dyn std::fmt::Display) -> Failed {
    Failed::new(exit::DISK, "disk", format!("disk error: {error}. The rest was not checked"))
}

/// Reads the log; the inner error describes damage. A sled log is copied before it is opened.
pub(super) fn inspect_log(
    path: &Path,
    owner: Identity,
) -> Result<Result<Recovered, StoreError>, Failed> {
    let home = logs::kept_in(path);
    let found = match home {
        None => Ok(Recovered::default()),
        Some("sled") => {
            let copied = Copied::of(path, "log").map_err(|error| disk_error(&error))?;
            logs::inspect(copied.path(), owner)
        }
        Some(_) => logs::inspect(path, owner),
    };
    match found {
        Err(error @ StoreError::Io { .. }) => Err(disk_error(&error)),
        found => Ok(found),
    }
}

/// The last entry in a stopped node's log; the inner error describes damage.
pub(super) fn end_of_log(
    path: &Path,
    data: &DataDir,
) -> Result<Result<Position, StoreError>, Failed> {
    let end = |log: Recovered| log.entries.last().map_or(log.base, Entry::position);
    Ok(inspect_log(path, data.log_owner())?.map(end))
}

/// The result of inspecting a checkpoint.
enum Inspection {
    Done(Result<Option<Box<StateMachine>>, String>),
    /// The checkpoint was not inspected, for this reason.
    Skipped(String),
}

/// Finds an intact checkpoint that was moved aside and reaches at least index `least`.
fn usable_checkpoint_aside(path: &Path, least: Index) -> Result<Option<String>, Failed> {
    for aside in aside::found(&path.join("state")) {
        let name = aside.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if let Inspection::Done(Ok(Some(state))) = inspect_checkpoint(path, &name)?
            && state.applied() >= least
        {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Opens a copy of the checkpoint of that name.
fn inspect_checkpoint(path: &Path, name: &str) -> Result<Inspection, Failed> {
    if !path.join(name).exists() {
        return Ok(Inspection::Done(Ok(None)));
    }
    let copied = match Copied::of(path, name) {
        Ok(copied) => copied,
        Err(error) if error.kind() == ErrorKind::StorageFull => {
            return Ok(Inspection::Skipped(error.to_string()));
        }
        Err(error) => return Err(disk_error(&error)),
    };
    let opened = SledCheckpoints::open(&copied.path().join(name), 64 << 20);
    match opened {
        Ok((_store, state)) => {
            // Verify the history here, while the copy's files still exist.
            _ = state.as_ref().map(|state| state.history().verify_from(0));
            Ok(Inspection::Done(Ok(state.map(Box::new))))
        }
        Err(CheckpointError::Damaged { what, .. }) => {
            let text =
                format!("the checkpoint in {} cannot be used: {what}", path.join(name).display());
            Ok(Inspection::Done(Err(text)))
        }
        Err(CheckpointError::Store(error @ StoreError::Io { .. })) => Err(disk_error(&error)),
        Err(CheckpointError::Store(error)) => Ok(Inspection::Done(Err(error.to_string()))),
    }
}
