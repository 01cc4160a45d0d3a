//! Tries one mutant in a copy of the sources: cheap checks first, until one fails.

use std::fs::File;
use std::path::PathBuf;
use std::time::Instant;

use super::results::MutantOutcome;
use super::sample::{self, Mutant};
use crate::shell;

/// Lists the mutants, except in the files that only tests and the simulator use.
const LIST: &str = "../tool/bin/cargo-mutants mutants --list --diff --colors never \
    -p quorate-raft -p quorate-state -p quorate-core \
    -e src/core/fs/memory.rs -e src/state/kv/value/in_memory_store.rs -E fingerprint -e src/raft/node/test_access.rs";

/// With small codegen units, a mutant rebuilds little. Property tests draw the same cases for each
/// mutant, and neither shrink nor save a failure.
const SETTINGS: &str = "CARGO_TARGET_DIR=../build CARGO_INCREMENTAL=1 CARGO_TERM_COLOR=never \
    CARGO_PROFILE_DEV_CODEGEN_UNITS=256 RUST_BACKTRACE=0 \
    PROPTEST_RNG_SEED=1 PROPTEST_MAX_SHRINK_ITERS=0 PROPTEST_DISABLE_FAILURE_PERSISTENCE=1";

/// Together, these take less than a minute of CPU time. The first two include small simulations.
const SEEDS: [&str; 3] = ["--seeds 10", "--from 11 --seeds 50", "--small --from 61 --seeds 190"];

const SPECIFICATION: &str = "-p quorate-core-tests --test specification";

/// nextest's exit code for a failed test.
const TEST_FAILED: i32 = 100;
/// The exit code of cargo and nextest for a failed build.
const BUILD_FAILED: i32 = 101;

/// A copy of one commit, which passes all checks without a mutant.
pub(super) struct MutantRunner {
    commit: String,
    jobs: usize,
    _lock: File,
}

impl MutantRunner {
    pub(super) fn open(commit: &str, jobs: usize) -> Result<Self, String> {
        let lock = std::fs::create_dir_all(path("copy")).and_then(|()| File::create(path("lock")));
        let lock = lock.map_err(|error| format!("target/mutants: {error}"))?;
        lock.try_lock().map_err(|_| "another round is running in target/mutants")?;
        let bench = Self { commit: commit.to_owned(), jobs, _lock: lock };
        bench.restore()?;
        // A simulator that does not know an option would seem to catch every mutant.
        let checked = format!("{commit} {SEEDS:?}");
        if read("passed") != checked {
            println!("checking the copy without a mutant; the output is in target/mutants/log");
            let units = "-p quorate-raft -p quorate-state -p quorate-core --lib --run-ignored all";
            if bench.check(&[units.to_owned(), SPECIFICATION.to_owned()])?.0
                != MutantOutcome::Survived
            {
                return Err(format!("{}\ncommit {commit} fails without a mutant", read("log")));
            }
            write("passed", &checked)?;
        }
        Ok(bench)
    }

    /// All mutants, or those in the lines that have changed since a commit.
    pub(super) fn mutants(&self, since: Option<&str>) -> Result<Vec<Mutant>, String> {
        self.restore()?;
        let mut line = format!("cd target/mutants/copy; {LIST}");
        if let Some(since) = since {
            // A file that was only moved has no changed lines.
            let diff = format!("git diff --find-renames -l0 {since} {} -- src", self.commit);
            write("changes", &shell::output(&diff)?)?;
            line.push_str(" --in-diff ../changes");
        }
        Ok(sample::parse(&shell::output(&line)?))
    }

    /// Prints and returns the verdict, and what caught the mutant.
    pub(super) fn judge(&self, mutant: &Mutant) -> Result<(MutantOutcome, String), String> {
        let began = Instant::now();
        self.restore()?;
        write("diff", &mutant.diff)?;
        shell::output(&format!("cd target/mutants; patch --force copy/{} diff", mutant.file()))?;
        let (verdict, note) = self.check(&tests_for(mutant.file()))?;
        println!("{:<10}{} ({note}, {} s)", verdict.word(), mutant.name, began.elapsed().as_secs());
        Ok((verdict, note))
    }

    /// With an index of its own, git rewrites only the files that differ from the commit.
    fn restore(&self) -> Result<(), String> {
        let line = format!(
            "GIT_INDEX_FILE=$PWD/target/mutants/index \
             git --work-tree=target/mutants/copy read-tree --reset -u {}",
            self.commit
        );
        shell::output(&line).map(drop)
    }

