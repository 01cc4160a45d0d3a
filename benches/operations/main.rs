//! Measures, on real processes, how cluster operations affect clients: leader kills and planned
//! stops, large checkpoints, follower catch-up, long overwrite loads, and the start of a large
//! node. Also measures how speed changes with many keys, large values, more nodes, idle sessions,
//! one slow node, and sustained load.
//!
//! ```console
//! $ cargo bench --features jemalloc --bench operations -- kills 60     # the leader, with SIGKILL
//! $ cargo bench --features jemalloc --bench operations -- stops 30     # the leader, as planned
//! $ cargo bench --features jemalloc --bench operations -- growth 20    # minutes over 10 MB of keys
//! $ cargo bench --features jemalloc --bench operations -- pause 500    # MB of state, checkpointed under writes
//! $ cargo bench --features jemalloc --bench operations -- checkpoints 1000000 # keys; without a cluster
//! $ cargo bench --features jemalloc --bench operations -- catchup 200000
//! $ cargo bench --features jemalloc --bench operations -- absences 7   # a follower away for 200,000 writes, repeatedly
//! $ cargo bench --features jemalloc --bench operations -- absences 7 256   # with 256 writes under way instead of 64
//! $ cargo bench --features jemalloc --bench operations -- replacements 7 # an empty node in place of a lost one, repeatedly
//! $ cargo bench --features jemalloc --bench operations -- newcomers 7  # empty new nodes, one after the other
//! $ cargo bench --features jemalloc --bench operations -- newcomer 600 # one new node; MB of state
//! $ cargo bench --features jemalloc --bench operations -- boot 1000000
//! $ cargo bench --features jemalloc --bench operations -- keys 1000000
//! $ cargo bench --features jemalloc --bench operations -- values       # 16 B to 1 MiB
//! $ cargo bench --features jemalloc --bench operations -- nodes        # 3, 5 and 7
//! $ cargo bench --features jemalloc --bench operations -- sessions 10000   # idle ones; takes as many open files
//! $ cargo bench --features jemalloc --bench operations -- slow 3       # rounds with one slow node
//! $ cargo bench --features jemalloc --bench operations -- picture 4    # rounds with and without an open page
//! $ cargo bench --features jemalloc --bench operations -- saturated 60 # seconds
//! $ cargo bench --features jemalloc --bench operations -- stalls 100   # percent of the usual sizes
//! $ cargo bench --features jemalloc --bench operations -- crowds       # waits beside many clients, and for a refusal
//! $ cargo bench --features jemalloc --bench operations -- overwrites 2000 10 # MB, minutes
//! $ cargo bench --features jemalloc --bench operations -- footprint 2000 10  # MB, rounds of overwrites
//! $ cargo bench --features jemalloc --bench operations -- greedy 256 1000000 # MiB of memory, longest value
//! $ cargo bench --features jemalloc --bench operations -- drift 256 6 0 3 # as root; MiB, seeds, first seed, nodes
//! $ cargo bench --features jemalloc --bench operations -- mixed 256 6 0 1 # the same, with greedy clients
//! $ cargo bench --features jemalloc --bench operations -- costs        # instructions; `costs record` keeps them
//! ```
//!
//! Only `costs`, `drift` and `mixed` have thresholds, because timings depend on the machine.

#![expect(clippy::print_stdout, reason = "it prints what it measures")]

mod bench;
mod catch_up;
mod cgroup;
mod checkpoints;
mod costs;
mod crowds;
mod drift;
mod failover;
mod growth;
mod hindered;
mod large;
mod load;
mod memory;
mod mixed;
mod picture;
mod scale;
mod stalls;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

/// The binary under test. `BENCH_BINARY` selects another.
fn quorate() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
        let built = || env!("CARGO_BIN_EXE_quorate").into();
        std::env::var_os("BENCH_BINARY").unwrap_or_else(built).into()
    });
    &PROGRAM
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let word = |place: usize| words.get(place).and_then(|word| word.parse().ok());
    let number = |otherwise: u64| word(1).unwrap_or(otherwise);
    let outstanding = word(2).unwrap_or(64);
    match words.first().map(String::as_str) {
        Some("kills") => failover::run(number(60), failover::End::Kill).await,
        Some("stops") => failover::run(number(30), failover::End::Stop).await,
        Some("costs") => costs::run(words.get(1).is_some_and(|word| word == "record")).await,
        Some("growth") => growth::run(number(20)).await,
        Some("pause") => large::pause(number(500)).await,
        Some("checkpoints") => checkpoints::run(number(1_000_000)),
        Some("catchup") => catch_up::run(number(200_000)).await,
        Some("absences") => catch_up::absences(number(7), outstanding).await,
        Some("replacements") => catch_up::replacements(number(7), outstanding).await,
        Some("newcomers") => catch_up::newcomers(number(7), outstanding).await,
        Some("newcomer") => catch_up::large(number(600)).await,
        Some("boot") => large::boot(number(1_000_000)).await,
        Some("keys") => scale::keys(number(1_000_000)).await,
        Some("values") => scale::values().await,
        Some("nodes") => scale::nodes().await,
        Some("sessions") => scale::sessions(number(10_000)).await,
        Some("slow") => hindered::run(number(3)).await,
        Some("picture") => picture::run(number(4)).await,
        Some("saturated") => scale::saturated(number(60)).await,
        Some("stalls") => stalls::run(number(100)).await,
        Some("crowds") => crowds::run().await,
        Some("overwrites") => stalls::overwrites(number(2_000), word(2).unwrap_or(10)).await,
        Some("footprint") => memory::footprint(number(2_000), word(2).unwrap_or(10)).await,
        Some("greedy") => memory::greedy(number(256), word(2).unwrap_or(1_000_000)).await,
        Some("drift") => {
            let first = word(3).unwrap_or(0);
            drift::run(number(256), first..first + word(2).unwrap_or(6), word(4).unwrap_or(3))
                .await;
        }
        Some("mixed") => {
            let first = word(3).unwrap_or(0);
            mixed::run(number(256), first..first + word(2).unwrap_or(6), word(4).unwrap_or(1))
                .await;
        }
        _ => println!(
            "kills|stops|growth|pause|checkpoints|catchup|absences|replacements|newcomers|newcomer|boot|keys|values|nodes|sessions|\
             slow|picture|saturated|stalls|crowds|overwrites|footprint|greedy|drift|mixed|costs [NUMBER [OUTSTANDING]]"
        ),
    }
}

/// The given percentile of sorted durations.
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let place = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(place).copied().unwrap_or_default()
}
