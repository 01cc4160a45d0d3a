//! The commands that run, show and manage a cluster.

pub mod certs;
pub mod configuration;
#[path = "../../tools/etcd_launcher/mod.rs"]
pub mod etcd;
pub mod events;
pub mod launch;
pub mod members;
pub mod node;
#[path = "../../tools/playground/mod.rs"]
pub mod playground;
pub mod status;
pub mod tokens;
pub mod top;