    fn check(&self, tests: &[String]) -> Result<(MutantOutcome, String), String> {
        let jobs = self.jobs;
        let broken = || Err(format!("{}\nthat failure is not a verdict on a mutant", read("log")));
        for choice in tests {
            let line = format!(
                "cargo nextest run --config \"target.'cfg(unix)'.runner='{}'\" --no-tests pass \
                 --max-fail 1:immediate --test-threads {jobs} {choice}",
                limited(30)
            );
            match self.run(&line)? {
                0 => {}
                TEST_FAILED => return Ok((MutantOutcome::Caught, failed_test(&read("log")))),
                BUILD_FAILED if is_refused(&read("log")) => {
                    return Ok((MutantOutcome::Unviable, "-".to_owned()));
                }
                _ => return broken(),
            }
        }
        if self.run("cargo build -p quorate-sim --bin sim")? != 0 {
            return broken();
        }
        for seeds in SEEDS {
            let sim = format!("../build/debug/sim --threads {jobs} --shrink-runs 0 {seeds}");
            match self.run(&format!("{} {sim}", limited(90)))? {
                0 => {}
                // A violation, a failed self-check, a panic, SIGABRT without memory, or SIGXCPU.
                1 | 2 | 101 | 134 | 152 => {
                    return Ok((MutantOutcome::Caught, format!("sim {seeds}")));
                }
                _ => return broken(),
            }
        }
        Ok((MutantOutcome::Survived, "-".to_owned()))
    }

    /// Runs a line in the copy, and returns its exit code.
    fn run(&self, line: &str) -> Result<i32, String> {
        let line = format!(
            "cd target/mutants/copy; export {SETTINGS} CARGO_BUILD_JOBS={}; \
             exec >../log 2>&1 </dev/null; {line} || exit $?",
            self.jobs
        );
        let status = shell::bash(&line, false).status().map_err(|error| error.to_string())?;
        status.code().ok_or_else(|| format!("`{line}` ended with {status}"))
    }
}

/// Bounds a program's memory and CPU time. A bound on wall time would let a busy machine
/// catch mutants.
fn limited(seconds: u32) -> String {
    format!("prlimit --core=0 --data={} --cpu={seconds}:", 4_u64 << 30)
}

/// Whether a build failed for errors in the code, and not for a signal or a full disk.
fn is_refused(log: &str) -> bool {
    log.contains("previous error") && !log.contains("(os error") && !log.contains("linking with")
}

/// The tests that can notice a change of this file, as options of nextest, the likeliest first.
fn tests_for(file: &str) -> Vec<String> {
    let own = sample::crate_of(file);
    let modules = file.trim_end_matches(".rs").split('/').skip(2);
    let words: Vec<&str> = modules.filter(|word| !["kv", "mod"].contains(word)).collect();
    let near = format!("test(/({})/)", words.join("|"));
    // The tests of the write-ahead log take long, and run little else.
    let is_of_wal = words.iter().any(|word| ["wal", "fs", "log_feed", "store"].contains(word));
    let useful = if is_of_wal { "all()" } else { "not test(/^wal::/)" };
    let mut tests = vec![
        format!("-p quorate-{own} --lib -E '{near}'"),
        format!("-p quorate-{own} --lib -E '{useful} and not {near}'"),
    ];
    // The core builds on the other two crates.
    tests.extend((own != "core").then(|| format!("-p quorate-core --lib -E '{useful}'")));
    tests.push(SPECIFICATION.to_owned());
    tests.push(format!("-p quorate-{own} --lib --run-ignored only -E '{useful}'"));
    tests
}

/// The name of the first test that failed, from nextest's output.
fn failed_test(log: &str) -> String {
    let is_failure = |line: &&str| {
        ["FAIL ", "SIG", "ABORT"].iter().any(|word| line.trim_start().starts_with(word))
    };
    let name = log.lines().find(is_failure).and_then(|line| line.split(' ').next_back());
    name.unwrap_or("a test").to_owned()
}

fn path(name: &str) -> PathBuf {
    shell::root().join("target/mutants").join(name)
}

fn read(name: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(path(name)).unwrap_or_default()).into_owned()
}

fn write(name: &str, text: &str) -> Result<(), String> {
    std::fs::write(path(name), text).map_err(|error| format!("target/mutants/{name}: {error}"))
}
