//! The scenarios of the labs of MIT's course 6.5840, ported to real processes.

mod kv;
mod raft;
mod snapshots;
