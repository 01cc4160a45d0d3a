//! Shared by the examples, each of which starts copies of its own executable as nodes.

use std::process::ExitCode;

use clap::Parser;

/// Prints the address of the web UI, where the example can be watched.
#[allow(dead_code, reason = "not every example has something to see")]
pub(crate) fn print_ui_address(cluster: &quorate_harness::Cluster) {
    println!("see it live: http://{}/ui/", cluster.endpoint(1));
}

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
