//! `bench watch`: one writer and many watchers of one prefix. Measures events per second, and the
//! latency from each write to its event.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::select_all;
use hdrhistogram::Histogram;
use quorate_client::{Client, Error as ClientError, Events, KeyRange, Watch, Watched, Watching};
use quorate_node::process::cpu_seconds;
use serde_json::json;

use super::measurements::{float, histogram, latency_json};
use super::node_usage::{NodeUsage, Nodes, Readings};
use super::options::Options;
use super::overwrite_check::check_range;
use super::report::times;
use super::{Results, Target};
use crate::{Cause, Error};

/// The prefix of the keys that are written and watched.
const PREFIX: &str = "bench-watch/";
/// What follows the write's number in a value.
const PADDING: u8 = b'x';
/// The most watches that share a connection; a node's limit is 128 by default.
const SHARED: usize = 100;
/// The default number of writes per second.
const RATE: u64 = 100;
/// How long to wait for the last events.
const GRACE: Duration = Duration::from_secs(10);

/// The writes sent and the events received.
struct Tally {
    /// When each write was sent, indexed by the number at the start of its value.
    sent: RefCell<Vec<Instant>>,
    latency: RefCell<Histogram<u64>>,
    delivered: Cell<u64>,
    last: Cell<Instant>,
}

/// The validated settings of a run.
#[derive(Clone, Copy)]
pub struct Settings<'a> {
    options: &'a Options,
    rate: u64,
}

impl<'a> Settings<'a> {
    /// Validates the options.
    ///
    /// # Errors
    /// If there would be nothing to measure.
    pub fn of(options: &'a Options) -> Result<Self, Error> {
        let rate = options.rate.unwrap_or(RATE);
        if options.watchers == 0 || options.value_bytes < size_of::<u64>() || rate == 0 {
            let text =
                "`bench watch` needs at least one watcher, one write a second and 8-byte values";
            return Err(Error::usage(text));
        }
        Ok(Self { options, rate })
    }
}

/// Runs the benchmark.
///
/// # Errors
/// When the watches do not begin, or the writer fails.
pub async fn run(target: &Target, settings: Settings<'_>) -> Result<Results, Error> {
    let Settings { options, rate } = settings;
    let watchers = options.watchers;

    let connections = options.clients.max(watchers.div_ceil(SHARED)).min(watchers);
    let mut clients = Vec::new();
    for _ in 0..connections {
        clients.push(target.client().sessionless(true).start()?);
    }
    let watching = begin(&clients, watchers).await?;
    let writer = target.client().connect().await?;
    check_keys(&writer, options.keys.max(1)).await?;
    let members = Nodes::of(&writer).await?;
    let now = Instant::now();
    let tally = Tally {
        sent: RefCell::default(),
        latency: RefCell::new(histogram()),
        delivered: Cell::new(0),
        last: Cell::new(now),
    };
    let before = Readings::take(&members, target.http_get).await;
    let own = cpu_seconds();
    let begun = Instant::now();
    let written = tokio::select! {
        written = write(&writer, options, rate, &tally) => written?,
        failed = receive(watching, &tally) => return Err(failed.into()),
    };
    let took = tally.last.get().duration_since(begun).as_secs_f64();
    let own = cpu_seconds() - own;
    let servers =
        NodeUsage::between(&before, &Readings::take(&members, target.http_get).await, written);
    let _ = writer.close().await;
    let delivered = tally.delivered.get();
    let latency = tally.latency.into_inner();
    let per_second = float(delivered) / took;
    let json = json!({
        "operation": "watch", "watchers": watchers, "connections": connections, "rate": rate,
        "value_bytes": options.value_bytes, "seconds": took, "written": written,
        "delivered": delivered, "events_per_second": per_second,
        "latency_ms": latency_json(&latency), "generator_cpu_seconds": own,
    });
    let summary = format!(
        "watch  {per_second:.0} events/s   {delivered} in {took:.1} s, {watchers} watchers over \
             {connections} connections, {written} writes of {} B",
        options.value_bytes
    );
    let lines = vec![
        summary,
        times("latency", &latency),
        format!("servers    {}", servers.line()),
        format!("generator  {own:.2} s CPU"),
    ];
    Ok(Results { json, lines, outcome: require_all(delivered, written * watchers as u64) })
}

