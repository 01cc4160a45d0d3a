//! Internal to Quorate: the state that its nodes replicate. It performs no I/O.
//!
//! * [`kv`]: the state machine, with its keys, revisions and sessions.
//! * [`watch`]: the watches of one node, and the events sent to them.
//! * [`fair_shares`]: how much of a resource one token may hold.
//! * [`feature_levels`]: which version can read a command.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub mod fair_shares;
pub mod feature_levels;
pub mod kv;
pub mod watch;
