//! Internal to Quorate: what its clients and its nodes have in common. It performs no I/O.
//!
//! * [`types`]: ids, log entries, time and the membership.
//! * [`wire`]: the MessagePack protocol between clients and nodes.
//! * [`client`]: a client's session: ids, retries, failover.
//! * [`backup`]: the framing of a backup file.
//! * [`store`]: what a node needs from its disk.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub mod backup;
pub mod client;
pub mod hex;
pub mod membership;
pub mod quorum;
pub mod random;
pub mod store;
pub mod types;
pub mod wire;
