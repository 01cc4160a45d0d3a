//! The tests with real nodes, as one program: it is linked once, and tests that wait run beside
//! each other. `tests/README.md` says what each module covers.

mod administration;
mod backup;
mod cli;
mod clients;
mod documents;
mod etcd;
mod faults;
mod kv;
mod limits;
mod members;
mod order;
mod protocols;
mod released;
mod security;
mod storage;
mod torture;
mod ui;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use peak_alloc::PeakAlloc;
use quorate_actors::budget::peak_of_charges;
use quorate_harness::heap::{self, Heap};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Settings that keep the leader in place while the machine stalls.
const STEADY: &str = "[raft]\nelection_timeout_ms = 3_000\n";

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
    let count = |resets| {
        if resets {
            ALLOCATOR.reset_peak_usage();
        }
        let peak_charged = usize::try_from(peak_of_charges(resets)).unwrap();
        Heap { live: ALLOCATOR.current_usage(), peak: ALLOCATOR.peak_usage(), peak_charged }
    };
    heap::run_as_child(run_command_line, count);
}

fn run_command_line(words: &[&str]) -> i32 {
    let parsed =
        quorate::cli::args::parsing::parse(&words.iter().map(Into::into).collect::<Vec<_>>());
    let Err(failed) = quorate::cli::run(parsed.expect("valid arguments")) else { return 0 };
    failed.print(false);
    failed.exit
}
