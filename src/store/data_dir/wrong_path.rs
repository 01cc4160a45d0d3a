//! Tells a path that is not a data directory from a directory that is damaged. The advice for damage
//! is to replace the node, which would throw away the healthy data beside a mistyped path.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::dir_error::DataDirError;
use crate::etcd_member_file::{MARKER_COPY, NAME};
use crate::layout::FENCED;
use crate::{applied_watermark, log_engines, restoring};

/// Where a takeover keeps etcd's files.
const KEPT_MEMBER: &str = "replaced-1/member";
/// Each of these has a rule of [the start](quorate_core::start), which explains it.
const MARKS: [&str; 4] = [NAME, MARKER_COPY, FENCED, "replacing"];
/// How many entries of a directory are searched for the one that was meant.
const MOST_ENTRIES: usize = 1_000;

/// Checks that a node, a restore or etcd has used this path.
///
/// # Errors
/// If none has. An unreadable directory passes, and fails when it is read.
pub fn require_data_dir(dir: &Path) -> Result<(), DataDirError> {
    let is_there = |name: &str| dir.join(name).symlink_metadata().is_ok();
    if is_there("identity.toml") || MARKS.into_iter().any(is_there) || restoring::is_marked(dir) {
        return Ok(());
    }
    let inside: Vec<PathBuf> = match dir.read_dir().map_err(|error| error.kind()) {
        Ok(entries) => entries.flatten().take(MOST_ENTRIES).map(|it| it.path()).collect(),
        Err(ErrorKind::NotFound) => return Err(wrong(dir, "it does not exist. Check the path")),
        Err(ErrorKind::NotADirectory) => return Err(wrong(dir, "it is a file. Check the path")),
        Err(_) => return Ok(()),
    };
    if let Some(kept) = interrupted_undo(dir, &inside) {
        let why = format!(
            "the undoing of a takeover was interrupted. Before you start etcd, run: mv {} {}",
            kept.display(),
            dir.join(NAME).display()
        );
        return Err(wrong(dir, &why));
    }
    if has_data(dir) {
        return Ok(());
    }
    let why = match inside.iter().filter(|it| it.join("identity.toml").exists()).min() {
        Some(meant) => format!("it has no node's files. Did you mean {}?", meant.display()),
        None => "it has no node's files. Check the path, and that its disk is mounted".to_owned(),
    };
    Err(wrong(dir, &why))
}

/// The error for a directory that has passed [`require_data_dir`], and has no identity.
pub(super) fn without_identity(dir: &Path) -> DataDirError {
    if has_data(dir) {
        let what = "a node has used it, but identity.toml, which names its owner, is missing";
        return DataDirError::Damaged { path: dir.display().to_string(), what: what.to_owned() };
    }
    match dir.join(NAME).join("snap/db").exists() {
        true => wrong(dir, "it holds etcd's data, which `quorate etcd` takes over"),
        false => wrong(dir, "it has no node's data"),
    }
}

/// A folder named `log` is not enough: `/var` has one.
fn has_data(dir: &Path) -> bool {
    log_engines::kept_in(dir).is_some()
        || applied_watermark::is_used(dir)
        || ["state/db", "peers.toml"].iter().any(|name| dir.join(name).exists())
}

/// etcd's files, if they have not been put back although the node's own were moved away.
fn interrupted_undo(dir: &Path, inside: &[PathBuf]) -> Option<PathBuf> {
    let is_of_undo = |it: &&PathBuf| {
        it.file_name().is_some_and(|name| name.to_string_lossy().starts_with("quorate-"))
    };
    let folders: Vec<&Path> = inside.iter().filter(is_of_undo).map(PathBuf::as_path).collect();
    folders.first()?;
    let mut places = [dir].into_iter().chain(folders).map(|it| it.join(KEPT_MEMBER));
    places.find(|it| it.join("snap/db").is_file())
}

fn wrong(dir: &Path, why: &str) -> DataDirError {
    DataDirError::WrongPath { path: dir.display().to_string(), why: why.to_owned() }
}
