//! The commands that run, show and manage a cluster.

pub mod certs;
pub mod configuration;
pub mod etcd;
pub mod events;
pub mod launch;
pub mod members;
pub mod node;
pub mod playground;
pub mod status;
pub mod tokens;
pub mod top;
