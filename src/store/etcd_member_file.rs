//! The file `member` in the directory of a node that runs in etcd's place.
//!
//! etcd needs a folder of that name, so it fails to start instead of serving an empty store. etcd's
//! runbooks remove, replace or copy that folder, and mean the whole store. So the marker has a random
//! number, and a second file that shows what has happened to it.

use std::io::{self, ErrorKind};
use std::path::Path;

use quorate_core::start::Member;

use crate::data_dir::files::write;
use crate::dir_error::{DataDirError, failed};
use crate::locks::is_new;

pub(crate) const NAME: &str = "member";
pub(crate) const MARKER_COPY: &str = "in-place-of-etcd";

const TEXT: &str = "This directory belongs to Quorate, and this file keeps etcd from starting here.\n\
    The data is in the other files. If you remove this one, the node starts without its data.\n";

/// What a data directory has under the name `member`.
pub(crate) fn find(dir: &Path) -> Result<Member, DataDirError> {
    look(dir).map_err(|error| failed("read", &dir.join(NAME), error))
}

fn look(dir: &Path) -> io::Result<Member> {
    // A link may lead to a disk that is not mounted yet.
    if dir.join(NAME).is_symlink() {
        dir.join(NAME).metadata()?;
    }
    if dir.join(NAME).is_dir() && has_files(&dir.join(NAME))? {
        return Ok(Member::Etcd);
    }
    Ok(match (read(&dir.join(NAME))?, read(&dir.join(MARKER_COPY))?) {
        (None, Some(_)) => Member::Removed,
        (Some(_), None) if is_new(dir) => Member::Foreign,
        (Some(marker), Some(marker_copy)) if marker != marker_copy => Member::Foreign,
        _ => Member::Usual,
    })
}

/// Marks a locked directory that has an identity, unless it is marked.
///
/// # Errors
/// Any I/O error.
pub fn put(dir: &Path) -> io::Result<()> {
    if dir.join(MARKER_COPY).try_exists()? {
        return Ok(());
    }
    if dir.join(NAME).is_dir() && !has_files(&dir.join(NAME))? {
        std::fs::remove_dir_all(dir.join(NAME))?;
    }
    let number = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let text = format!("{TEXT}{number:016x}\n");
    write(dir, NAME, &text)?;
    write(dir, MARKER_COPY, &text)
}

/// A file's text; `None` if there is no such file.
pub(crate) fn read(path: &Path) -> io::Result<Option<String>> {
    use ErrorKind::{IsADirectory, NotADirectory, NotFound};
    match std::fs::read(path) {
        Err(error) if matches!(error.kind(), NotFound | IsADirectory | NotADirectory) => Ok(None),
        read => Ok(Some(String::from_utf8_lossy(&read?).into_owned())),
    }
}

fn has_files(folder: &Path) -> io::Result<bool> {
    for entry in folder.read_dir()? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() || has_files(&entry.path())? {
            return Ok(true);
        }
    }
    Ok(false)
}
