//! The commands for locks, elections and leases.

mod holders;
pub mod lease;
pub mod lock;
