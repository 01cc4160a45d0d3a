//! The commands that read and write keys.

pub mod export;
pub mod history;
pub mod import;
pub mod keys;
mod level;
pub(crate) mod pattern_hints;
pub mod range;
pub(crate) mod read_ahead;
pub mod txn;
mod versions;
pub mod watch;
mod watch_exec;
