//! The comparisons in which Quorate is closest to another store, each with its aim and a verdict.

use std::io;
use std::time::Duration;

use quorate_harness::grpc::Grpc;
use quorate_harness::heavy::{self, Reader};

use crate::etcd_api::{self, EVENTS};
use crate::process::used;
use crate::stores::{BOTH, Store};
use crate::table::{LOADS, LONG, LONG_SECONDS, Runs, ratio};
use crate::{Plan, baseline, large, lists, loaded, measure_round};

/// The names by which rows are chosen.
const ROWS: [&str; 8] =
    ["list", "delete", "start", "memory", "events", "grpc", "one-get", "native"];

/// Measures the rows that `words` name, or all. A number among them scales the data.
pub(crate) async fn run(words: &[String]) -> io::Result<()> {
    let (numbers, names): (Vec<&str>, Vec<&str>) =
        words.iter().map(String::as_str).partition(|word| word.parse::<u64>().is_ok());
    if let Some(other) = names.iter().find(|name| !ROWS.contains(name)) {
        return Err(io::Error::other(format!("{other} is not one of {}", ROWS.join(", "))));
    }
    let percent = numbers.first().and_then(|number| number.parse().ok()).unwrap_or(100);
    let plan = Plan { rounds: 3, seconds: 3, percent };
    println!("| verdict | what | Quorate | other | ratio | aim |\n|---|---|---|---|---|---|");
    for name in if names.is_empty() { &ROWS[..] } else { &names } {
        measure(name, plan).await?;
    }
    Ok(())
}

async fn measure(row: &str, plan: Plan) -> io::Result<()> {
    match row {
        "one-get" => Store::ZooKeeper.require()?,
        "native" => {}
        _ => Store::Etcd.require()?,
    }
    match row {
        "list" => list(plan).await,
        "delete" => delete(plan.percent * 10_000).await,
        "start" => start(plan.percent * 10_000).await,
        "memory" => memory().await,
        "events" => events(plan).await,
        "grpc" => grpc(plan).await,
        "one-get" => one_get(plan).await,
        _ => native(plan).await,
    }
}

fn print(holds: bool, what: &str, [ours, theirs]: [f64; 2], found: f64, aim: &str) {
    let verdict = if holds { "holds" } else { "SHORT" };
    println!("| {verdict} | {what} | {ours:.2} | {theirs:.2} | {found:.2} | {aim} |");
}

/// Quorate's figure should be at least `aim` times the other.
fn at_least(what: &str, both @ [ours, theirs]: [f64; 2], aim: f64) {
    print(ours >= aim * theirs, what, both, ratio(ours, theirs), &format!("at least {aim}"));
}

fn at_most(what: &str, both @ [ours, theirs]: [f64; 2], aim: f64) {
    print(ours <= aim * theirs, what, both, ratio(ours, theirs), &format!("at most {aim}"));
}

/// The other store's cost should be at least `aim` times Quorate's.
fn cheaper(what: &str, both @ [ours, theirs]: [f64; 2], aim: f64) {
    print(theirs >= aim * ours, what, both, ratio(theirs, ours), &format!("{aim} times less"));
}

/// Measures Quorate, and then etcd.
async fn of_both<T>(measure: impl AsyncFn(Store) -> io::Result<T>) -> io::Result<[T; 2]> {
    Ok([measure(BOTH[0]).await?, measure(BOTH[1]).await?])
}

async fn list(plan: Plan) -> io::Result<()> {
    let megabytes = plan.percent * 10;
    let rates = of_both(async |store| lists::single_puts(store, megabytes, plan).await).await?;
    at_least(&format!("single puts a second beside lists of {megabytes} MB; etcd"), rates, 1.5);
    Ok(())
}

