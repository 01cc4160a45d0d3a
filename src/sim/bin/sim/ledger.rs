//! Reads and writes the ledger, `docs/design/reliability.json`, which records the results of batches.

use std::path::PathBuf;
use std::process::Command;

pub(crate) use quorate_sim::ledger::{Ledger, SeedBatch};

/// Resolves a path relative to the repository root.
pub(crate) fn project(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Reads the ledger. A missing file counts as an empty ledger.
pub(crate) fn read() -> Ledger {
    let text = std::fs::read_to_string(project("docs/design/reliability.json")).unwrap_or_default();
    if text.is_empty() {
        return Ledger::default();
    }
    serde_json::from_str(&text).expect("docs/design/reliability.json is written by this tool alone")
}

/// Replaces the ledger.
pub(crate) fn write(ledger: &Ledger) {
    let mut text = serde_json::to_string_pretty(ledger).expect("numbers and words");
    text.push('\n');
    let path = project("docs/design/reliability.json");
    std::fs::write(&path, text).unwrap_or_else(|error| {
        eprintln!("sim: cannot write {}: {error}", path.display());
        std::process::exit(73);
    });
}

/// The folders of the code that a simulation runs.
const SIMULATED: [&str; 7] =
    ["src/sync", "src/protocol", "src/raft", "src/state", "src/core", "src/etcd", "src/sim"];

/// The last commit that changed the simulated code, followed by `+` if that has uncommitted changes.
/// So a batch still counts after a commit that changes only other files, such as the ledger.
pub(crate) fn commit() -> String {
    let git = |args: &[&str]| {
        let mut command = Command::new("git");
        command.args(args).arg("--").args(SIMULATED).arg(":!*.md").current_dir(project("."));
        Some(String::from_utf8_lossy(&command.output().ok()?.stdout).trim().to_owned())
    };
    let hash = git(&["log", "-1", "--format=%h"]).unwrap_or_default();
    let changed = git(&["status", "--porcelain"]).unwrap_or_default();
    if changed.is_empty() { hash } else { format!("{hash}+") }
}
