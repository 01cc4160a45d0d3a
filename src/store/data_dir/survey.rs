//! Reads a data directory into the value from which [a start is decided](quorate_core::start).

use std::path::Path;

use quorate_core::start::{Files, FirstStart, Identity, Member, Owner};
use quorate_protocol::types::NodeId;

use super::files::{parse, read};
use super::peers::read_peers;
use crate::dir_error::{DataDirError, failed};
use crate::first_start::FirstStartFile;
use crate::layout::{FENCED, FORCE_FLAG_SEEN};
use crate::{applied_watermark, etcd_member_file, locks, log_engines, replacing, restoring};

/// Like [`survey`], for a process that has not locked the directory: it looks for one that has.
///
/// # Errors
/// If the directory cannot be read.
pub fn survey_unlocked(dir: &Path) -> Result<Files, DataDirError> {
    Ok(Files { holder: locks::holder(dir), ..survey(dir)? })
}

/// Reads the small files, and changes none. The directory may be missing, or in use.
///
/// # Errors
/// If the directory cannot be read. Damage is not an error, but part of the result.
pub fn survey(dir: &Path) -> Result<Files, DataDirError> {
    let restore = restoring::interrupted(dir).map_err(|error| failed("read", dir, error))?;
    let first_start = FirstStartFile::of(dir);
    Ok(Files {
        path: dir.display().to_string(),
        identity: or_damage(identity(dir))?.unwrap_or_else(Identity::Damaged),
        peers_damage: or_damage(read_peers(dir))?.err(),
        has_log: dir.join("log").exists(),
        engine: log_engines::kept_in(dir).map(str::to_owned),
        first_start: first_start.exists().then(|| FirstStart {
            was_refused: first_start.read().is_ok_and(|refused_by| !refused_by.is_empty()),
        }),
        fenced: std::fs::read_to_string(dir.join(FENCED)).ok(),
        restore,
        member: match etcd_member_file::find(dir) {
            Err(error) if error.is_shortage() => return Err(error),
            found => found.unwrap_or_else(|error| Member::Unreadable(error.to_string())),
        },
        is_switching: replacing::is_unfinished(dir),
        had_force_flag: dir.join(FORCE_FLAG_SEEN).exists(),
        ..Files::default()
    })
}

fn identity(dir: &Path) -> Result<Identity, DataDirError> {
    let Some(text) = read(&dir.join("identity.toml"))? else {
        let is_used = dir.join("log").exists()
            || dir.join("peers.toml").exists()
            || applied_watermark::is_used(dir);
        return Ok(if is_used { Identity::Lost } else { Identity::New });
    };
    let super::Identity { cluster, cluster_id, node, incarnation, format, .. } =
        parse(dir, "identity.toml", &text)?;
    Ok(Identity::Of(Owner { cluster, cluster_id, node: NodeId(node), incarnation, format }))
}

/// Separates a description of damage from the errors that say nothing about a file's contents.
fn or_damage<T>(result: Result<T, DataDirError>) -> Result<Result<T, String>, DataDirError> {
    match result {
        Err(DataDirError::Damaged { what, .. }) => Ok(Err(what)),
        other => other.map(Ok),
    }
}
