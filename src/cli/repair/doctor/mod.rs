//! `doctor`: finds problems and suggests commands to fix them. It either inspects a data directory
//! offline, without changing it, or queries a running cluster.

mod access;
mod advice;
mod archives;
mod cluster;
mod directory;
mod findings;
mod metrics;
mod moved_members;
mod other_clusters;
mod settings;

pub use cluster::cluster;
pub use directory::directory;
