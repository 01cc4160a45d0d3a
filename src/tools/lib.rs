//! Internal to Quorate: the work behind the operator's larger commands.
//!
//! The tools are [`etcd_launcher`], [`migrate`], [`rollback`], [`restore`], [`recover`],
//! [`mod@bench`] and [`playground`]. The other modules are shared among them.
//!
//! A tool takes plain options, and returns its result or an [`Error`]. Warnings and progress go to
//! a [`Frontend`]. Quorate's arguments, its output, signal handlers and exit codes are in `src/cli`.

#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod backup_entries;
pub mod bench;
mod error;
pub mod etcd_launcher;
mod etcd_limits;
pub mod files;
mod frontend;
pub mod grpc;
pub mod http;
pub mod json_stream;
pub mod migrate;
pub mod offline;
pub mod playground;
pub mod recover;
pub mod restore;
pub mod rollback;
pub mod runtime;
pub mod text;

pub use error::{Cause, Error};
pub use frontend::Frontend;

/// The variable that tells `node --with-parent` the id of its parent, which may be gone before the
/// node can ask for it.
pub const PARENT_VARIABLE: &str = "QUORATE_PARENT_PROCESS";
