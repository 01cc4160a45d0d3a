//! The test harness: starts clusters of real processes and injects faults into them.
//!
//! ```text
//!   Workload ──► client's proxy ──► node 1 ──► proxy 1→2 ──► node 2
//!      │                             │ LD_PRELOAD: disk and wall-clock faults
//!      ▼                             ▼
//!   history ──► judge            Nemesis: kill, pause, wipe, swap, and the rules of every proxy
//! ```
//!
//! * [`Cluster`] runs node processes from a generated configuration.
//! * [`Cluster::quorate`] runs a command and returns its exit code and output.
//! * [`proxy`] relays websocket frames, and delays, drops, duplicates, holds or corrupts them.
//! * [`disk`] makes a process's syncs and writes fail or wait, loses its unsynced writes, and shifts
//!   its wall clock.
//! * [`plan`] describes faults as data, and [`nemesis`] injects them.
//! * [`raw`] has misbehaving clients, and measures a process's memory.
//! * [`browser`] drives a real browser, for the web UI.
//! * [`workload`] runs clients, [`recorder`] keeps their answers, and [`judge`] checks them.
//! * [`grpc`] is a client of etcd's API, and [`etcd`] makes a workload's calls with it.
//! * [`json`] is a client of etcd's JSON API.
//! * [`heap`] counts the bytes that a node or a command has allocated.
//! * [`heavy`] has loads that keep a node busy for a long time.
//! * [`memory_hogs`] has clients that make a node hold memory.
//! * [`observer`] watches all keys and checks that no change is missed.
//! * [`history`] writes the recorded calls to a file, for independent checkers.
//!
//! The integration tests and the examples use this crate. The simulator injects the same faults in
//! one process and in virtual time. Only the simulator tears writes, and loses the names of files.
#![expect(
    clippy::missing_panics_doc,
    reason = "whatever cannot go on ends the test with the reason"
)]

pub mod browser;
mod cli;
pub mod cluster;
pub mod disk;
pub mod etcd;
pub mod freeze;
pub mod greedy;
pub mod grpc;
pub mod heap;
pub mod heavy;
pub mod history;
pub mod json;
pub mod judge;
pub mod ledger;
pub mod load;
mod memory;
pub mod memory_hogs;
pub mod mit_labs;
pub mod nemesis;
pub mod observer;
pub mod ops;
pub mod plan;
pub mod playground;
mod ports;
mod power;
pub mod raw;
pub mod recorder;
mod running;
mod signals;
mod wait;
pub mod workload;

pub use cli::{Finished, run, run_with_input, split};
pub use cluster::{Cluster, Setup, unique_name};
pub use ports::free_addresses;
pub use quorate_proxy as proxy;
pub use running::{Running, exit_code, signal};
pub use wait::{TIMEOUT, wait_for, wait_until};
