//! Reads and writes etcd's snapshots, as versions 3.4 to 3.7 have them.
//!
//! A snapshot is a bbolt file followed by its SHA-256. A member's `snap/db` is that file alone. These
//! buckets matter (`etcd:server/storage/schema/`):
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | a revision, and `t` for a removal | a `KeyValue` |
//! | `meta` | `scheduledCompactRev`, `finishedCompactRev` | a revision |
//! | `meta` | `consistent_index` | the last entry of the [`log`] that is known to be applied |
//! | `lease` | the id | the id and the time to live |
//! | `members` | the id | a member, as JSON |
//! | `auth`, `authUsers`, `authRoles` | a setting or a name | see `users.rs` |
//! | `quorate` | `own` | what a node adds for `quorate restore`; etcd ignores it |

mod bolt;
mod etcd_file;
pub mod log;
mod members;
mod scan;
mod schema;
#[cfg(test)]
mod tests;
mod users;
mod write;

pub use bolt::{Frozen, ReadAt, is_etcds};
pub use etcd_file::{EtcdFile, ttl_ms};
pub use members::StoredMember;
pub use scan::Scan;
pub use schema::{Own, version_of};
pub use users::{locks_out_root, permissions_of};
pub use write::snapshot;
