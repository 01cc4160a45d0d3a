//! The commands for locks, elections, queues and leases.

mod holders;
pub mod lease;
pub mod lock;
pub mod queue;
