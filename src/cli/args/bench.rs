//! The arguments of `bench` and `fsync`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_tools::text::waiting;

/// The arguments of `bench`.
#[derive(Clone, Debug, Args)]
pub struct BenchArgs {
    /// What to measure
    #[arg(value_enum)]
    pub what: BenchWhat,
    /// The number of clients, each with its own connection and session
    #[arg(long, default_value_t = 4)]
    pub clients: usize,
    /// With `watch`: the total number of watchers. Clients are added as needed
    #[arg(long, default_value_t = 1_000)]
    pub watchers: usize,
    /// The most requests in flight, across all clients
    #[arg(long, default_value_t = 256)]
    pub outstanding: usize,
    /// The number of distinct keys
    #[arg(long, default_value_t = 10_000)]
    pub keys: u64,
    /// The size of a key
    #[arg(long, default_value_t = 16, value_name = "BYTES")]
    pub key_bytes: usize,
    /// How the key of each request is chosen
    #[arg(long, value_enum, default_value_t = Distribution::Uniform)]
    pub distribution: Distribution,
    /// The size of a value; with `append`, of the appended bytes
    #[arg(long, default_value_t = 256, value_name = "BYTES")]
    pub value_bytes: usize,
    /// With `mixed`: the percentage of requests that are reads
    #[arg(long, default_value_t = 50, value_name = "PERCENT")]
    pub reads: u32,
    /// With `get` and `mixed`: how fresh reads must be
    #[arg(long, value_enum, default_value_t = BenchConsistency::Linearizable)]
    pub consistency: BenchConsistency,
    /// How long to measure
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// How long the load runs before it is measured
    #[arg(long, default_value = "1s", value_name = "TIME", value_parser = whole_seconds)]
    pub warm_up: u64,
    /// Write every key once before the warm-up
    #[arg(long)]
    pub prefill: bool,
    /// Send requests at this rate without waiting for answers (open loop). By default each answer
    /// triggers the next request, and `watch` writes 100 times per second
    #[arg(long, value_name = "PER_SECOND")]
    pub rate: Option<u64>,
    /// With `--rate`: how the requests are spread over time
    #[arg(long, value_enum, default_value_t = Arrivals::Constant)]
    pub arrivals: Arrivals,
    /// Compare with the JSON that an earlier run of the same kind printed
    #[arg(long, value_name = "OLD.json")]
    pub compare: Option<PathBuf>,
    /// The directory in which to measure this machine's fsync time [default: the temporary
    /// directory]
    #[arg(long, value_name = "DIR")]
    pub fsync_in: Option<PathBuf>,
}

fn whole_seconds(word: &str) -> Result<u64, String> {
    let time = Some(waiting(word)?).filter(|millis| millis.is_multiple_of(1_000));
    time.map(|millis| millis / 1_000).ok_or_else(|| "the time must be whole seconds".to_owned())
}

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BenchWhat {
    /// Writes
    Put,
    /// Reads
    Get,
    /// Reads and writes
    Mixed,
    /// Appends to a value
    Append,
    /// Writes that are conditional on the revision this client saw last
    Cas,
    /// Transactions with one revision check and two writes
    Txn,
    /// Delivery of events from one writer to many watchers of a prefix
    Watch,
}

/// How the key of each request is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Distribution {
    /// Every key is equally likely
    Uniform,
    /// A few keys get most requests (exponent 0.99, as in YCSB)
    Zipf,
    /// Each key in turn, starting over after the last
    Sequential,
}

/// How fresh reads must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BenchConsistency {
    /// Up to date, confirmed by a quorum
    Linearizable,
    /// Up to date, using the leader's read lease if the cluster allows it
    Lease,
    /// The node's local data, which may be out of date
    Stale,
}

/// How the requests of an open loop are spread over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Arrivals {
    /// At regular intervals
    Constant,
    /// At random intervals, like requests from many independent users
    Poisson,
}

/// The arguments of `fsync`.
#[derive(Debug, Args)]
pub struct FsyncArgs {
    /// A directory on the disk to measure
    pub directory: PathBuf,
    /// How many syncs to time in each of the two measurements
    #[arg(long, default_value_t = 1_000)]
    pub count: u32,
}
