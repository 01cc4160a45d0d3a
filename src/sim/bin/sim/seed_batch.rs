//! Runs a batch: the canary, then many seeds on all cores, then the coverage check. Each seed of the
//! large simulation brings its [share](Small::share) of the small ones.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use quorate_sim::canary;
use quorate_sim::coverage::{Coverage, Sometimes, start_decisions};
use quorate_sim::invariants::Violation;
use quorate_sim::ledger::{SeedBatch, Seen};
use quorate_sim::observer::Tally;
use quorate_sim::plan::{Plan, Theme};
use quorate_sim::small::Small;
use quorate_sim::world::{self, Run};
use quorate_sync::Mutex;
use rustix::time::ClockId;

use crate::watchdog::watched;
use crate::{Args, ledger, replay};

/// The number of failed seeds after which a batch stops.
const ENOUGH_FAILURES: usize = 3;

/// The smallest batch that must reach every coverage situation.
const SEES_EVERYTHING: u64 = 4_000;

/// A seed, of a small simulation or else of the large one.
#[derive(Clone, Copy)]
struct Seed(Option<Small>, u64);

/// The options that replay it.
impl std::fmt::Display for Seed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self(Some(small), seed) => write!(f, "--only {} --seed {seed}", small.name()),
            Self(None, seed) => write!(f, "--seed {seed}"),
        }
    }
}

/// What a batch has spent on a small simulation.
#[derive(Default)]
struct Spent {
    runs: u64,
    cpu_us: u64,
}

/// What a batch found. The figures before `small` are those of the large simulation.
#[derive(Default)]
struct Findings {
    runs: u64,
    twice: u64,
    virtual_us: u64,
    tally: Tally,
    small: BTreeMap<Small, Spent>,
    coverage: Coverage,
    failures: Vec<(Seed, String)>,
    /// Seeds whose two runs differed.
    nondeterministic: Vec<Seed>,
}

impl Findings {
    fn add(&mut self, seed: u64, run: &Run) {
        self.runs += 1;
        self.virtual_us += run.virtual_us;
        self.tally.add(&run.watch.tally);
        self.coverage.add(&run.watch.coverage);
        if let Some(violation) = &run.watch.violation {
            self.fail(Seed(None, seed), violation);
        }
    }

    fn fail(&mut self, seed: Seed, Violation { invariant, what }: &Violation) {
        self.failures.push((seed, format!("{invariant}: {what}")));
    }
}

/// Runs a batch.
pub(crate) fn run_batch(args: &Args) -> ExitCode {
    if let Err(silent) = canary::check() {
        eprintln!("sim: the canary: {silent}");
        return ExitCode::from(2);
    }
    println!("canary: disks that fake their syncs were detected, as expected");
    let started = Instant::now();
    let cpu = cpu_time(ClockId::ProcessCPUTime);
    let commit = ledger::commit();
    let findings = run_all(args);
    let cpu = cpu_time(ClockId::ProcessCPUTime).saturating_sub(cpu);
    report(&findings, started.elapsed(), cpu);
    if args.ledger {
        append(args, &findings, cpu, commit);
    }
    if let Some((seed, _)) = findings.failures.first() {
        match *seed {
            Seed(None, seed) => replay::shrunk(&Plan::of_seed(seed, args.wish()), args),
            Seed(Some(Small::Quiet), seed) => replay::shrunk(&Plan::quiet(seed), args),
            Seed(Some(_), _) => {}
        }
        println!("\nreplay it with: sim {seed}");
        return ExitCode::FAILURE;
    }
    if !findings.nondeterministic.is_empty() {
        findings.nondeterministic.iter().for_each(|seed| println!("two runs differ: sim {seed}"));
        return ExitCode::from(2);
    }
    let missing = findings.coverage.missing();
    if args.theme.is_none() && findings.runs > 0 && !missing.is_empty() {
        let words: Vec<&str> = missing.iter().map(|what| what.words()).collect();
        println!("never seen: {}", words.join("; "));
        if findings.runs >= SEES_EVERYTHING {
            return ExitCode::from(2);
        }
        println!("that is a failure only in a batch of {SEES_EVERYTHING} seeds or more");
    }
    ExitCode::SUCCESS
}

