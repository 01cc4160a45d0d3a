//! The load for stores whose protocol is short enough to be spoken here: a closed loop over plain sockets, so many
//! requests under way on each. A process of its own makes it, so that its processor time is its own.

mod nats;
mod resp;
mod zookeeper;

use std::io;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use quorate_core::raft::Random;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

pub(crate) use nats::Nats;
pub(crate) use resp::{Redis, Valkey};
pub(crate) use zookeeper::ZooKeeper;

use crate::KEYS;
use crate::servers::used;
use crate::table::quantile;

/// What is asked of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ask {
    /// Where keys must be made before they are written.
    Create,
    Put,
    /// Linearizable.
    Get,
}

/// One store's protocol, on one connection.
pub(crate) trait Speaks: Default {
    async fn hello(&mut self, _: &mut Line) -> io::Result<()> {
        Ok(())
    }

    /// Puts a request into the buffer; its answer will bear that place.
    fn ask(&mut self, line: &mut Line, what: Ask, place: usize, key: u64);

    /// Reads one answer. The place of the request that is done with it, if one is.
    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>>;
}

/// A connection, and what is to be sent together.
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

/// So many bytes that do not shorten.
fn value() -> Vec<u8> {
    let mut chance = Random::new(7);
    (0..256).map(|_| u8::try_from(chance.below(256)).unwrap_or(0)).collect()
}

fn refused(said: impl Into<String>) -> io::Error {
    io::Error::other(said.into())
}

/// Makes all keys.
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

/// Loads for so long; what came of it has the shape of what `quorate bench --json` prints.
pub(crate) async fn load<S: Speaks>(
    address: &str,
    what: Ask,
    connections: usize,
    outstanding: usize,
    length: Duration,
) -> io::Result<Value> {
    let (cpu, _) = used(std::process::id());
    let until = Instant::now() + length;
    let depth = outstanding / connections;
    let all =
        (1..).zip(0..connections).map(|(seed, _)| drive::<S>(address, what, depth, seed, until));
    let mut took: Vec<f64> = try_join_all(all).await?.concat();
    took.sort_by(f64::total_cmp);
    #[expect(clippy::cast_precision_loss, reason = "a count of requests")]
    let completed = took.len() as f64;
    Ok(json!({
        "completed": completed, "failed": 0, "per_second": completed / length.as_secs_f64(),
        "latency_ms": { "p99": quantile(&took, 0.99), "max": quantile(&took, 1.0) },
        "generator": { "cpu_seconds": used(std::process::id()).0 - cpu },
    }))
}

/// One connection: the milliseconds that each answer took.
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
        // What can be sent together is.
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