fn require_all(delivered: u64, expected: u64) -> Result<(), Error> {
    if delivered == expected {
        return Ok(());
    }
    let text = format!("{delivered} of {expected} events arrived within {} s", GRACE.as_secs());
    Err(Error::new(Cause::MissingEvents, text))
}

/// Refuses to overwrite a key whose value is not a write's number and its padding.
async fn check_keys(writer: &Client, keys: u64) -> Result<(), Error> {
    let is_written = |key: &[u8]| {
        let name = String::from_utf8_lossy(key.get(PREFIX.len()..).unwrap_or_default());
        name.parse::<u64>().is_ok_and(|number| number < keys && number.to_string() == name)
    };
    let is_own = |value: &[u8]| {
        value.split_first_chunk().is_some_and(|(number, rest)| {
            u32::try_from(u64::from_be_bytes(*number)).is_ok()
                && rest.iter().all(|it| *it == PADDING)
        })
    };
    let advice = "Move that key to another prefix first";
    check_range(writer, KeyRange::prefix(PREFIX), is_written, is_own, advice).await
}

async fn begin(clients: &[Client], watchers: usize) -> Result<Vec<Watching>, Error> {
    let watch = || Watch::of(Watched::Prefix(PREFIX.into()));
    let all = clients.iter().cycle().take(watchers).map(|client| client.watch(watch()));
    let begun = futures_util::future::join_all(all).await;
    Ok(begun.into_iter().collect::<Result<_, ClientError>>()?)
}

/// Writes at the given rate, then waits for the remaining events. Returns the number of writes.
async fn write(writer: &Client, options: &Options, rate: u64, tally: &Tally) -> Result<u64, Error> {
    let begun = Instant::now();
    let time = Duration::from_secs(options.seconds);
    let mut ticks =
        tokio::time::interval(Duration::from_secs(1) / u32::try_from(rate).unwrap_or(1));
    let mut in_flight = Vec::new();
    while begun.elapsed() < time {
        ticks.tick().await;
        let number = in_flight.len() as u64;
        let mut value = number.to_be_bytes().to_vec();
        value.resize(options.value_bytes, PADDING);
        tally.sent.borrow_mut().push(Instant::now());
        let key = format!("{PREFIX}{}", number % options.keys.max(1));
        let put =
            quorate_client::Put { key: key.into(), value: value.into(), ..Default::default() };
        in_flight.push(writer.submit(quorate_client::Op::Put(put), None));
    }
    let written = in_flight.len() as u64;
    for write in in_flight {
        write.await?;
    }
    let waits = Instant::now();
    let expected = written * options.watchers as u64;
    while tally.delivered.get() < expected && waits.elapsed() < GRACE {
        ticks.tick().await;
    }
    Ok(written)
}

/// Counts the events that the watchers receive. Returns only when a watch fails.
async fn receive(watching: Vec<Watching>, tally: &Tally) -> ClientError {
    let mut all = select_all(watching);
    while let Some(events) = all.next().await {
        match events {
            Ok(events) => count(&events, tally),
            Err(error) => return error,
        }
    }
    ClientError::Unreachable { reason: "the watches have ended".to_owned() }
}

fn count(events: &Events, tally: &Tally) {
    let now = Instant::now();
    for event in &events.events {
        let number = event.entry.value.first_chunk().map(|number| u64::from_be_bytes(*number));
        let number = number.and_then(|number| usize::try_from(number).ok());
        let sent = tally.sent.borrow();
        if let Some(sent) = number.and_then(|number| sent.get(number)) {
            let nanos = u64::try_from(now.duration_since(*sent).as_nanos()).unwrap_or(u64::MAX);
            tally.latency.borrow_mut().saturating_record(nanos);
            tally.delivered.set(tally.delivered.get() + 1);
        }
    }
    tally.last.set(now);
}