fn run_all(args: &Args) -> Findings {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = args.threads.unwrap_or(cores).max(1);
    let deadline = args.minutes.map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    let last = args.seeds.map_or(u64::MAX, |seeds| args.from.saturating_add(seeds));
    let next = AtomicU64::new(args.from);
    let findings = Mutex::new(Findings::default());
    let bar = progress(args);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
                    if seed >= last || late || !run_seed(args, seed, &findings, &bar) {
                        break;
                    }
                }
            });
        }
    });
    bar.finish_and_clear();
    std::mem::take(&mut findings.lock())
}

/// Runs one seed of the batch. Returns whether the batch should continue.
fn run_seed(args: &Args, seed: u64, findings: &Mutex<Findings>, bar: &ProgressBar) -> bool {
    let own = seed..seed.saturating_add(1);
    if let Some(small) = args.only {
        run_small(args, small, own, findings);
    } else if args.theme.is_none() {
        if !args.small {
            run_large(args, seed, findings);
        }
        Small::ALL.into_iter().for_each(|it| run_small(args, it, it.share(&own), findings));
    } else if args.theme == Theme::of_seed(seed) {
        run_large(args, seed, findings);
    }
    let findings = findings.lock();
    let faults = findings.tally.fault_count();
    bar.set_message(format!(
        "{:.1} cluster-hours, {faults} faults, {} failed",
        hours(findings.virtual_us),
        findings.failures.len()
    ));
    bar.inc(1);
    findings.failures.len() < ENOUGH_FAILURES
}

fn run_small(args: &Args, small: Small, seeds: Range<u64>, findings: &Mutex<Findings>) {
    // The watchdog's thread costs nearly as much as the quickest run, so one serves for all.
    watched(format!("one of the seeds {seeds:?} of `{}`", small.name()), || {
        seeds.for_each(|number| run_small_seed(args, small, number, findings));
    });
}

fn run_small_seed(args: &Args, small: Small, number: u64, findings: &Mutex<Findings>) {
    let seed = Seed(Some(small), number);
    let began = cpu_time(ClockId::ThreadCPUTime);
    let outcome = small.run(number, None);
    let cpu_us = cpu_time(ClockId::ThreadCPUTime).saturating_sub(began);
    let runs_twice = number.is_multiple_of(args.twice_every.max(1));
    let differs = runs_twice && small.run(number, None) != outcome;
    let mut findings = findings.lock();
    let spent = findings.small.entry(small).or_default();
    spent.runs += 1;
    spent.cpu_us += cpu_us;
    findings.coverage.add(&outcome.coverage);
    findings.nondeterministic.extend(differs.then_some(seed));
    if let Some(violation) = outcome.violations.first() {
        findings.fail(seed, violation);
    }
}

fn run_large(args: &Args, seed: u64, findings: &Mutex<Findings>) {
    let plan = Plan::of_seed(seed, args.wish());
    let run = watched(format!("seed {seed}"), || world::run(&plan, false));
    let again = seed.is_multiple_of(args.twice_every.max(1));
    let again = again.then(|| world::run(&plan, false));
    let mut findings = findings.lock();
    findings.add(seed, &run);
    if let Some(again) = again {
        findings.twice += 1;
        let same = again.watch.trace == run.watch.trace && again.virtual_us == run.virtual_us;
        if !same || again.watch.tally != run.watch.tally {
            findings.nondeterministic.push(Seed(None, seed));
        }
    }
}

fn progress(args: &Args) -> ProgressBar {
    let bar = args.seeds.map_or_else(ProgressBar::no_length, ProgressBar::new);
    let template = "{elapsed_precise} {wide_bar} {pos} seeds ({per_sec}) {msg}";
    bar.with_style(ProgressStyle::with_template(template).expect("a template of ours"))
}

