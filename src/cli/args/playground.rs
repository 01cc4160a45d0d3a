//! The arguments of `playground`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_tools::playground::MAX_NODES;

/// The arguments of `playground`.
#[derive(Debug, Args)]
pub struct PlaygroundArgs {
    /// How many nodes to start
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=MAX_NODES))]
    pub nodes: u64,
    /// The first node's client port. The other nodes use the next ports, if those are free
    #[arg(long, default_value_t = 7_101, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    pub port: u16,
    /// Run the commands in this file, one per line, then exit
    #[arg(long, value_name = "FILE")]
    pub script: Option<PathBuf>,
    /// Inject random faults, and report how each one affected the clients
    #[arg(long, value_enum, conflicts_with = "script")]
    pub chaos: Option<Chaos>,
}

/// How often `--chaos` injects a fault.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Chaos {
    /// One fault every ten seconds
    Calm,
    /// One fault every three seconds
    Spicy,
}
