//! A load generator for stores with simple protocols: a closed loop over plain sockets, with a
//! fixed number of requests in flight on each. It runs as a separate process, so that its CPU time
//! is measured separately.

mod gateway;
mod grpc;
mod nats;
mod prefixes;
mod resp;
mod zookeeper;

use std::io;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use quorate_raft::Random;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

pub(crate) use gateway::Gateway;
pub(crate) use grpc::Grpc;
pub(crate) use nats::Nats;
pub(crate) use prefixes::{PAGE_ENTRIES, Watchers, fill_list};
pub(crate) use resp::{Redis, Valkey};
pub(crate) use zookeeper::ZooKeeper;

use crate::KEYS;
use crate::process::used;
use crate::table::quantile;

/// An operation on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ask {
    /// Creates a key, for stores that need this before the first write.
    Create,
    Put,
    /// A linearizable read.
    Get,
    /// Reads the first page of what [`fill_list`] wrote. Only over gRPC.
    Page,
}

/// One store's protocol, on one connection.
pub(crate) trait Speaks: Default {
    async fn hello(&mut self, _: &mut Line) -> io::Result<()> {
        Ok(())
    }

    /// Buffers a request. Its answer will carry the slot number `place`.
    fn ask(&mut self, line: &mut Line, what: Ask, place: usize, key: u64);

    /// Reads one answer. Returns the slot of the request that it completes, if any.
    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>>;
}

/// A connection and its output buffer.
pub(crate) struct Line {
    input: BufReader<OwnedReadHalf>,
    output: OwnedWriteHalf,
    out: Vec<u8>,
}

impl Line {
    pub(crate) async fn to(address: &str) -> io::Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (input, output) = socket.into_split();
        Ok(Self { input: BufReader::with_capacity(1 << 16, input), output, out: vec![] })
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.output.write_all(&self.out).await?;
        self.out.clear();
        Ok(())
    }

    async fn bytes(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.input.read_exact(&mut bytes).await?;
        Ok(bytes)
    }
}

/// The value of a small put.
fn value() -> Vec<u8> {
    incompressible(256)
}

pub(crate) fn incompressible(bytes: usize) -> Vec<u8> {
    let mut chance = Random::new(7);
    (0..bytes).map(|_| u8::try_from(chance.below(256)).unwrap_or(0)).collect()
}

fn refused(said: impl Into<String>) -> io::Error {
    io::Error::other(said.into())
}

/// Creates all keys.
pub(crate) async fn fill<S: Speaks>(address: &str) -> io::Result<()> {
    const TOGETHER: u64 = 200;
    let mut line = Line::to(address).await?;
    let mut store = S::default();
    store.hello(&mut line).await?;
    for first in (0..KEYS).step_by(200) {
        (first..first + TOGETHER).for_each(|key| store.ask(&mut line, Ask::Create, 0, key));
        line.flush().await?;
        for _ in 0..TOGETHER {
            store.hear(&mut line).await?;
        }
    }
    Ok(())
}

/// Runs the load and returns the result in the format of `quorate bench --json`. The connections
/// take turns among `addresses`, which are separated by commas.
pub(crate) async fn load<S: Speaks>(
    addresses: &str,
    what: Ask,
    connections: usize,
    outstanding: usize,
    length: Duration,
) -> io::Result<Value> {
    let (cpu, _) = used(std::process::id());
    let until = Instant::now() + length;
    let depth = outstanding / connections;
    let addresses = addresses.split(',').cycle().take(connections);
    let all =
        (1..).zip(addresses).map(|(seed, address)| drive::<S>(address, what, depth, seed, until));
    let took = try_join_all(all).await?.concat();
    Ok(result(took, length, used(std::process::id()).0 - cpu))
}

/// Summarizes a run. `took` has each answer's latency in milliseconds.
fn result(mut took: Vec<f64>, length: Duration, cpu_seconds: f64) -> Value {
    took.sort_by(f64::total_cmp);
    #[expect(clippy::cast_precision_loss, reason = "a count of requests")]
    let completed = took.len() as f64;
    json!({
        "completed": completed, "failed": 0, "per_second": completed / length.as_secs_f64(),
        "latency_ms": {
            "p50": quantile(&took, 0.5), "p99": quantile(&took, 0.99), "max": quantile(&took, 1.0),
        },
        "generator": { "cpu_seconds": cpu_seconds },
    })
}

/// Drives one connection and returns each answer's latency in milliseconds.
async fn drive<S: Speaks>(
    address: &str,
    what: Ask,
    depth: usize,
    seed: u64,
    until: Instant,
) -> io::Result<Vec<f64>> {
    let mut line = Line::to(address).await?;
    let mut store = S::default();
    store.hello(&mut line).await?;
    let mut chance = Random::new(seed);
    let mut sent = vec![Instant::now(); depth];
    for place in 0..depth {
        store.ask(&mut line, what, place, chance.below(KEYS));
    }
    let mut took = vec![];
    let mut open = depth;
    while open > 0 {
        // Flush only after all buffered answers are read, so that requests are batched.
        if line.input.buffer().is_empty() {
            line.flush().await?;
        }
        let Some(place) = store.hear(&mut line).await? else { continue };
        let now = Instant::now();
        took.push((now - sent[place]).as_secs_f64() * 1e3);
        if now < until {
            sent[place] = now;
            store.ask(&mut line, what, place, chance.below(KEYS));
        } else {
            open -= 1;
        }
    }
    Ok(took)
}
