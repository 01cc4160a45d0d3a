//! The commands that read and write keys.

pub mod bulk;
pub mod export;
pub mod history;
pub mod keys;
pub(crate) mod patterns;
pub mod range;
pub(crate) mod read_ahead;
pub mod txn;
pub mod watch;
