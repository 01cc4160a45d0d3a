//! What a benchmark is asked to do.

use quorate_client::Consistency;

/// The flags of `quorate bench`, not yet validated.
#[derive(Clone, Debug)]
pub struct Options {
    /// What to measure.
    pub what: Operation,
    /// The number of clients, each with its own connection and session.
    pub clients: usize,
    /// With `watch`: the total number of watchers. Clients are added as needed.
    pub watchers: usize,
    /// The most requests in flight, across all clients.
    pub outstanding: usize,
    /// The number of distinct keys.
    pub keys: u64,
    /// The size of a key.
    pub key_bytes: usize,
    /// How the key of each request is chosen.
    pub distribution: Distribution,
    /// The size of a value; with `append`, of the appended bytes.
    pub value_bytes: usize,
    /// With `mixed`: the percentage of requests that are reads.
    pub reads: u32,
    /// With `get` and `mixed`: how fresh reads must be.
    pub consistency: Consistency,
    /// How long to measure.
    pub seconds: u64,
    /// How long the load runs before it is measured.
    pub warm_up: u64,
    /// Write every key once before the warm-up.
    pub prefill: bool,
    /// Send requests at this rate without waiting for answers (open loop). By default each answer
    /// triggers the next request, and `watch` writes 100 times per second.
    pub rate: Option<u64>,
    /// With `--rate`: how the requests are spread over time.
    pub arrivals: Arrivals,
}

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes.
    Put,
    /// Reads.
    Get,
    /// Reads and writes.
    Mixed,
    /// Appends to a value.
    Append,
    /// Writes that are conditional on the revision this client saw last.
    Cas,
    /// Transactions with one revision check and two writes.
    Txn,
    /// Delivery of events from one writer to many watchers of a prefix.
    Watch,
}

/// How the key of each request is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distribution {
    /// Every key is equally likely.
    Uniform,
    /// A few keys get most requests (exponent 0.99, as in YCSB).
    Zipf,
    /// Each key in turn, starting over after the last.
    Sequential,
}

/// How the requests of an open loop are spread over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrivals {
    /// At regular intervals.
    Constant,
    /// At random intervals, like requests from many independent users.
    Poisson,
}

impl Operation {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Mixed => "mixed",
            Self::Append => "append",
            Self::Cas => "cas",
            Self::Txn => "txn",
            Self::Watch => "watch",
        }
    }
}

impl Distribution {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Zipf => "zipf",
            Self::Sequential => "sequential",
        }
    }
}

impl Arrivals {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Constant => "constant",
            Self::Poisson => "poisson",
        }
    }
}
