//! The tests with real nodes, as one program: it is linked once, and tests that wait run beside
//! each other. `tests/README.md` says what each module covers.

#![expect(clippy::unwrap_used, reason = "tests")]

mod backup;
mod bad_input;
mod bench;
mod bounds;
mod client_store;
mod clients;
mod commands;
mod crowds;
mod damage;
mod disk_space;
mod documents;
mod etcd;
mod failover;
mod faults;
mod first_hour;
mod first_mistakes;
mod gateway;
mod http;
mod inputs;
mod lease_commands;
mod liveness;
mod locks;
mod members;
mod mit_kv;
mod mit_raft;
mod mit_snapshots;
mod operator;
mod playground;
mod pool;
mod programs;
mod readme;
mod relay;
mod released;
mod replaced_clusters;
mod side_by_side;
mod snapshots;
mod sockets;
mod tls;
mod tokens;
mod torture;
mod transactions;
mod ui;
mod watch;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use peak_alloc::PeakAlloc;
use quorate::cli;
use quorate_harness::heap::{self, Heap};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// The binary under test. `QUORATE_PROGRAM` selects another build, such as one for arm64.
fn quorate() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
        let built = || env!("CARGO_BIN_EXE_quorate").into();
        std::env::var_os("QUORATE_PROGRAM").unwrap_or_else(built).into()
    });
    &PROGRAM
}

#[test]
#[ignore = "the child process of another test"]
fn child_that_counts_its_heap() {
    let count = || Heap { live: ALLOCATOR.current_usage(), peak: ALLOCATOR.peak_usage() };
    heap::run_as_child(run_command_line, count);
}

fn run_command_line(words: &[&str]) -> i32 {
    let parsed = cli::args::parsing::parse(words.iter().map(Into::into).collect());
    let Err(failed) = cli::run(parsed.expect("valid arguments")) else { return 0 };
    failed.print(false);
    failed.exit
}
