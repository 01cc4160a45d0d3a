//! Raft's tests: scenarios named after the claim that they check, all on one [`rig`]. A claim that a
//! golden script shows (`tests/core/scripts`) is not repeated here, and random faults are left to the
//! simulator.

mod blank;
mod bounds;
mod commits;
mod durability;
mod edges;
mod elections;
mod lagging;
mod learners;
mod leases;
mod loading;
mod log_model;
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
pub(crate) mod rig;
mod rules;
mod shortcuts;
mod slowness;
mod status;
mod stuck;
mod trust;
mod went_back;
