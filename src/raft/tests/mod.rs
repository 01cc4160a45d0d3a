//! Raft's tests: scenarios named after the claim that they check. They run on one scripted node
//! (`solo`) or on a deterministic cluster (`harness`). A claim that a golden script shows
//! (`tests/core/scripts`) is not repeated here, and random faults are left to the simulator.

mod blank;
mod bounds;
mod checks;
mod commits;
mod durability;
mod edges;
mod elections;
mod harness;
mod lagging;
mod learners;
mod leases;
mod loading;
mod log_model;
mod machine;
mod members;
mod memory;
mod moves;
mod narrow;
mod partitions;
mod priorities;
mod removal;
mod replication;
mod reported;
mod rest;
mod shortcuts;
mod slowness;
pub(crate) mod solo;
mod status;
mod stuck;
mod trust;
mod view;
mod went_back;
