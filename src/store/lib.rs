//! Internal to Quorate: the only crate that accesses a node's files.
//!
//! [`log_engines`] opens the log, which is kept either in segment files ([`quorate_core::wal`] on
//! top of [`disk`]) or in sled ([`sled_log`]). [`checkpoint`] stores the state, and [`values`] its
//! large values. [`startup_check`] reads all of them before a start changes any. [`layout`] lists
//! the files.

#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod applied_watermark;
pub mod auth_recovery;
pub mod checkpoint;
pub mod damaged_checkpoints;
pub mod data_dir;
mod dir_error;
pub mod disk;
pub mod etcd_member_file;
pub mod fault_injection;
pub mod first_start;
mod inodes;
pub mod layout;
pub mod locks;
pub mod log_engines;
pub mod log_scrub;
mod old_formats;
pub mod open_file_check;
pub mod ownership;
pub mod permissions;
pub mod quarantine;
pub mod replacing;
pub mod restoring;
pub mod salvage;
pub mod scratch_copy;
mod sled_db;
mod sled_files;
mod sled_format;
pub mod sled_log;
mod sled_repair;
pub mod sled_scrub;
mod sled_watermark;
pub mod space;
pub mod startup_check;
pub mod sync_time;
#[cfg(test)]
mod tests;
pub mod values;

pub use sled_db::expects_panics;
