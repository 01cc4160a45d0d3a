//! The clients of all languages behave alike. Each passes `clients/scenarios.json` against real
//! nodes, and follows the protocol's rules for clients under the faults that a seed draws.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::TIMEOUT;

mod commands;
mod driver;
mod features;
mod released_programs;
mod runtimes;
mod rust;
mod rust_coordination;
mod rust_habits;
mod rust_only;
mod rust_process;
mod rust_queues;
mod rust_recipes;
mod rust_store;
mod scenarios;
mod secured;
mod seeded;

/// Short timeouts, so that a test can wait for a session to expire.
const QUICK: &str =
    "\n[session]\nttl_ms = 10_000\n[raft]\nheartbeat_ms = 50\nelection_timeout_ms = 250\n";

fn clients() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients")
}

/// The command that runs a driver, once `check` has shown that the interpreter has its packages.
fn command(interpreter: &str, check: &[&str], script: &str) -> Command {
    let checked = Command::new(interpreter).args(check).output();
    let works = checked.as_ref().is_ok_and(|output| output.status.success());
    assert!(works, "this test needs {interpreter} and the client's packages: {checked:?}");
    let mut command = Command::new(interpreter);
    command.arg(clients().join(script));
    command
}

fn python() -> Command {
    python_running("python/tests/driver.py")
}

fn blocking_python() -> Command {
    python_running("python/tests/blocking_driver.py")
}

fn python_running(script: &str) -> Command {
    let check = ["-c", "import msgpack, msgspec, websockets"];
    let mut command = command("python3", &check, script);
    command.env("PYTHONPATH", clients().join("python")).env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

fn node() -> Command {
    let ws = clients().join("js/node_modules/ws");
    let check = format!("globalThis.WebSocket || require({:?})", ws.display().to_string());
    command("node", &["-e", &check], "js/test/driver.js")
}

/// Returns the command that runs a language's driver.
type Language = fn() -> Command;

const RUST: Language = rust_process::command;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_rust_client_passes_every_scenario() {
    scenarios::play(RUST).await;
}

#[tokio::test]
#[ignore = "needs Python with msgpack, msgspec and websockets"]
async fn the_python_client_passes_every_scenario() {
    scenarios::play(python).await;
}

#[tokio::test]
#[ignore = "needs Node.js"]
async fn the_javascript_client_passes_every_scenario() {
    scenarios::play(node).await;
}

#[tokio::test]
#[ignore = "needs Node.js, and Python with msgpack, msgspec and websockets"]
async fn different_languages_share_locks_elections_queues_and_claims() {
    let pairs = [[RUST, python], [python, node], [node, RUST]];
    futures_util::future::join_all(pairs.map(scenarios::play_mixed)).await;
}
