//! Compares Quorate with etcd, ZooKeeper, NATS KV, Valkey and Redis under the same loads, on one
//! disk. Stores that are not installed are skipped.
//!
//! ```console
//! $ apt-get install etcd-server golang-go golang-etcd-server-dev libzookeeper-java default-jre-headless redis-server
//! $ cargo bench --features jemalloc --bench side_by_side                       # 5 rounds of 5 seconds
//! $ cargo bench --features jemalloc --bench side_by_side -- 1 2 --json out.json
//! $ cargo bench --features jemalloc --bench side_by_side -- targets 3 2        # where each store is fastest
//! $ cargo bench --features jemalloc --bench side_by_side -- etcd-api 3 2       # etcd's clients on both
//! $ cargo bench --features jemalloc --bench side_by_side -- distance 1 3       # nodes 30 to 150 ms apart
//! $ cargo bench --features jemalloc --bench side_by_side -- baseline 3 2       # two builds of Quorate
//! $ cargo bench --features jemalloc --bench side_by_side -- failover 9         # rounds; a killed and a frozen leader
//! $ cargo bench --features jemalloc --bench side_by_side -- everyday 20 0 300  # seconds, then puts a second
//! $ cargo bench --features jemalloc --bench side_by_side -- restart 1000       # MB; also a new member
//! ```
//!
//! In each round, all stores run and are loaded one at a time, each at its leader. etcd's load
//! comes from a program that uses its Go client (`etcd_load/`) and mimics its own load tool.
//! Quorate's comes from `quorate bench`, and the others' over plain sockets (`wire/`). Data goes
//! under `TMPDIR`.
//!
//! | variable | names |
//! |---|---|
//! | `BENCH_BINARY` | another build of Quorate to measure |
//! | `BENCH_BASELINE` | the build that `baseline` compares it with |
//! | `BENCH_ETCD` | another etcd than the one on the `PATH` |

#![expect(clippy::print_stdout, reason = "it prints what it measures")]

mod baseline;
mod delay;
mod distance;
mod equal_work;
mod etcd_api;
mod etcd_cluster;
mod failover;
mod process;
mod servers;
mod stores;
mod table;
mod targets;
mod threads;
mod wire;

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use servers::{Servers, Used};
use stores::Store;
use table::{LOADS, Load, Runs, Sample};
use targets::Target;
use wire::Ask;

/// The number of keys, each 8 bytes long.
const KEYS: u64 = 10_000;
/// The warm-up for ZooKeeper, which is slow until the JVM has compiled its hot code.
const HEAT_SECONDS: u64 = 8;

fn quorate() -> PathBuf {
    std::env::var_os("BENCH_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_quorate").into()).into()
}

fn etcd() -> PathBuf {
    std::env::var_os("BENCH_ETCD").unwrap_or_else(|| "etcd".into()).into()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let given = |place: usize| words.get(place).and_then(|word| word.parse().ok());
    let number = |place: usize| given(place).unwrap_or(5);
    let mode = words.first().map(String::as_str);
    if mode == Some("wire") {
        return ask_over_the_wire(&words[1..]).await;
    }
    println!("{}", machine());
    print_version(&quorate());
    if mode != Some("baseline") {
        print_version(&etcd());
    }
    match mode {
        Some("etcd-api") => etcd_api::compare(number(1), number(2)).await,
        Some("targets") => targets::compare(number(1), number(2)).await,
        Some("distance") => distance::compare(number(1), number(2)).await,
        Some("baseline") => baseline::compare(number(1), number(2)).await,
        Some("failover") => failover::compare(number(1)).await,
        Some("everyday") => {
            equal_work::everyday(
                given(1).unwrap_or(20),
                &(2..).map_while(given).collect::<Vec<_>>(),
            )
            .await
        }
        Some("restart") => equal_work::restart(given(1).unwrap_or(1_000)).await,
        _ => compare_all(&words, number(0), number(1)).await,
    }
}

async fn compare_all(words: &[String], rounds: u64, seconds: u64) -> io::Result<()> {
    let json = words.iter().skip_while(|word| *word != "--json").nth(1);
    let stores = installed(&Store::ALL);
    let mut all: Vec<(Load, Runs)> =
        LOADS.into_iter().map(|load| (load, Runs::default())).collect();
    for round in 1..=rounds {
        measure_round(&stores, &mut all, seconds).await?;
        println!("round {round} of {rounds}:\n{}", table::markdown(&all));
    }
    match json {
        Some(path) => std::fs::write(path, table::report(&all).to_string()),
        None => Ok(()),
    }
}

/// Those of the stores that can run here. Prints how to install the others.
fn installed(stores: &[Store]) -> Vec<Store> {
    let can_run = |store: &Store| {
        let missing = store.missing();
        missing.iter().for_each(|how| println!("without {}: {how}", store.name()));
        missing.is_none()
    };
    stores.iter().copied().filter(can_run).collect()
}

