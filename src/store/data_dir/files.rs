//! Reads and replaces the small text files of a data directory.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::dir_error::{DataDirError, failed};
use crate::inodes::with_reserve;

pub(super) fn read(path: &Path) -> Result<Option<String>, DataDirError> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(DataDirError::Damaged {
            path: path.parent().unwrap_or(path).display().to_string(),
            what: format!("{} is not text", path.file_name().unwrap_or_default().display()),
        }),
        Err(error) => Err(failed("read", path, error)),
    }
}

pub(super) fn parse<T: for<'a> Deserialize<'a>>(
    dir: &Path,
    name: &str,
    text: &str,
) -> Result<T, DataDirError> {
    toml::from_str(text).map_err(|error| DataDirError::Damaged {
        path: dir.display().to_string(),
        what: format!("{name} cannot be read: {}", error.message()),
    })
}

pub(super) fn toml_of<T: Serialize>(value: &T) -> String {
    toml::to_string(value).unwrap_or_default()
}

/// Replaces a small file atomically: a crash leaves either the old or the new content.
///
/// # Errors
/// Any I/O error.
pub fn write(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let new = dir.join(format!("{name}.new"));
    let path = dir.join(name);
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = with_reserve(&new, || options.open(&new))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    std::fs::rename(&new, &path)?;
    File::open(dir)?.sync_all()
}
