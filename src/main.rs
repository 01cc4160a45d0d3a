//! The `quorate` binary: parses the arguments, runs the command and sets the exit code.

#![warn(clippy::print_stdout, clippy::print_stderr)]

use std::process::ExitCode;

use quorate::cli;
use quorate::cli::args::{Cli, parsing, value_parsers};
use quorate::cli::shared::output::exit;

#[cfg(all(unix, feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// glibc does not reuse memory that one thread has allocated and another has freed, so the quota
/// would not keep a node within its limit.
#[cfg(not(all(unix, feature = "jemalloc")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::shared::job::become_guardian_if_asked();
    let (words, takes_values) = value_parsers::marked(
        cli::cluster::run_as_etcd::as_command(std::env::args_os()).into_iter(),
    );
    let code = match parsing::parse(&words) {
        Ok(cli) => run(cli),
        Err(error) => cli::usage::answer(&error, &words, takes_values),
    };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

fn run(cli: Cli) -> i32 {
    let json = cli.common.json();
    let Err(failed) = cli::run(cli) else { return exit::OK };
    failed.print(json);
    failed.exit
}
