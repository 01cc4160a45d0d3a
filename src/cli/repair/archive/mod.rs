//! The archive of `backup follow`: bases, which are backups, and the committed log between them.
//!
//! ```text
//! node ─► follow ─► storage: a directory, or S3 ─► catalog: the names ─► replay ─► a state
//! ```
//!
//! The names of the files say which moments they cover, so only reading a moment needs a private
//! key. No file is ever changed. `docs/storage.md` describes the format.

mod catalog;
pub(crate) mod follow;
pub(crate) mod inspect;
mod label;
mod names;
mod reader;
pub(crate) mod replay;
mod storage;
#[cfg(test)]
mod tests;

use std::path::Path;

/// Whether a command's argument names an archive, and not a single file.
pub(crate) fn is_archive(path: &Path) -> bool {
    path.is_dir() || storage::is_url(path)
}
