//! Hunts planted bugs, in the copy of the sources that has them. Each bug is enabled in turn, and
//! seeds run until a claim fails. If no seed finds the bug, the core's tests are tried.
//!
//! The recorded run is tried first, so a hunt takes long only where the simulator has changed.
//!
//! Each saved plan that names the bug must find it too. A new bug with such a plan needs no seed.

use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_core::mutant::{self, Mutant};
use quorate_sim::ledger::MutantResult;
use quorate_sim::plan::Plan;
use quorate_sim::trial::Trial;

use crate::record_bugs::{Finder, finder_of, keep};
use crate::saved_plans::{self, Saved};
use crate::watchdog::watched;
use crate::{ledger, replay};

/// How many other seeds are tried for a saved plan that no longer finds its bug.
const SEEDS_OF_A_PLAN: u64 = 100;

/// The options of the hunt, which `sim --hunt` and `sim --record` pass to the copy.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The bugs to hunt, each as NAME or NAME=CLAIM
    #[arg(long, value_delimiter = ',', hide = true)]
    pub(crate) mutants: Vec<String>,
    /// The commit that the copy was made from
    #[arg(long, default_value = "", hide = true)]
    commit: String,
    /// Count a bug as found only if its recorded claim or test finds it
    #[arg(long, hide = true)]
    strict: bool,
    /// Run only the saved plans of the bugs
    #[arg(long, hide = true)]
    only_plans: bool,
}

/// What has found a bug.
struct Finding {
    seed: Option<u64>,
    by: String,
}

struct Hunt<'a> {
    bug: Mutant,
    /// What should find it.
    expected: Option<Finder<'a>>,
    /// Whether the bug counts as found only if `expected` finds it.
    is_strict: bool,
    recorded_seed: Option<u64>,
    /// The saved plans that name the bug.
    plans: Vec<&'a Saved>,
    commit: &'a str,
}

/// Hunts the chosen bugs. If `is_kept` is set, it records those that were found.
pub(crate) fn hunt(options: &Options, is_kept: bool) -> ExitCode {
    let Ok(plans) = saved_plans::all().inspect_err(|error| eprintln!("sim: {error}")) else {
        return ExitCode::FAILURE;
    };
    let records = if options.only_plans { vec![] } else { ledger::read().mutants };
    let hunts = options.mutants.iter().map(|wish| {
        let (name, claim) = wish.split_once('=').map_or((&**wish, None), |it| (it.0, Some(it.1)));
        let record = records.iter().find(|record| record.mutant == name);
        Hunt {
            bug: *Mutant::ALL.iter().find(|bug| bug.name() == name).expect("a checked name"),
            expected: claim.map(Finder::Claim).or(record.map(|record| finder_of(&record.by))),
            is_strict: options.strict || claim.is_some(),
            recorded_seed: record.and_then(|record| record.seed),
            plans: plans.iter().filter(|plan| plan.bug == name).collect(),
            commit: &options.commit,
        }
    });
    let hunts: Vec<Hunt<'_>> = hunts.collect();
    let found = on_all_cores(&hunts);
    let is_complete = found.len() == hunts.len();
    println!("{} of {} planted bugs were found", found.len(), hunts.len());
    if !is_complete && options.strict && !options.only_plans {
        println!(
            "A check may have gone blind. If it has not, `sim --record NAME` records what finds the \
             bug now."
        );
    }
    if is_kept {
        let mut ledger = ledger::read();
        keep(&mut ledger, found);
        ledger::write(&ledger);
    }
    if is_complete { ExitCode::SUCCESS } else { ExitCode::from(2) }
}

fn on_all_cores(hunts: &[Hunt<'_>]) -> Vec<MutantResult> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mine = std::iter::from_fn(|| hunts.get(next.fetch_add(1, Ordering::Relaxed)));
        mine.filter_map(Hunt::run).collect::<Vec<_>>()
    };
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("runs catch panics")).collect()
    })
}

