//! The cluster stays correct and available while processes, links, disks and clocks fail.

mod failover;
mod low_bandwidth;
mod mit_labs;
mod partial_partitions;
mod single_faults;