async fn delete(keys: u64) -> io::Result<()> {
    let [(wait, memory), (etcd_wait, _)] =
        of_both(async |store| delete_in(store, keys).await).await?;
    let what = format!("longest linearizable read beside a delete of {keys} keys, in s");
    at_most(&format!("{what}; etcd"), [wait, etcd_wait], 1.0);
    at_most(&format!("{what}; the aim"), [wait, 0.1], 1.0);
    at_most("peak memory in that delete, in MiB; the memory before it", memory, 1.2);
    Ok(())
}

/// The longest read in seconds, and a node's memory during and before the delete.
async fn delete_in(store: Store, keys: u64) -> io::Result<(f64, [f64; 2])> {
    let servers = etcd_api::start(store).await?;
    let node = Grpc::at(&servers.endpoints[0]).await;
    heavy::fill(&node, keys, 0).await;
    servers.await_idle().await;
    servers.take_peak_mib();
    let before = servers.used().memory_mib;
    let reader = Reader::start(&servers.endpoints[0]);
    if let Err(status) = heavy::try_delete_all(&node).await {
        assert!(heavy::has_timed_out(&status), "{status:?}");
    }
    // Keep reading until a later write has finished, since the delete may leave work behind.
    node.put("last", 1).await.expect("a put");
    let longest = reader.stop().linearizable;
    servers.await_idle().await;
    Ok((longest.as_secs_f64(), [servers.take_peak_mib(), before]))
}

async fn start(keys: u64) -> io::Result<()> {
    let start = async |store| {
        let mut servers = large::start(store, 1, None).await?;
        heavy::fill(&Grpc::at(&servers.addresses[0]).await, keys, 0).await;
        servers.await_idle().await;
        servers.kill(0);
        let pid = servers.start_again(0);
        large::await_read(&servers.addresses[0], Duration::from_secs(600)).await;
        Ok(used(pid).0)
    };
    let what = format!("CPU seconds of a start with {keys} keys from transactions; etcd");
    at_most(&what, of_both(start).await?, 0.15);
    Ok(())
}

async fn memory() -> io::Result<()> {
    let memory = async |store: Store| {
        Ok(loaded(store, &store.start().await?, LONG, LONG_SECONDS, true).memory)
    };
    at_most(
        &format!("MiB after {LONG_SECONDS} s of small puts; etcd"),
        of_both(memory).await?,
        0.8,
    );
    Ok(())
}

async fn events(plan: Plan) -> io::Result<()> {
    for both in etcd_api::by_grpc(&[EVENTS], plan).await? {
        at_least("watch events a second; etcd", both.map(|it| it.per_second), 3.0);
        cheaper("CPU µs per event; etcd", both.map(|it| it.cpu_micros), 4.0);
    }
    Ok(())
}

async fn grpc(plan: Plan) -> io::Result<()> {
    let loads = [LOADS[2], LOADS[6]];
    for (load, both) in loads.iter().zip(etcd_api::by_grpc(&loads, plan).await?) {
        let what = format!("CPU µs per {} by gRPC; etcd", load.operation);
        cheaper(&what, both.map(|it| it.cpu_micros), 7.0);
    }
    Ok(())
}

async fn one_get(plan: Plan) -> io::Result<()> {
    let stores = [Store::Quorate, Store::ZooKeeper];
    // One start of ZooKeeper serves all rounds, because its warm-up is long.
    let mut rounds: Vec<_> = (0..plan.rounds).map(|_| (LOADS[4], Runs::default())).collect();
    measure_round(&stores, &mut rounds, plan.seconds).await?;
    let rate = |store: Store| {
        let samples = rounds.iter().filter_map(|(_, runs)| runs.of(store.name()));
        crate::table::median(samples.map(|sample| sample.per_second))
    };
    at_least("single gets a second; ZooKeeper", stores.map(rate), 1.2);
    Ok(())
}

async fn native(plan: Plan) -> io::Result<()> {
    for (load, runs) in baseline::measure(&[LOADS[2], LOADS[6]], plan.rounds, plan.seconds).await? {
        let what = format!("native {}s a second at 256 in flight; the baseline", load.operation);
        at_least(&what, baseline::rates(&runs), 1.1);
    }
    Ok(())
}
