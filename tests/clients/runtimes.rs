//! Runs all scenarios on the further runtimes that each client supports.
//!
//! `QUORATE_RUNTIMES` chooses some of them, by names with commas between them.

use std::process::{Command, Stdio};

use super::{clients, rust_process, scenarios};

/// This runtime cannot read files, which the scenarios with TLS and tokens need.
const BROWSER: &str = "browser";

/// Where a client's runtimes come from.
#[derive(Clone, Copy)]
enum Runtimes {
    Rust,
    /// A script in `clients/`, with the commands `list`, `install NAME` and `run NAME ENDPOINTS`.
    Script(&'static str),
}

const PYTHON: Runtimes = Runtimes::Script("python/tests/runtimes");
const JAVASCRIPT: Runtimes = Runtimes::Script("js/test/runtimes");

impl Runtimes {
    fn names(self) -> Vec<String> {
        match self {
            Self::Rust => ["multi-thread", "actix-web"].map(str::to_owned).into(),
            Self::Script(path) => output(script(path, &["list"])).lines().map(Into::into).collect(),
        }
    }

    fn install(self, name: &str) {
        if let Self::Script(path) = self {
            print!("{}", output(script(path, &["install", name])));
        }
    }

    fn driver(self, name: &str) -> Command {
        match self {
            Self::Rust => {
                let mut command = rust_process::command();
                command.env("QUORATE_RUST_DRIVER", name);
                command
            }
            Self::Script(path) => script(path, &["run", name]),
        }
    }

    fn chosen(self) -> Vec<String> {
        let mut names = self.names();
        if let Ok(wishes) = std::env::var("QUORATE_RUNTIMES") {
            let wishes: Vec<&str> = wishes.split(',').map(str::trim).collect();
            wishes.iter().for_each(|wish| assert_known(wish));
            names.retain(|name| wishes.contains(&name.as_str()));
        }
        names
    }

    async fn play(self) {
        for name in self.chosen() {
            println!("== {name}");
            self.install(&name);
            let driver = || self.driver(&name);
            scenarios::play_plain(&driver).await;
            if name != BROWSER {
                scenarios::play_secure(&driver).await;
            }
        }
    }
}

/// A misspelt name must not pass for a runtime that works.
fn assert_known(wish: &str) {
    let has_it = |runtimes: &Runtimes| runtimes.names().iter().any(|name| name == wish);
    let all = [Runtimes::Rust, PYTHON, JAVASCRIPT];
    assert!(all.iter().any(has_it), "{wish:?} is not in {:?}", all.map(Runtimes::names));
}

fn script(path: &str, words: &[&str]) -> Command {
    let mut command = Command::new(clients().join(path));
    command.args(words);
    command
}

fn output(mut command: Command) -> String {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{command:?} ended with {}: {text}", output.status);
    text
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn rust_passes_every_scenario_on_other_runtimes() {
    Runtimes::Rust.play().await;
}

#[tokio::test]
#[ignore = "needs Python and micromamba, to install other runtimes"]
async fn python_passes_every_scenario_on_other_runtimes() {
    PYTHON.play().await;
}

#[tokio::test]
#[ignore = "needs Node.js, Chromium and micromamba, to install other runtimes"]
async fn javascript_passes_every_scenario_on_other_runtimes() {
    JAVASCRIPT.play().await;
}
