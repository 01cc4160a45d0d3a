//! The commands that run, show and manage a cluster.

pub mod certs;
pub mod checkpoints;
pub mod configuration;
pub mod events;
pub(crate) mod machine_folders;
pub mod members;
mod new_machines;
pub mod node;
mod only_copy;
pub mod playground;
pub mod run_all_nodes;
pub mod run_as_etcd;
pub mod status;
pub mod tokens;
pub mod top;