impl Hunt<'_> {
    /// Prints the outcome, and returns it if the bug was found.
    fn run(&self) -> Option<MutantResult> {
        let name = self.bug.name();
        if self.plans.iter().filter(|saved| !self.check_plan(saved)).count() > 0 {
            return None;
        }
        let as_expected = self.expected.and_then(|finder| match finder {
            Finder::Claim(claim) => self.by_seeds(Some(claim)),
            Finder::Plan(_) => self.by_plan(),
            Finder::Script(_) => {
                self.by_tests(&["--test", "specification", "scripts::"], Some(finder))
            }
            Finder::Test(test) => self.by_tests(&[test], Some(finder)),
        });
        let by_any =
            || self.by_plan().or_else(|| self.by_seeds(None)).or_else(|| self.by_tests(&[], None));
        let may_change = !self.is_strict || self.expected.is_none();
        let Some(Finding { seed, by }) = as_expected.or_else(|| may_change.then(by_any)?) else {
            let by = self.expected.map_or(String::new(), |finder| format!(" by {}", finder.name()));
            println!("{name:<40} NOT FOUND{by}");
            return None;
        };
        println!("{name:<40} {by}{}", seed.map_or(String::new(), |seed| format!(", seed {seed}")));
        let (mutant, sentence) = (name.to_owned(), self.bug.sentence().to_owned());
        Some(MutantResult { mutant, sentence, seed, by, commit: self.commit.to_owned() })
    }

    /// Whether a saved plan finds the bug. If it does not, prints how to repair it.
    fn check_plan(&self, saved: &Saved) -> bool {
        let Saved { name, bug, claim, plan } = saved;
        let finds = |seed: &u64| {
            let trial = Trial::of_plan(Plan { seed: *seed, ..plan.clone() });
            let found = watched(format!("plan {name}"), || self.broken_claim(&trial, Some(claim)));
            found.as_ref() == Some(claim)
        };
        if finds(&plan.seed) {
            return true;
        }
        let advice = match (1..=SEEDS_OF_A_PLAN).find(finds) {
            Some(seed) => format!("set `seed = {seed}` in it"),
            None => "replace or delete it".to_owned(),
        };
        println!("{bug:<40} NOT FOUND by {claim} in plan `{name}`: {advice}");
        false
    }

    /// The first saved plan. All of them have passed [`Self::check_plan`].
    fn by_plan(&self) -> Option<Finding> {
        self.plans.first().map(|saved| Finding { seed: None, by: format!("plan `{}`", saved.name) })
    }

    fn by_seeds(&self, claim: Option<&str>) -> Option<Finding> {
        Trial::of_hunt(self.recorded_seed, claim).find_map(|trial| {
            let seed = trial.seed();
            let run = format!("seed {seed} with {}", self.bug.name());
            let found = watched(run, || self.broken_claim(&trial, claim))?;
            Some(Finding { seed: Some(seed), by: format!("{found}: {}", replay::claim(&found)) })
        })
    }

    /// The claim that a run breaks with the bug, if it breaks none without the bug.
    fn broken_claim(&self, trial: &Trial, claim: Option<&str>) -> Option<String> {
        mutant::arm(Some(self.bug));
        let mut found = trial.violation(None)?.invariant;
        // A run ends at its first violation, so another claim may have failed before the expected
        // one.
        if let Some(claim) = claim.filter(|claim| *claim != found) {
            found = trial.violation(Some(claim))?.invariant;
        }
        // Rerun without the planted bug. Otherwise a real bug would make every hunt succeed.
        mutant::arm(None);
        if let Some(real) = trial.violation(None) {
            println!("seed {} breaks {} without a planted bug", trial.seed(), real.invariant);
            return None;
        }
        Some(found)
    }

    /// A script or test of the core that fails with the bug, and passes without it.
    fn by_tests(&self, chosen: &[&str], expected: Option<Finder<'_>>) -> Option<Finding> {
        let failures = |bug: &str| {
            let mut tests = Command::new("cargo");
            tests.args(["test", "--no-fail-fast", "-p", "quorate-core-tests"]).args(chosen);
            tests.args(["--", "--include-ignored", "--skip", "on_demand_"]);
            // Do not save failures caused by a planted bug as regression cases.
            tests.env("QUORATE_MUTANT", bug).env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
            let output = tests.current_dir(ledger::project(".")).output().ok()?;
            Some(failures_in(&String::from_utf8_lossy(&output.stdout)))
        };
        let is_expected = |by: &String| expected.is_none_or(|finder| finder == finder_of(by));
        let by = failures(self.bug.name())?.into_iter().find(is_expected)?;
        (!failures("")?.contains(&by)).then_some(Finding { seed: None, by })
    }
}

/// The scripts and tests that have failed. Scripts come first: their names state what they check.
fn failures_in(output: &str) -> Vec<String> {
    let paths = output.lines().filter_map(|line| line.trim().strip_suffix(".txt"));
    let scripts = paths.filter_map(|path| path.rsplit('/').next());
    let tests =
        output.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
    let scripts = scripts.map(|name| format!("script `{name}`"));
    scripts.chain(tests.map(|name| format!("test `{name}`"))).collect()
}
