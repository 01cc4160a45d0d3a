//! Lets `leader_failover` start copies of its own executable as nodes, to kill and freeze them.

use std::process::ExitCode;

use clap::Parser;

/// Runs this executable as `quorate` if it was started with that command's arguments.
pub(crate) fn be_a_node_if_asked() -> Option<ExitCode> {
    if !std::env::args().any(|word| word == "node") {
        return None;
    }
    let cli = quorate::cli::args::Cli::parse();
    let json = cli.common.json();
    Some(match quorate::cli::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failed) => {
            failed.print(json);
            ExitCode::from(u8::try_from(failed.exit).unwrap_or(1))
        }
    })
}
