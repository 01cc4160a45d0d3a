//! The work that a node does beside its requests. Each part has threads of its own, which may block.
//!
//! | module | job |
//! |---|---|
//! | `checkpoint` | CheckpointActor writes the state to disk |
//! | [`snapshot`] | SnapshotActor sends the state to followers that are far behind, and receives it |
//! | `metadata_actor` | MetadataActor writes the data directory's small files for Raft's thread |
//! | [`housekeeping`] | the checks, reloads and saves of every second |
//! | [`scrub`] | the slow check of the state's bytes, its rebuild, and the files of a quarantine |
//! | `repack_memory` | moves data out of nearly empty pages of memory |

pub(crate) mod checkpoint;
pub mod housekeeping;
pub(crate) mod metadata_actor;
pub(crate) mod repack_memory;
pub mod scrub;
pub mod snapshot;
