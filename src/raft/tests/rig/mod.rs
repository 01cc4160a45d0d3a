//! The rig of Raft's unit tests. [`Solo`] drives one node, whose messages the test writes.
//! [`Cluster`] gives several nodes disks and a network, and checks them after every event.

mod checks;
mod cluster;
mod machine;
mod solo;
mod view;

pub(crate) use checks::Outcome;
pub(crate) use cluster::{Cluster, Packet, foreign};
pub(crate) use solo::{Solo, at, messages, received};
