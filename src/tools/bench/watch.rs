//! `bench watch`: one writer and many watchers of one prefix. Measures events per second, and the
//! latency from each write to its event.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::select_all;
use hdrhistogram::Histogram;
use quorate_client::{Client, Error, Events, KeyRange, Watch, Watched, Watching};
use serde_json::json;

use super::ownership::check_range;
use super::record::{float, histogram, latency_json};
use super::report::times;
use super::servers::{Nodes, Readings, Servers};
use crate::cli::args::{BenchArgs, Common};
use crate::cli::shared::connect::builder;
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::process::cpu_seconds;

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

/// Runs `quorate bench watch`.
///
/// # Errors
/// When the watches do not begin, or the writer fails.
pub(super) async fn bench(common: &Common, args: &BenchArgs) -> Result<(), Failed> {
    let watchers = args.watchers;
    let rate = args.rate.unwrap_or(RATE);
    if watchers == 0 || args.value_bytes < size_of::<u64>() || rate == 0 {
        let text = "`bench watch` needs at least one watcher, one write a second and 8-byte values";
        return Err(Failed::usage(text));
    }
    let connections = args.clients.max(watchers.div_ceil(SHARED)).min(watchers);
    let mut clients = Vec::new();
    for _ in 0..connections {
        clients.push(builder(common)?.sessionless(true).start()?);
    }
    let watching = begin(&clients, watchers).await?;
    let writer = builder(common)?.connect().await?;
    check_keys(&writer, args.keys.max(1)).await?;
    let members = Nodes::of(&writer).await?;
    let now = Instant::now();
    let tally = Tally {
        sent: RefCell::default(),
        latency: RefCell::new(histogram()),
        delivered: Cell::new(0),
        last: Cell::new(now),
    };
    let before = Readings::take(&members).await;
    let own = cpu_seconds();
    let begun = Instant::now();
    let written = tokio::select! {
        written = write(&writer, args, rate, &tally) => written?,
        failed = receive(watching, &tally) => return Err(failed.into()),
    };
    let took = tally.last.get().duration_since(begun).as_secs_f64();
    let own = cpu_seconds() - own;
    let servers = Servers::between(&before, &Readings::take(&members).await, written);
    let _ = writer.close().await;
    let delivered = tally.delivered.get();
    let latency = tally.latency.into_inner();
    let per_second = float(delivered) / took;
    if common.json() {
        print_line(json!({
            "operation": "watch", "watchers": watchers, "connections": connections, "rate": rate,
            "value_bytes": args.value_bytes, "seconds": took, "written": written,
            "delivered": delivered, "events_per_second": per_second,
            "latency_ms": latency_json(&latency), "generator_cpu_seconds": own,
        }))?;
    } else {
        print_line(format_args!(
            "watch  {per_second:.0} events/s   {delivered} in {took:.1} s, {watchers} watchers over \
             {connections} connections, {written} writes of {} B",
            args.value_bytes
        ))?;
        print_line(times("latency", &latency))?;
        print_line(format_args!("servers    {}", servers.line()))?;
        print_line(format_args!("generator  {own:.2} s CPU"))?;
    }
    let expected = written * watchers as u64;
    if delivered == expected {
        return Ok(());
    }
    let text = format!("{delivered} of {expected} events arrived within {} s", GRACE.as_secs());
    Err(Failed::new(exit::INTERNAL, "missing", text))
}

/// Refuses to overwrite a key whose value is not a write's number and its padding.
async fn check_keys(writer: &Client, keys: u64) -> Result<(), Failed> {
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

async fn begin(clients: &[Client], watchers: usize) -> Result<Vec<Watching>, Failed> {
    let watch = || Watch::of(Watched::Prefix(PREFIX.into()));
    let all = clients.iter().cycle().take(watchers).map(|client| client.watch(watch()));
    let begun = futures_util::future::join_all(all).await;
    Ok(begun.into_iter().collect::<Result<_, Error>>()?)
}

/// Writes at the given rate, then waits for the remaining events. Returns the number of writes.
async fn write(writer: &Client, args: &BenchArgs, rate: u64, tally: &Tally) -> Result<u64, Failed> {
    let begun = Instant::now();
    let time = Duration::from_secs(args.seconds);
    let mut ticks =
        tokio::time::interval(Duration::from_secs(1) / u32::try_from(rate).unwrap_or(1));
    let mut in_flight = Vec::new();
    while begun.elapsed() < time {
        ticks.tick().await;
        let number = in_flight.len() as u64;
        let mut value = number.to_be_bytes().to_vec();
        value.resize(args.value_bytes, PADDING);
        tally.sent.borrow_mut().push(Instant::now());
        let key = format!("{PREFIX}{}", number % args.keys.max(1));
        let put =
            quorate_client::Put { key: key.into(), value: value.into(), ..Default::default() };
        in_flight.push(writer.submit(quorate_client::Op::Put(put), None));
    }
    let written = in_flight.len() as u64;
    for write in in_flight {
        write.await?;
    }
    let waits = Instant::now();
    let expected = written * args.watchers as u64;
    while tally.delivered.get() < expected && waits.elapsed() < GRACE {
        ticks.tick().await;
    }
    Ok(written)
}

/// Counts the events that the watchers receive. Returns only when a watch fails.
async fn receive(watching: Vec<Watching>, tally: &Tally) -> Error {
    let mut all = select_all(watching);
    while let Some(events) = all.next().await {
        match events {
            Ok(events) => count(&events, tally),
            Err(error) => return error,
        }
    }
    Error::Unreachable { reason: "the watches have ended".to_owned() }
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
