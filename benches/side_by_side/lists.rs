//! Measures how much one client that reads large lists in a loop delays other clients' small puts.

use std::io;

use crate::servers::Servers;
use crate::stores::{Store, wire_load};
use crate::table::{LOADS, Load, Runs, Sample, ratio};
use crate::targets::Target;
use crate::wire::fill_list;
use crate::{json_of, sample};

/// The size of each listed value.
const VALUE_BYTES: usize = 10_000;
/// A single writer sees a long stall in only one of its puts, so there is also a busier load.
const PUTS: [Load; 2] = [LOADS[0], LOADS[1]];
const LISTER: Load = Load { operation: "list", outstanding: 1, connections: 1 };

// The names of the runs.
const ALONE: &str = "puts alone";
const BESIDE: &str = "puts beside lists";
const LISTS: &str = "lists";

/// Measures both stores, and prints a table of the medians. They run one after the other, because
/// each needs several times the list's size in memory.
pub(crate) async fn compare(rounds: u64, seconds: u64, megabytes: u64) -> io::Result<()> {
    Store::Etcd.require()?;
    println!(
        "| store | puts in flight | alone: rate, p99, longest | beside lists of {megabytes} MB \
         | ratio of p99 | longest list |\n|---|---|---|---|---|---|"
    );
    for store in [Store::Quorate, Store::Etcd] {
        let mut servers = start(store, megabytes).await?;
        for puts in PUTS {
            let mut runs = Runs::default();
            for _ in 0..rounds {
                store.direct(&mut servers, Target::Leader).await?;
                measure_round(&servers, puts, seconds, &mut runs);
            }
            print_row(store, puts, &runs);
        }
    }
    Ok(())
}

async fn start(store: Store, megabytes: u64) -> io::Result<Servers> {
    let mut servers = crate::etcd_api::start(store).await?;
    let entries = megabytes * 1_000_000 / VALUE_BYTES as u64;
    fill_list(&servers.endpoints[0], entries, VALUE_BYTES).await?;
    // Run a warm-up load. Work left over from writing the list would otherwise slow the first run
    // without lists.
    store.direct(&mut servers, Target::Leader).await?;
    json_of(wire_load("gRPC", &servers, PUTS[0], 1 + megabytes / 200));
    Ok(servers)
}

fn measure_round(servers: &Servers, puts: Load, seconds: u64, runs: &mut Runs) {
    let measure = |load| sample(servers, wire_load("gRPC", servers, load, seconds), seconds);
    runs.add(ALONE, measure(puts));
    std::thread::scope(|scope| {
        let lister = scope.spawn(|| measure(LISTER));
        runs.add(BESIDE, measure(puts));
        runs.add(LISTS, lister.join().expect("the lists succeed"));
    });
}

fn print_row(store: Store, puts: Load, runs: &Runs) {
    let [alone, beside, lists] = [ALONE, BESIDE, LISTS].map(|run| runs.of(run).unwrap_or_default());
    let figures =
        |run: Sample| format!("{:.0}, {:.1} ms, {:.0} ms", run.per_second, run.p99, run.longest);
    let cells = [
        store.name().to_owned(),
        puts.outstanding.to_string(),
        figures(alone),
        figures(beside),
        format!("**{:.1}**", ratio(beside.p99, alone.p99)),
        format!("{:.0} ms", lists.longest),
    ];
    println!("| {} |", cells.join(" | "));
}
