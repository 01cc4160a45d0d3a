//! `sim`: the simulator's command line.
//!
//! ```text
//! sim --seed 42                 replay one seed and print what happened
//! sim --plan FILE               run a plan from a file
//! sim --seeds 1000              run a batch on all cores
//! sim --minutes 10 --ledger     run for ten minutes and add the result to docs/design/reliability.json
//! sim --page                    regenerate the figures in the docs and the README
//! sim --only users --seeds 500  run one small simulation; with --seed, replay a seed of it
//! sim --record                  hunt the planted bugs that have no recorded run, and record them
//! sim --hunt seeds              check that seeds still find their planted bugs
//! sim --hunt plans              check that each saved plan fails with its planted bug
//! sim --plant DIR               copy the sources to DIR and add the planted bugs
//! ```
//!
//! Exits with 0 if all claims hold and with 1 if a claim is violated. Exits with 2 if the
//! simulation itself is at fault: the canary went undetected, two runs of a seed differed, a
//! required situation never occurred, or a planted bug was not found.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use quorate_sim::plan::{Plan, Theme, Wish};
use quorate_sim::small::Small;

mod generate_docs;
mod ledger;
mod mutant_score;
#[cfg(feature = "mutants")]
mod mutants;
mod plant;
mod record_bugs;
mod replay;
mod saved_plans;
mod seed_batch;
mod watchdog;

/// Runs the whole cluster in one deterministic process, under faults.
#[derive(Parser, Debug)]
#[command(name = "sim", about)]
struct Args {
    /// Replay one seed and print what happened
    #[arg(long, conflicts_with_all = ["plan", "seeds", "minutes"])]
    seed: Option<u64>,
    /// Run a plan from a file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "minutes"])]
    plan: Option<PathBuf>,
    /// Run a batch of N seeds
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// Run a batch for N minutes
    #[arg(long, value_name = "N")]
    minutes: Option<u64>,
    /// Run only this small simulation, with its own seeds
    #[arg(long, value_name = "NAME", conflicts_with_all = ["plan", "theme", "ledger", "nodes", "run_ms"])]
    only: Option<Small>,
    /// Run only the small simulations of a batch
    #[arg(long, conflicts_with_all = ["seed", "plan", "only", "theme", "ledger"])]
    small: bool,
    /// The batch's first seed
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    from: u64,
    /// Run only the seeds that have this theme
    #[arg(long, conflicts_with_all = ["seed", "plan", "ledger"])]
    theme: Option<Theme>,
    /// The number of nodes (default: chosen by the seed)
    #[arg(long, value_name = "N")]
    nodes: Option<u64>,
    /// How long faults and load last, in virtual milliseconds (default: chosen by the seed)
    #[arg(long, value_name = "MS")]
    run_ms: Option<u64>,
    /// The number of threads (default: one per core)
    #[arg(long, value_name = "N")]
    threads: Option<usize>,
    /// Run every n-th seed of a batch twice and compare
    #[arg(long, value_name = "N", default_value_t = 20)]
    twice_every: u64,
    /// Add the batch to docs/design/reliability.json
    #[arg(long)]
    ledger: bool,
    /// Write the generated parts of README.md, docs/design/reliability.md and src/sim/README.md
    #[arg(long)]
    page: bool,
    /// Copy the project's sources into this folder and add the planted bugs
    #[arg(long, value_name = "DIR")]
    plant: Option<PathBuf>,
    /// Check that planted bugs are still found as recorded: `seeds`, `plans`, `all`, or names with
    /// commas
    #[arg(long, value_name = "BUGS", conflicts_with = "record")]
    hunt: Option<String>,
    /// Hunt planted bugs and record what finds them: `new`, `all`, or NAME[=CLAIM] with commas
    #[arg(long, value_name = "BUGS", num_args = 0..=1, default_missing_value = "new")]
    record: Option<String>,
    /// How many of a run's last events to print in full
    #[arg(long, value_name = "N", default_value_t = 60)]
    last: usize,
    /// The maximum number of runs spent on shrinking a failing plan
    #[arg(long, value_name = "N", default_value_t = 600)]
    shrink_runs: usize,
    #[cfg(feature = "mutants")]
    #[command(flatten)]
    in_copy: mutants::Options,
}

impl Args {
    fn wish(&self) -> Wish {
        Wish { nodes: self.nodes, run_ms: self.run_ms }
    }
}

fn main() -> ExitCode {
    // A panic inside a run is reported as a violation, so do not print it here too.
    std::panic::set_hook(Box::new(|_| {}));
    let args = Args::parse();
    #[cfg(feature = "mutants")]
    if !args.in_copy.mutants.is_empty() {
        return mutants::hunt(&args.in_copy, args.ledger);
    }
    if let Some(to) = &args.plant {
        return plant(to);
    }
    if let Some(choice) = args.hunt.as_ref().or(args.record.as_ref()) {
        return record_bugs::hunt(choice, args.record.is_some());
    }
    if let Some(seed) = args.seed {
        return match args.only {
            Some(small) => replay::replay_small(small, seed, &args),
            None => replay::replay(&Plan::of_seed(seed, args.wish()), &args),
        };
    }
    if let Some(path) = &args.plan {
        return replay::replay_file(path, &args);
    }
    if args.seeds.is_some() || args.minutes.is_some() {
        return seed_batch::run_batch(&args);
    }
    if args.page {
        return generate_docs::write();
    }
    eprintln!("sim: say what to run: --seed S, --plan FILE, --seeds N, --minutes N or --page");
    ExitCode::from(64)
}

fn plant(to: &Path) -> ExitCode {
    match plant::plant(&ledger::project("."), to) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sim: {error}");
            ExitCode::FAILURE
        }
    }
}
