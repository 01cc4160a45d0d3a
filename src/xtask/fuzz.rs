//! `cargo xtask fuzz`: builds the fuzzer in `tests/parsers`, and runs it on one parser after another.

use std::path::Path;

use crate::shell::{self, root};

/// Cargo keeps the crates that it builds through a wrapper apart from the others. Without `-p`, the
/// dependencies have their usual features, so the usual build has most of them already.
const BUILD: &str = "RUSTC_WORKSPACE_WRAPPER=$PWD/tests/parsers/instrument \
                     cargo build --bin fuzz --features quorate-parser-tests/libfuzzer";
const PROGRAM: &str = "target/debug/fuzz";
const FOLDER: &str = "target/fuzz";
/// `Target::feed` checks the memory of each input, because `-malloc_limit_mb` needs a sanitizer.
const LIMITS: &str = "-timeout=20 -rss_limit_mb=2048 -max_len=65536";

pub(crate) fn run(words: &[&str]) -> Result<(), String> {
    let (names, minutes) = match words {
        [names @ .., "--minutes", minutes] => (names, *minutes),
        names => (names, "10"),
    };
    let seconds = minutes.parse::<f64>().map(|minutes| (minutes * 60.0).ceil()).ok();
    let seconds = seconds.filter(|it| it.is_normal() && *it > 0.0);
    let seconds = seconds.ok_or_else(|| format!("{minutes:?} is not a number of minutes"))?;
    shell::finish(&mut shell::bash(BUILD, false), BUILD)?;
    let all = shell::output(&format!("QUORATE_SAMPLES={FOLDER} {PROGRAM} 2>/dev/null"))?;
    let all: Vec<&str> = all.lines().collect();
    if let Some(other) = names.iter().find(|name| !all.contains(name)) {
        return Err(format!("{other:?} is not a parser: choose from {}", all.join(", ")));
    }
    println!("{:16}{:>12}{:>8}{:>16}", "parser", "inputs", "edges", "CPU time");
    let chosen = all.into_iter().filter(|name| names.is_empty() || names.contains(name));
    let faults: Vec<String> = chosen.filter_map(|name| fuzz(name, seconds).err()).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n")) }
}

/// Prints a row of the table. The inputs that reach new code stay for the next run.
fn fuzz(name: &str, seconds: f64) -> Result<(), String> {
    let program = format!("QUORATE_PARSER={name} {PROGRAM}");
    let corpus = format!("{FOLDER}/{name}");
    let has_passed = shell::holds(&format!(
        "TIMEFORMAT='cpu-seconds: %0U %0S'; {{ time {program} {LIMITS} -max_total_time={seconds} \
         -print_final_stats=1 -artifact_prefix={corpus}- {corpus}; }} 2>{corpus}.log"
    ));
    let log = read(&root().join(format!("{corpus}.log")))?;
    let after = |label| log.rsplit_once(label).map_or("", |(_, rest)| rest).split_whitespace();
    let inputs = after("number_of_executed_units:").next().unwrap_or("?");
    let edges = after(" cov:").next().unwrap_or("?");
    let used: u64 = after("cpu-seconds:").filter_map(|time| time.parse::<u64>().ok()).sum();
    println!("{name:16}{inputs:>12}{edges:>8}{used:>14} s");
    match after("Test unit written to").next() {
        _ if has_passed => Ok(()),
        Some(input) => Err(format!("{name} has a fault: repeat it with `{program} {input}`")),
        None => Err(format!("the fuzzer of {name} failed: see {corpus}.log")),
    }
}

fn read(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
