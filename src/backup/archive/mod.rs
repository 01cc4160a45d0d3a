//! The archive of `backup follow`: bases, which are backups, and the committed log between them.
//!
//! ```text
//! node ─► follow ─► storage: a directory, or S3 ─► catalog: the names ─► replay ─► a state
//! ```
//!
//! The names of the files say which moments they cover, so only reading a moment needs a private
//! key. No file is ever changed.
//!
//! # The format
//!
//! `src/backup/README.md` describes it. Nodes send bases and logs as they are stored here, so those two
//! encodings are in crates that nodes use.
//!
//! | part | defined in |
//! |---|---|
//! | `archive.json` | `manifest.rs` |
//! | the names of all other files | `file_names.rs` |
//! | a `.base` | `src/protocol/backup.rs` |
//! | a `.log` | `src/core/log_feed.rs` |
//! | the ending `.age` | [`crate::encryption`] |

mod catalog;
pub mod changes;
mod checksum;
mod file_names;
pub mod follow;
pub mod inspect;
mod manifest;
mod pruning;
mod reader;
pub(crate) mod replay;
mod restore_point;
mod revocations;
mod storage;
#[cfg(test)]
mod tests;
mod time_lookup;
mod verify;

use std::path::Path;

pub use file_names::Moment;
pub use restore_point::Goal;

/// Whether a command's argument names an archive, and not a single file.
#[must_use]
pub fn is_archive(path: &Path) -> bool {
    path.is_dir() || storage::is_url(path)
}