/// Starts all stores and loads them one at a time.
async fn measure_round(stores: &[Store], all: &mut [(Load, Runs)], seconds: u64) -> io::Result<()> {
    let mut running = vec![];
    for store in stores {
        running.push((*store, start_warm(*store).await?));
    }
    for (load, runs) in all {
        for (store, servers) in running.iter_mut().filter(|(store, _)| store.answers(*load)) {
            // An earlier load may have caused an election.
            store.direct(servers, Target::Leader).await?;
            runs.add(store.name(), loaded(*store, servers, *load, seconds));
        }
    }
    Ok(())
}

/// Starts a store and warms it up, which also creates all keys.
async fn start_warm(store: Store) -> io::Result<Servers> {
    let servers = store.start().await?;
    let heat = if store == Store::ZooKeeper { HEAT_SECONDS } else { 1 };
    for load in LOADS.into_iter().filter(|load| load.outstanding == 256 && store.answers(*load)) {
        json_of(store.load(&servers, load, heat, true));
    }
    Ok(servers)
}

/// Warms up for a second, then measures.
fn loaded(store: Store, servers: &Servers, load: Load, seconds: u64) -> Sample {
    json_of(store.load(servers, load, 1, false));
    sample(servers, store.load(servers, load, seconds, false), seconds)
}

/// Runs a load generator, and measures what the servers use meanwhile.
fn sample(servers: &Servers, generator: Command, seconds: u64) -> Sample {
    let before = servers.used();
    let found = json_of(generator);
    sample_of(&found, before, servers.used(), seconds)
}

/// Combines a load generator's result with what the servers had used before and after it.
fn sample_of(found: &Value, before: Used, after: Used, seconds: u64) -> Sample {
    let number = |place: &str| {
        let number = found.pointer(place).and_then(Value::as_f64);
        number.unwrap_or_else(|| panic!("no {place} in {found}"))
    };
    assert!(number("/failed") == 0.0, "requests failed: {found}");
    #[expect(clippy::cast_precision_loss, reason = "seconds")]
    let time = seconds as f64;
    Sample {
        per_second: number("/per_second"),
        p99: number("/latency_ms/p99"),
        longest: number("/latency_ms/max"),
        cpu_micros: table::ratio(
            (after.cpu_seconds - before.cpu_seconds) * 1e6,
            number("/completed"),
        ),
        memory: after.memory_mib,
        generator: number("/generator/cpu_seconds") / time,
    }
}

fn json_of(mut command: Command) -> Value {
    let output = command.stdin(Stdio::null()).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {said}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// Runs this program as a load generator: `wire STORE OPERATION ADDRESS CONNECTIONS OUTSTANDING
/// SECONDS`.
async fn ask_over_the_wire(words: &[String]) -> io::Result<()> {
    let [store, operation, address, numbers @ ..] = words else {
        return Err(io::Error::other("too few words"));
    };
    let numbers: Vec<usize> = numbers.iter().filter_map(|word| word.parse().ok()).collect();
    let [connections, outstanding, seconds] = numbers[..] else {
        return Err(io::Error::other("three numbers"));
    };
    let what = match operation.as_str() {
        "put" => Ask::Put,
        "page" => Ask::Page,
        _ => Ask::Get,
    };
    let length = Duration::from_secs(seconds as u64);
    let found = match store.as_str() {
        "ZooKeeper" => {
            wire::load::<wire::ZooKeeper>(address, what, connections, outstanding, length).await
        }
        "NATS KV" => {
            wire::load::<wire::Nats>(address, what, connections, outstanding, length).await
        }
        "gRPC" => wire::load::<wire::Grpc>(address, what, connections, outstanding, length).await,
        "JSON" => {
            wire::load::<wire::Gateway>(address, what, connections, outstanding, length).await
        }
        "Valkey" => {
            wire::load::<wire::Valkey>(address, what, connections, outstanding, length).await
        }
        _ => wire::load::<wire::Redis>(address, what, connections, outstanding, length).await,
    };
    println!("{}", found?);
    Ok(())
}

/// Prints a program's path and version, if it is installed.
fn print_version(program: &Path) {
    let Ok(output) = Command::new(program).arg("--version").output() else { return };
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{}: {}", program.display(), text.lines().next().unwrap_or_default());
}

/// Describes the machine in one line.
fn machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpu = read("/proc/cpuinfo");
    let model = cpu.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let model = model.trim_start_matches(['\t', ' ', ':']);
    let cores = cpu.lines().filter(|line| line.starts_with("processor")).count();
    format!("{cores} cores ({model}), Linux {}", read("/proc/sys/kernel/osrelease").trim())
}
