//! The clients of all languages behave alike. Each passes `clients/scenarios.json` against real
//! nodes, and executes each increment once while leaders are killed.

#![expect(clippy::unwrap_used, reason = "tests")]

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Cluster, PATIENCE, wait_for};
use serde_json::{Value, json};

mod driver;
mod features;
mod rust;
mod rust_coordination;
mod rust_only;
mod rust_process;
mod scenarios;
mod secured;

use driver::Driver;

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
    let check = ["-c", "import msgpack, websockets"];
    let mut command = command("python3", &check, "python/tests/driver.py");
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
#[ignore = "needs Python with msgpack and websockets"]
async fn the_python_client_passes_every_scenario() {
    scenarios::play(python).await;
}

#[tokio::test]
#[ignore = "needs Node.js"]
async fn the_javascript_client_passes_every_scenario() {
    scenarios::play(node).await;
}

#[tokio::test]
#[ignore = "needs Node.js, and Python with msgpack and websockets"]
async fn different_languages_share_locks_elections_queues_and_claims() {
    let pairs = [[RUST, python], [python, node], [node, RUST]];
    futures_util::future::join_all(pairs.map(scenarios::play_mixed)).await;
}

/// Four programs of each language count together, while the leader is killed again and again.
#[tokio::test]
#[ignore = "needs Node.js, and Python with msgpack and websockets"]
async fn each_increment_of_each_language_is_counted_once() {
    let mut cluster = Cluster::start(Path::new(env!("CARGO_BIN_EXE_quorate")), 3, QUICK);
    cluster.leader().await;
    let each = 1_000;
    let kills = 20;
    let commands = (0..4).flat_map(|_| [RUST(), python(), node()]);
    let mut drivers: Vec<Driver> =
        commands.map(|command| Driver::start(command, &cluster)).collect();
    let mut ends = Vec::new();
    for driver in &mut drivers {
        // The short deadline is for the increments. Connecting may take longer.
        wait_for("session", PATIENCE, async || driver.does(&json!(["open", 1_000])).await.ok())
            .await;
        ends.push(driver.begin(&json!(["increments", "sum", each, 4])));
    }
    let total = each * u64::try_from(drivers.len()).unwrap();
    let client = cluster.client().await;
    for kill in 1..=kills {
        let leader = cluster.leader().await;
        cluster.kill(leader);
        cluster.start_node(leader);
        // Wait for more increments before the next kill.
        let enough = (total * kill / (kills + 1)).cast_signed();
        let counted =
            async || (client.increment("sum", 0).await.unwrap().number >= enough).then_some(());
        wait_for(&format!("count of {enough} after kill {kill}"), PATIENCE, counted).await;
    }
    for end in ends {
        let ended = tokio::time::timeout(PATIENCE, end).await.expect("every program ends");
        assert_eq!(ended.unwrap(), Ok(Value::Null));
    }
    assert_eq!(client.increment("sum", 0).await.unwrap().number, total.cast_signed());
}
