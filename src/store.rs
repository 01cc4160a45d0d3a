//! The disk: the only place that touches files of a node.
//!
//! [`logs`] opens the log, which writes its segments itself ([`quorate_core::wal`]), over the files that
//! [`disk`] gives it; or keeps it in sled ([`sled_log`]). [`checkpoint`] keeps the state.

pub mod aside;
pub mod checkpoint;
pub mod copy;
pub mod data_dir;
pub mod disk;
pub mod first_start;
pub mod logs;
pub mod restoring;
mod sled_db;
mod sled_files;
pub mod sled_log;
pub mod space;
pub mod sync_time;
#[cfg(test)]
mod tests;
pub mod troubled;
mod watermark;
