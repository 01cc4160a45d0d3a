//! An independent check that recorded histories are linearizable.
//!
//! ```text
//!   real processes ── QUORATE_HISTORY ──► history.jsonl ──► by key ──► WGLChecker ──► verdict
//!                                                                         ▲
//!                                             docs/reference/protocol.md ──► Store ─┘
//! ```
//!
//! The project judges its histories itself, in `quorate_sim::history`. The author of both a store
//! and its checker may make the same mistake in each, so this program uses the checker of the crate
//! [`todc_utils`], by other authors, and a specification of its own, and no crate of this project.
//! One key is judged at a time, since linearizability is local (Herlihy and Wing §3.3).
//!
//! ```console
//! $ QUORATE_HISTORY=histories cargo test --release --test nodes torture::mixed -- --ignored
//! $ cargo run --release -p quorate-second-opinion -- histories/*.jsonl
//! $ cargo run --release -p quorate-second-opinion -- --control histories/*.jsonl
//! ```
//!
//! It skips reads that may be stale, and guarantees that span several keys: revisions and indexes
//! are compared only within a key.
//!
//! Exit codes: 0 if every key is linearizable, 1 if one is not, 2 if a file cannot be checked, 3 if
//! a key is undecided. With `--control`, 0 means that every corrupted key was found to be illegal.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;

mod call;
mod spoil;
mod store;
#[cfg(test)]
mod tests;
mod verdict;

use call::Timed;
use verdict::CheckResult;

/// Judges recorded histories with a linearizability checker that is not Quorate's own.
#[derive(Parser)]
#[command(name = "second-opinion")]
struct Arguments {
    /// History files, as written with `QUORATE_HISTORY`.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// The time limit for each key, in seconds.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Print nothing for keys with the expected verdict.
    #[arg(long)]
    quiet: bool,
    /// Corrupt one read of each key first, and expect every key to be illegal.
    #[arg(long)]
    control: bool,
}

/// The verdict counts for one file or for all files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    keys: usize,
    calls: usize,
    unknown: usize,
    illegal: usize,
    undecided: usize,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let started = Instant::now();
    let mut all = Tally::default();
    for file in &arguments.files {
        let keys = match call::read(file) {
            Ok(keys) => keys,
            Err(error) => {
                eprintln!("{}: {error}", file.display());
                return ExitCode::from(2);
            }
        };
        let tally = arguments.judge_file(&keys);
        println!("{}: {}", file.display(), tally.line());
        all.add(tally);
    }
    println!("in all, in {:.1} s: {}", started.elapsed().as_secs_f64(), all.line());
    all.exit_code(arguments.control)
}

impl Arguments {
    fn judge_file(&self, keys: &BTreeMap<Bytes, Vec<Timed>>) -> Tally {
        let mut tally = Tally::default();
        for (key, calls) in keys {
            let spoilt = if self.control { spoil::with_a_stale_read(calls) } else { None };
            if self.control && spoilt.is_none() {
                continue;
            }
            let calls = spoilt.as_ref().unwrap_or(calls);
            let started = Instant::now();
            let verdict = verdict::judge(calls, self.limit());
            tally.count(verdict, calls);
            let is_expected = verdict == self.expected();
            if !self.quiet || !is_expected {
                let key = key.escape_ascii();
                let calls = calls.len();
                let milliseconds = started.elapsed().as_millis();
                println!("{verdict:?}: {key}, {calls} calls, {milliseconds} ms");
            }
            if verdict == CheckResult::Illegal && !is_expected {
                explain(&verdict::shortest(calls, self.limit()));
            }
        }
        tally
    }

    fn limit(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn expected(&self) -> CheckResult {
        if self.control { CheckResult::Illegal } else { CheckResult::Linearizable }
    }
}

/// Prints the last calls of a history that is not linearizable.
fn explain(shortest: &[Timed]) {
    println!("  {} calls have no order; the last of them:", shortest.len());
    for timed in &shortest[shortest.len().saturating_sub(20)..] {
        let Timed { client, invoked_ns, ended_ns, call } = timed;
        let ended = ended_ns.map_or_else(|| "never".into(), |ended| ended.to_string());
        let op = &call.op;
        let answer = &call.answer;
        println!("  client {client}, {invoked_ns} to {ended}: {op:?} gave {answer:?}");
    }
}

impl Tally {
    fn count(&mut self, verdict: CheckResult, calls: &[Timed]) {
        self.keys += 1;
        self.calls += calls.len();
        self.unknown += calls.iter().filter(|timed| timed.call.answer.is_none()).count();
        self.illegal += usize::from(verdict == CheckResult::Illegal);
        self.undecided += usize::from(verdict == CheckResult::Undecided);
    }

    fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.calls += other.calls;
        self.unknown += other.unknown;
        self.illegal += other.illegal;
        self.undecided += other.undecided;
    }

    fn line(&self) -> String {
        let Self { keys, calls, unknown, illegal, undecided } = self;
        let linearizable = keys - illegal - undecided;
        format!(
            "{calls} calls ({unknown} of unknown outcome) to {keys} keys: {linearizable} keys \
             linearizable, {illegal} illegal, {undecided} undecided"
        )
    }

    fn exit_code(&self, control: bool) -> ExitCode {
        let wrong = if control { self.keys - self.illegal - self.undecided } else { self.illegal };
        match (wrong, self.undecided) {
            // A control run that corrupted no key proves nothing.
            _ if self.keys == 0 => ExitCode::from(2),
            (0, 0) => ExitCode::SUCCESS,
            (0, _) => ExitCode::from(3),
            (_, _) => ExitCode::from(1),
        }
    }
}
