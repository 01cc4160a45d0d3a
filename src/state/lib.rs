//! Internal to Quorate: the state that its nodes replicate. It performs no I/O.
//!
//! * [`kv`]: the state machine, with its keys, revisions and sessions.
//! * [`watch`]: the watches of one node, and the events sent to them.
//! * [`shares`]: how much of a resource one token may hold.
//! * [`levels`]: which version can read a command.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub mod kv;
pub mod levels;
pub mod shares;
pub mod watch;
