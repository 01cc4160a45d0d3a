//! Starts programs in the project's root.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("src/xtask").to_owned()
}

/// `cargo run` sets environment variables that describe this package, and this removes them. Build
/// scripts watch some of them, so a nested cargo would otherwise rebuild what a plain cargo has
/// built.
fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    // The steps look for their programs in target/.
    command.env_remove("CARGO_TARGET_DIR").current_dir(root());
    command
}

/// A command that runs a line in bash, with a low priority if it runs beside another step.
pub(crate) fn bash(line: &str, is_nice: bool) -> Command {
    let mut command = command("nice");
    command.args(["-n", if is_nice { "19" } else { "0" }, "bash", "-euo", "pipefail", "-c", line]);
    command
}

/// Whether a line succeeds. It prints nothing.
pub(crate) fn holds(line: &str) -> bool {
    let mut command = bash(line, false);
    command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|it| it.success())
}

/// What a line prints.
pub(crate) fn output(line: &str) -> Result<String, String> {
    let output = bash(line, false).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("cannot run `{line}`: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(text).ok_or_else(|| format!("`{line}` failed"))
}

pub(crate) fn cargo(words: &[&str]) -> Result<(), String> {
    finish(command("cargo").args(words), &format!("cargo {}", words.join(" ")))
}

/// Runs a command to its end. `line` names it in an error.
pub(crate) fn finish(command: &mut Command, line: &str) -> Result<(), String> {
    let status = command.status().map_err(|error| format!("cannot run `{line}`: {error}"))?;
    status.success().then_some(()).ok_or_else(|| format!("`{line}` ended with {status}"))
}
