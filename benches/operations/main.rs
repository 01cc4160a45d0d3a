//! Measures real nodes: planned stops, the start of a large node, memory, and instructions.
//!
//! ```console
//! $ cargo bench --features jemalloc --bench operations -- stops 30     # the leader, as planned
//! $ cargo bench --features jemalloc --bench operations -- boot 1000000
//! $ cargo bench --features jemalloc --bench operations -- drift 256 6 0 3 # as root; MiB, seeds, first seed, nodes
//! $ cargo bench --features jemalloc --bench operations -- mixed 256 6 0 3 # the same, with greedy clients
//! $ cargo bench --features jemalloc --bench operations -- costs        # instructions; `costs record` keeps them
//! ```
//!
//! `train SEED` measures nothing: it is the load of the profile-guided build.
//!
//! Only `costs`, `drift` and `mixed` have thresholds, because timings depend on the machine.

#![expect(clippy::print_stdout, reason = "it prints what it measures")]

mod boot;
mod cgroup;
mod costs;
mod drift;
mod large_answers;
mod load;
mod mixed;
mod planned_stops;
mod training;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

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
    match words.first().map(String::as_str) {
        Some("stops") => planned_stops::run(number(30)).await,
        Some("costs") => costs::run(words.get(1).is_some_and(|word| word == "record")).await,
        Some("boot") => boot::run(number(1_000_000)).await,
        Some("drift") => {
            let first = word(3).unwrap_or(0);
            drift::run(number(256), first..first + word(2).unwrap_or(6), word(4).unwrap_or(3))
                .await;
        }
        Some("mixed") => {
            let first = word(3).unwrap_or(0);
            mixed::run(number(256), first..first + word(2).unwrap_or(6), word(4).unwrap_or(3))
                .await;
        }
        Some("train") => training::run(number(0)).await,
        _ => println!("stops|boot|drift|mixed|costs|train [NUMBER..]"),
    }
}
