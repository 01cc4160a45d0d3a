//! Rebuilds the state from the data directory of a node that survived its cluster.

use std::path::Path;

use bytes::Bytes;
use quorate_core::file_consistency::StartupCheck;
use quorate_node::last_heard::known_archives;
use quorate_protocol::types::Index;
use quorate_state::kv::backup::Head;
use quorate_state::kv::{Flaw, StateMachine};
use quorate_store::data_dir::{DataDir, DataDirError};
use quorate_store::quarantine;
use quorate_store::salvage::{Rebuilt, Salvage, salvage};

use crate::offline::offline;
use crate::{Cause, Error, Frontend};

mod longest_log;

pub use longest_log::{NodeReport, OtherNodes};

/// The contents of a backup that is made from a data directory.
pub struct Recovered {
    /// The state after the last entry that could be applied.
    pub state: StateMachine,
    /// The backup's head.
    pub head: Head,
    /// How many entries were applied to the checkpoint.
    pub entries: u64,
    /// What the node had and the state lacks; empty if nothing.
    pub missing: String,
}

/// Applies the node's whole log to its checkpoint. This includes entries
/// that may not have been committed, because losing an acknowledged write would be worse.
///
/// # Errors
/// If the directory holds no state, or one of the `others` has a longer log.
pub fn recover(
    frontend: &dyn Frontend,
    dir: &Path,
    data: &DataDir,
    others: Option<&OtherNodes<'_>>,
) -> Result<Recovered, Error> {
    let found = offline(frontend, data, salvage)?;
    require_state(dir, &found)?;
    if let Some(others) = others {
        longest_log::require(frontend, dir, others, data, &found.best)?;
    }
    if let Some(damage) = damage(&found.startup_check) {
        frontend.warn(&damage);
    }
    let missing = missing(dir, &found);
    let Rebuilt { state, from, to, lost_keys, flaws } = found.best;
    let lost = lost_keys.iter().map(|key| format!("the value of {} is lost", quoted(key)));
    flaws.iter().filter_map(warning).chain(lost).for_each(|text| frontend.warn(&text));
    let store = state.store();
    let state = state.nameless();
    let entries = to.index.0 - from.0;
    let head = state.backup_head(data.cluster(), data.cluster_id(), env!("CARGO_PKG_VERSION"));
    let head = Head { archives: known_archives(dir), store, ..head };
    Ok(Recovered { state, head, entries, missing })
}

fn quoted(key: &Bytes) -> String {
    str::from_utf8(key).map_or_else(|_| format!("{key:?}"), |it| format!("{it:?}"))
}

/// Names the keys that a flaw concerns.
fn warning(flaw: &Flaw) -> Option<String> {
    match flaw {
        Flaw::Corrected(key) => Some(format!("a flipped bit of {} was corrected", quoted(key))),
        Flaw::Unreadable(after, before) => {
            let after = after.as_ref().map_or_else(|| "the start".to_owned(), quoted);
            let before = before.as_ref().map_or_else(|| "the end".to_owned(), quoted);
            Some(format!("the checkpoint's keys between {after} and {before} cannot be read"))
        }
        Flaw::MissingKeys(_) | Flaw::MissingSessions | Flaw::WrongHash => None,
    }
}

/// What a flaw has cost.
fn loss(flaw: &Flaw) -> Option<String> {
    let later = "so later writes that depend on them may have had another outcome";
    match flaw {
        Flaw::Corrected(_) | Flaw::Unreadable(..) => None,
        Flaw::MissingKeys(count) => Some(format!("the checkpoint lacks {count} keys, {later}")),
        Flaw::MissingSessions => Some(format!("the checkpoint lacks sessions or leases, {later}")),
        Flaw::WrongHash => {
            Some("a key, a session or a lease in it is wrong, and nothing shows which".to_owned())
        }
    }
}

/// Opens a directory for reading, even if its identity is damaged.
///
/// # Errors
/// If it is in use, or is not a node's directory.
pub fn open(frontend: &dyn Frontend, dir: &Path) -> Result<DataDir, DataDirError> {
    match DataDir::look(dir) {
        Err(error @ DataDirError::Damaged { .. }) => {
            let data = DataDir::look_without_identity(dir)?.ok_or(error)?;
            frontend.warn("identity.toml is damaged, so the cluster's name is unknown");
            Ok(data)
        }
        other => other,
    }
}

pub(crate) fn require_state(dir: &Path, found: &Salvage) -> Result<(), Error> {
    let not_found = |text| Error::new(Cause::NoState, text);
    if found.best.to.index > Index(0) {
        return found.best.state.require_keys().map_err(|failure| not_found(failure.message));
    }
    Err(match damage(&found.startup_check) {
        None => not_found("there is no state in that directory".to_owned()),
        Some(damage) => damaged(format!(
            "{} cannot be recovered: {damage}. Both a usable checkpoint and the log's first entries \
             are missing, so nothing was written. Try another node's directory, or restore a backup",
            dir.display()
        )),
    })
}

fn damage(verdict: &StartupCheck) -> Option<String> {
    match verdict {
        StartupCheck::Start => None,
        StartupCheck::Repair { cause, .. } => Some(format!("the checkpoint is damaged: {cause}")),
        StartupCheck::Stop(damage) => Some(damage.to_string()),
    }
}

/// What the node had, and the backup lacks.
pub(crate) fn missing(dir: &Path, found: &Salvage) -> String {
    let Rebuilt { state, to, lost_keys, flaws, .. } = &found.best;
    let revision = state.revision().saturating_sub(lost_keys.len() as u64);
    let mut missing = Vec::new();
    if to.index < found.known {
        let more = if found.is_end_unknown { " or further" } else { "" };
        missing.push(format!(
            "the writes after revision {revision} are missing (entries {} to {}{more}), if those \
             entries held any",
            to.index.next(),
            found.known
        ));
    } else if found.is_end_unknown {
        missing.push(format!(
            "writes after revision {revision} (entry {}) may be missing: none is known, but the log \
             is too damaged to show where it ended",
            to.index
        ));
    }
    if !lost_keys.is_empty() {
        missing.push(format!("the keys named above are missing ({} in all)", lost_keys.len()));
    }
    missing.extend(flaws.iter().filter_map(loss));
    missing.extend(quarantine::objection(dir));
    missing.join(", and ")
}

fn damaged(text: String) -> Error {
    Error::new(Cause::Damaged, text)
}
