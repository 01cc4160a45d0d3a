//! Internal to Quorate: the only crate that accesses a node's files.
//!
//! [`logs`] opens the log, which is kept either in segment files ([`quorate_core::wal`] on top of
//! [`disk`]) or in sled ([`sled_log`]). [`checkpoint`] stores the state, and [`values`] its
//! large values. [`evidence`] reads all of them before a start changes any. [`layout`] lists
//! the files.

#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod aside;
pub mod checkpoint;
pub mod data_dir;
mod dir_error;
pub mod disk;
pub mod evidence;
pub mod first_start;
pub mod floor;
mod inodes;
pub mod layout;
pub mod locks;
pub mod logs;
pub mod marker;
pub mod presence;
pub mod private;
pub mod quarantine;
pub mod replacing;
pub mod restoring;
pub mod salvage;
mod sled_db;
mod sled_files;
mod sled_format;
pub mod sled_log;
mod sled_mend;
pub mod sled_scrub;
pub mod space;
pub mod sync_time;
#[cfg(test)]
mod tests;
pub mod token_request;
pub mod trial;
pub mod troubled;
pub mod values;
mod watermark;

pub use sled_db::expects_panics;
