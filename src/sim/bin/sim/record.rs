//! Records what finds a planted bug, in one command: plants the bugs, builds that copy, hunts, and
//! writes the ledger and the pages.

use std::process::{Command, ExitCode};

use crate::ledger::{self, Ledger};
use crate::page;
use crate::plant::{self, all_bugs};

/// The planted bugs that no recorded run has found.
fn unrecorded(ledger: &Ledger) -> Vec<&'static str> {
    let is_found = |name| ledger.mutants.iter().any(|run| run.mutant == name && run.by.is_some());
    all_bugs().map(|(name, _)| name).filter(|name| !is_found(*name)).collect()
}

/// Records the bugs whose name contains one of the comma-separated texts in `only`. If that is
/// empty, records those that no run has found.
pub(crate) fn record(only: &str) -> ExitCode {
    let only = if only.is_empty() { unrecorded(&ledger::read()).join(",") } else { only.into() };
    if only.is_empty() {
        println!("every planted bug has a recorded run");
        return page::write();
    }
    match hunt(&only) {
        Ok(true) => page::write(),
        Ok(false) => ExitCode::from(2),
        Err(error) => {
            eprintln!("sim: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all the bugs were found.
fn hunt(only: &str) -> Result<bool, String> {
    let root = ledger::project(".");
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or(root.join("target"), Into::into);
    let target = std::path::absolute(target).map_err(|error| error.to_string())?;
    let copy = target.join("bugs");
    plant::plant(&root, &copy)?;
    // With the workspace's features and target directory, no dependency is built again.
    let status = Command::new("cargo")
        .args(["run", "--bin", "sim", "--features", "quorate-sim/mutants", "--"])
        .args(["--mutants", "--ledger", "--only", only])
        .env("CARGO_TARGET_DIR", target)
        .current_dir(copy)
        .status();
    Ok(status.map_err(|error| format!("cannot run cargo: {error}"))?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_run_has_found_every_planted_bug() {
        let ledger = ledger::read();
        assert_eq!(unrecorded(&ledger), [""; 0], "run `cargo run --bin sim -- --record`");
        assert_eq!(ledger.mutants.len(), all_bugs().count(), "a recorded bug is gone");
    }
}
