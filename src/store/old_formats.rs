//! What a data directory may contain although this version never writes it. Stored data needs all of
//! this: without it, such a directory is refused or misread.
//!
//! Where a stored form only lacks a later part, its own decoder reads it:
//!
//! | file | what it may lack | reader |
//! |---|---|---|
//! | `applied` | the fourth word of a slot | [`applied_watermark`](crate::applied_watermark) |
//! | `identity.toml` | the store id, the time of the bootstrap | [`data_dir`](crate::data_dir) |
//! | `peers.toml` | the checksum | the same |
//! | `state/values/*` | the locator after a long value | [`values`](crate::values) |

use std::path::{Path, PathBuf};

/// A list of damaged segments in a database's directory. It is only valid for that `db` file.
pub(crate) const DAMAGE_SEEN: &str = "damage-seen";

/// `DIR.restoring`, which an interrupted restore may have left next to `dir`. A node that missed it
/// would bootstrap an empty cluster in place of the restored one.
pub(crate) fn restoring_beside(dir: &Path) -> PathBuf {
    // Drop any trailing slash.
    let dir: PathBuf = dir.components().collect();
    let mut name = dir.into_os_string();
    name.push(".restoring");
    PathBuf::from(name)
}
