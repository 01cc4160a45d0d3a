//! Internal to Quorate: backups, continuous archives, S3 and encryption.
//!
//! | to find | look in |
//! |---|---|
//! | the format of a backup | `src/protocol/backup.rs`, since clients need it too; its records in `src/state/kv/snapshot/backup.rs` |
//! | the format of an archive, and its storage in a directory or S3 | [`archive`] |
//! | the format of etcd's snapshots | `src/etcd/file/`, which [`etcd_snapshot`] uses |
//! | reading any of the three | [`verified_source`] |
//! | writing an archive | [`archive::follow`] |
//!
//! The command line (`src/cli/repair/backup/`) calls this crate. It has the arguments, the requests
//! to nodes, the printing and the exit codes.

#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod archive;
pub mod compressed;
pub mod encryption;
mod error;
pub mod etcd_directory;
pub mod etcd_snapshot;
mod input;
pub mod keys;
pub mod label;
mod old_formats;
mod progress_callbacks;
pub mod rotation;
pub mod spool;
pub mod verified_source;

pub use error::{Cause, Error};
pub use input::{BackupInput, damaged};
pub use progress_callbacks::{Observer, Progress};
