//! The commands for locks, elections and leases.

pub mod lease;
pub mod lock;
