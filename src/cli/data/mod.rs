//! The commands that read and write keys.

pub mod changes;
mod delete_folder;
pub mod expiry;
pub mod export;
pub mod history;
pub mod import;
mod imported_items;
pub mod keys;
mod level;
pub(crate) mod pattern_hints;
pub mod range;
pub(crate) mod read_ahead;
pub mod txn;
pub mod watch;
mod watch_exec;