/// Hours of virtual time.
#[expect(clippy::cast_precision_loss, reason = "a figure for people")]
pub(crate) fn hours(us: u64) -> f64 {
    us as f64 / 3.6e9
}

/// The CPU time of this process or this thread, in microseconds.
fn cpu_time(clock: ClockId) -> u64 {
    let time = rustix::time::clock_gettime(clock);
    let whole = u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000;
    whole + u64::try_from(time.tv_nsec / 1_000).unwrap_or(0)
}

fn report(findings: &Findings, took: Duration, cpu_us: u64) {
    let coverage = &findings.coverage;
    println!("\ncoverage (how often each situation occurred):");
    for what in Sometimes::ALL.iter().filter(|it| findings.runs > 0 || coverage.count(**it) > 0) {
        println!("{:>12}  {}", coverage.count(*what), what.words());
    }
    let missing = coverage.missing_starts();
    let all = start_decisions::KINDS.len();
    if missing.len() < all {
        let count = missing.len();
        println!("\nno seed reached {count} of {all} decisions at a start: {}", missing.join("; "));
    }
    if findings.runs > 0 {
        report_large(findings);
    }
    for (small, Spent { runs, cpu_us }) in &findings.small {
        let seconds = Duration::from_micros(*cpu_us).as_secs_f64();
        println!("{runs} runs of `{}` in {seconds:.1} s of CPU time", small.name());
    }
    println!(
        "in all {:.1} s, and {:.1} s of CPU time",
        took.as_secs_f64(),
        Duration::from_micros(cpu_us).as_secs_f64(),
    );
    println!("{} violations", findings.failures.len());
    for (seed, what) in &findings.failures {
        println!("sim {seed}: {what}");
    }
}

fn report_large(findings: &Findings) {
    let tally = &findings.tally;
    println!("\nfaults, by the role of the node they struck:");
    let mut kinds: Vec<&str> = tally.faults.keys().map(|(kind, _)| *kind).collect();
    kinds.dedup();
    for kind in kinds {
        let of_kind = tally.faults.iter().filter(|((of, _), _)| *of == kind);
        let roles: Vec<String> =
            of_kind.map(|((_, role), count)| format!("{role} {count}")).collect();
        println!("  {kind:<28} {}", roles.join(", "));
    }
    println!(
        "\n{} runs ({} of them twice), {:.2} simulated cluster-hours, {} faults, {} calls answered, \
         {} entries, {} messages, {} facts checked",
        findings.runs,
        findings.twice,
        hours(findings.virtual_us),
        tally.fault_count(),
        tally.done,
        tally.committed,
        tally.messages,
        tally.facts
    );
}

/// Adds a batch to the ledger.
fn append(args: &Args, findings: &Findings, cpu_us: u64, commit: String) {
    let tally = &findings.tally;
    let mut faults = BTreeMap::new();
    for ((kind, _), count) in &tally.faults {
        *faults.entry((*kind).to_owned()).or_default() += count;
    }
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let mut ledger = ledger::read();
    ledger.add_batch(SeedBatch {
        commit,
        unix_time: since.map_or(0, |since| since.as_secs()),
        first_seed: args.from,
        runs: findings.runs,
        twice: findings.twice,
        virtual_ms: findings.virtual_us / 1_000,
        cpu_ms: cpu_us / 1_000,
        calls: tally.done,
        entries: tally.committed,
        messages: tally.messages,
        messages_lost: tally.lost,
        messages_doubled: tally.doubled,
        messages_replayed: tally.replayed,
        starts: tally.starts,
        facts: tally.facts,
        violations: findings.failures.len() as u64,
        faults,
    });
    let seen = |what: &Sometimes| Seen {
        what: what.words().to_owned(),
        times: findings.coverage.count(*what),
    };
    ledger.seen = Sometimes::ALL.iter().map(seen).collect();
    ledger::write(&ledger);
    println!("added to docs/design/reliability.json; `sim --page` writes the pages from it");
}
