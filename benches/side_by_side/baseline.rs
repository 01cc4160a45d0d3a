//! Compares two builds of Quorate under the native load, with the same load generator for both.

use std::io;
use std::path::PathBuf;

use crate::servers::Servers;
use crate::stores::Store;
use crate::table::{LOADS, Load, Runs, ratio};
use crate::{json_of, print_version, quorate, sample};

const MEASURED: &str = "measured build";
const BASELINE: &str = "baseline";

/// Measures both builds in turn, and prints a table of the medians.
pub(crate) async fn compare(rounds: u64, seconds: u64) -> io::Result<()> {
    let all = measure(&LOADS, rounds, seconds).await?;
    println!("| load | in flight | {MEASURED} | {BASELINE} | ratio | nodes' CPU time |");
    println!("|---|---|---|---|---|---|");
    all.iter().for_each(print_row);
    Ok(())
}

async fn measure(loads: &[Load], rounds: u64, seconds: u64) -> io::Result<Vec<(Load, Runs)>> {
    let baseline = std::env::var_os("BENCH_BASELINE").map(PathBuf::from);
    let baseline = baseline.ok_or_else(|| io::Error::other("set BENCH_BASELINE to a binary"))?;
    print_version(&baseline);
    let mut running = vec![];
    for (name, program) in [(MEASURED, quorate()), (BASELINE, baseline)] {
        let servers = Servers::quorate(&program, "").await;
        // This first run creates all keys.
        json_of(Store::Quorate.load(&servers, LOADS[2], 1, true));
        running.push((name, servers));
    }
    let mut all: Vec<_> = loads.iter().map(|load| (*load, Runs::default())).collect();
    for _ in 0..rounds {
        for (load, runs) in &mut all {
            for (name, servers) in &running {
                let generator = Store::Quorate.load(servers, *load, seconds, false);
                runs.add(name, sample(servers, generator, seconds));
            }
        }
        // A cluster may still write a checkpoint while the next is measured, so swap their order.
        running.reverse();
    }
    Ok(all)
}

fn print_row((load, runs): &(Load, Runs)) {
    let measured = runs.of(MEASURED).unwrap_or_default();
    let baseline = runs.of(BASELINE).unwrap_or_default();
    let cells = [
        load.operation.to_owned(),
        load.outstanding.to_string(),
        format!("{:.0}, {:.1} ms", measured.per_second, measured.p99),
        format!("{:.0}, {:.1} ms", baseline.per_second, baseline.p99),
        format!("**{:.2}**", ratio(measured.per_second, baseline.per_second)),
        format!("{:.1} and {:.1} µs", measured.cpu_micros, baseline.cpu_micros),
    ];
    println!("| {} |", cells.join(" | "));
}
