//! Counts the instructions of a node for a put, a get and an event, and compares them with the
//! recorded figures. Valgrind counts them, so the machine's speed matters little. Run it on a quiet
//! machine: under load the calls take longer, and the node's timers add up to a tenth.

use std::collections::BTreeMap;
use std::env::consts::ARCH;
use std::process::{Command, Stdio, exit};
use std::time::Duration;

use quorate_client::{Client, Security};
use quorate_etcd::messages::{RangeRequest, RangeResponse};
use quorate_harness::grpc::{Grpc, RANGE};
use quorate_harness::{Setup, heavy, wait_for};

use crate::quorate;

const RECORD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/operations/costs.json");
/// The calls of each run, which are sent one at a time.
const CALLS: u64 = 3_000;
const WATCHERS: u64 = 20;
/// Timers and the allocator add instructions that vary from run to run: for a put, by 14 % with one
/// binary. So the recorded figures should be those of a middling run.
const TOLERANCE_PERCENT: u64 = 10;

/// Instructions by operation.
type Costs = BTreeMap<String, u64>;

#[derive(Clone, Copy)]
enum Work {
    Nothing,
    NativePuts,
    NativeGets,
    /// Puts by gRPC, with this many watchers.
    GrpcPuts(u64),
    GrpcGets,
}

/// Exits with 1 if an operation costs more than its recorded figure. If `records` is true, saves
/// the new figures instead.
pub(crate) async fn run(records: bool) {
    let found = measure().await;
    let text = std::fs::read_to_string(RECORD).expect("the recorded figures");
    let mut all: BTreeMap<String, Costs> = serde_json::from_str(&text).expect("they are JSON");
    let recorded = all.insert(ARCH.to_owned(), found.clone()).unwrap_or_default();
    let mut holds = true;
    println!("| verdict | operation | instructions | recorded for {ARCH} |\n|---|---|---|---|");
    for (what, cost) in found {
        let known = recorded.get(&what).copied().unwrap_or(0);
        let is_within = cost * 100 <= known * (100 + TOLERANCE_PERCENT);
        println!("| {} | {what} | {cost} | {known} |", if is_within { "holds" } else { "MORE" });
        holds &= is_within;
    }
    if records {
        let text = serde_json::to_string_pretty(&all).expect("they are numbers");
        std::fs::write(RECORD, text + "\n").expect("the figures can be written");
    } else if !holds {
        println!("Find the cause, or accept the cost with `costs record`.");
        exit(1);
    }
}

async fn measure() -> Costs {
    let idle = instructions(Work::Nothing).await;
    let puts = instructions(Work::GrpcPuts(0)).await;
    let each = |all: u64| all.saturating_sub(idle) / CALLS;
    let events = instructions(Work::GrpcPuts(WATCHERS)).await.saturating_sub(puts);
    let costs = [
        ("native put", each(instructions(Work::NativePuts).await)),
        ("native get", each(instructions(Work::NativeGets).await)),
        ("gRPC put", each(puts)),
        ("gRPC get", each(instructions(Work::GrpcGets).await)),
        ("gRPC event", events / CALLS / WATCHERS),
    ];
    costs.into_iter().map(|(what, cost)| (what.to_owned(), cost)).collect()
}

/// The instructions of a single node, from its start to its end.
async fn instructions(work: Work) -> u64 {
    let cluster = Setup::new(quorate(), 1).more("[runtime]\nthreads = 1\n").prepare();
    let counts = cluster.log_of(1).with_extension("counts");
    let mut node = Command::new("valgrind")
        .args(["--tool=cachegrind", "--cache-sim=no"])
        // Valgrind runs one thread at a time. By default, a thread that spins in sled can keep its
        // turn for minutes on an idle machine (Valgrind's manual, "Scheduling and Multi-Thread
        // Performance").
        .arg("--fair-sched=yes")
        .arg(format!("--cachegrind-out-file={}", counts.display()))
        .arg(quorate())
        .args(cluster.command(&["node", "--with-parent", "--id", "1"]).get_args())
        .stderr(Stdio::null())
        .spawn()
        .expect("valgrind is installed");
    perform(work, cluster.endpoint(1)).await;
    Command::new("kill").arg(node.id().to_string()).status().expect("the node can be stopped");
    assert!(node.wait().expect("it ends").success(), "the node has failed");
    let counts = std::fs::read_to_string(counts).expect("valgrind has written its counts");
    // Skip this function: at startup, sled's threads spin in it for as long as the scheduler lets
    // them.
    let functions = counts.split("\nfn=").skip(1).filter(|it| !it.starts_with("<sled::lazy::Lazy"));
    let lines = functions
        .flat_map(str::lines)
        .filter(|it| it.starts_with(|first: char| first.is_ascii_digit()));
    lines.filter_map(|it| it.split_once(' ')?.1.parse::<u64>().ok()).sum()
}

async fn perform(work: Work, address: &str) {
    let connect = async || {
        let node = Grpc::try_connect(address, &Security::Clear).await.ok()?;
        node.put("k/0", 256).await.ok().map(|_| node)
    };
    let node = wait_for("a first put", Duration::from_secs(120), connect).await;
    let client = Client::builder().endpoint(address).connect().await.expect("a session");
    let watchers = if let Work::GrpcPuts(watchers) = work { watchers } else { 0 };
    let mut watches = heavy::watch_prefix(address, watchers, 1).await;
    let get = RangeRequest { key: "k/0".into(), ..RangeRequest::default() };
    for _ in 0..CALLS {
        match work {
            Work::Nothing => {}
            Work::NativePuts => drop(client.put("k/0", vec![7; 256]).await.expect("a put")),
            Work::NativeGets => drop(client.get("k/0").await.expect("a get")),
            Work::GrpcPuts(_) => heavy::fan_out(&node, &mut watches, 1, 1).await,
            Work::GrpcGets => {
                drop(node.start(RANGE, &get).only::<RangeResponse>().await.expect("a get"));
            }
        }
    }
}
