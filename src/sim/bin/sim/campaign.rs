//! Runs a campaign: the canary, then many seeds on all cores, then the coverage check.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use quorate_sim::canary;
use quorate_sim::coverage::{Coverage, Sometimes};
use quorate_sim::ledger::{Campaign, Seen};
use quorate_sim::observer::Tally;
use quorate_sim::plan::{Plan, Theme};
use quorate_sim::world::{self, Run};
use quorate_sync::Mutex;

use crate::watchdog::watched;
use crate::{Args, ledger, replay};

/// The number of failed seeds after which a campaign stops.
const ENOUGH_FAILURES: usize = 3;

/// The smallest campaign that must reach every coverage situation.
const SEES_EVERYTHING: u64 = 4_000;

/// What a campaign found.
#[derive(Default)]
struct Findings {
    runs: u64,
    twice: u64,
    virtual_us: u64,
    tally: Tally,
    coverage: Coverage,
    failures: Vec<(u64, String)>,
    /// Seeds whose two runs differed.
    nondeterministic: Vec<u64>,
}

impl Findings {
    fn add(&mut self, seed: u64, run: &Run) {
        self.runs += 1;
        self.virtual_us += run.virtual_us;
        self.tally.add(&run.watch.tally);
        self.coverage.add(&run.watch.coverage);
        if let Some(violation) = &run.watch.violation {
            self.failures.push((seed, format!("{}: {}", violation.invariant, violation.what)));
        }
    }
}

/// Runs a campaign.
pub(crate) fn campaign(args: &Args) -> ExitCode {
    if let Err(silent) = canary::check() {
        eprintln!("sim: the canary: {silent}");
        return ExitCode::from(2);
    }
    println!("canary: disks that fake their syncs were detected, as expected");
    let started = Instant::now();
    let cpu = cpu_time();
    let commit = ledger::commit();
    let findings = run_all(args);
    let cpu = cpu_time().saturating_sub(cpu);
    report(&findings, started.elapsed(), cpu);
    if args.ledger {
        append(args, &findings, cpu, commit);
    }
    if let Some((seed, _)) = findings.failures.first() {
        replay::shrunk(&Plan::of_seed(*seed, args.wish()), args);
        println!("\nreplay it with: sim --seed {seed}");
        return ExitCode::FAILURE;
    }
    if !findings.nondeterministic.is_empty() {
        println!("seeds whose two runs differ: {:?}", findings.nondeterministic);
        return ExitCode::from(2);
    }
    let missing = findings.coverage.missing();
    if args.theme.is_none() && !missing.is_empty() {
        let words: Vec<&str> = missing.iter().map(|what| what.words()).collect();
        println!("never seen: {}", words.join("; "));
        if findings.runs >= SEES_EVERYTHING {
            return ExitCode::from(2);
        }
        println!("that is a failure only in a campaign of {SEES_EVERYTHING} seeds or more");
    }
    ExitCode::SUCCESS
}

/// Runs only the workload with gateways, on one core. For a single seed, it also prints the last
/// events of the run.
pub(crate) fn gateways(seeds: Range<u64>, last: usize) -> ExitCode {
    let mut coverage = Coverage::default();
    let mut failures = 0;
    for seed in seeds.clone() {
        let observer = world::run_gateways(seed, seeds.end - seeds.start == 1).watch;
        coverage.add(&observer.coverage);
        observer.story.iter().for_each(|story| println!("{}", story.render(last)));
        if let Some(violation) = observer.violation {
            println!("seed {seed}: {}: {}", violation.invariant, violation.what);
            failures += 1;
        }
    }
    for what in Sometimes::ALL.iter().filter(|what| coverage.count(**what) > 0) {
        println!("{:>12}  {}", coverage.count(*what), what.words());
    }
    println!("{failures} violations");
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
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

/// Runs one seed. Returns whether the campaign should continue.
fn run_seed(args: &Args, seed: u64, findings: &Mutex<Findings>, bar: &ProgressBar) -> bool {
    let plan = Plan::of_seed(seed, args.wish());
    if args.theme.is_some() && args.theme != Theme::of_seed(plan.seed) {
        bar.inc(1);
        return true;
    }
    let run = watched(format!("seed {seed}"), || world::run(&plan, false));
    let again = seed.is_multiple_of(args.twice_every.max(1));
    let again = again.then(|| world::run(&plan, false));
    let mut findings = findings.lock();
    findings.add(seed, &run);
    if let Some(again) = again {
        findings.twice += 1;
        let same = again.watch.trace == run.watch.trace && again.virtual_us == run.virtual_us;
        if !same || again.watch.tally != run.watch.tally {
            findings.nondeterministic.push(seed);
        }
    }
    let faults = findings.tally.fault_count();
    bar.set_message(format!(
        "{:.1} cluster-hours, {faults} faults, {} failed",
        hours(findings.virtual_us),
        findings.failures.len()
    ));
    bar.inc(1);
    findings.failures.len() < ENOUGH_FAILURES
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

/// The processor time of this process, in microseconds.
fn cpu_time() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let whole = u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000;
    whole + u64::try_from(time.tv_nsec / 1_000).unwrap_or(0)
}

fn report(findings: &Findings, took: Duration, cpu_us: u64) {
    let Findings { tally, coverage, .. } = findings;
    println!("\ncoverage (how often each situation occurred):");
    for what in Sometimes::ALL {
        println!("{:>12}  {}", coverage.count(*what), what.words());
    }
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
    println!(
        "{:.1} s, {:.1} s of processor time: {} simulated cluster-seconds per processor-second",
        took.as_secs_f64(),
        Duration::from_micros(cpu_us).as_secs_f64(),
        findings.virtual_us / cpu_us.max(1)
    );
    println!("{} violations", findings.failures.len());
    for (seed, what) in &findings.failures {
        println!("seed {seed}: {what}");
    }
}

/// Adds a campaign to the ledger.
fn append(args: &Args, findings: &Findings, cpu_us: u64, commit: String) {
    let tally = &findings.tally;
    let mut faults = BTreeMap::new();
    for ((kind, _), count) in &tally.faults {
        *faults.entry((*kind).to_owned()).or_default() += count;
    }
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let mut ledger = ledger::read();
    ledger.add_campaign(Campaign {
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
