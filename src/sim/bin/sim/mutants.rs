//! Checks which planted bugs are found. Each bug is enabled in turn, and seeds run until a claim
//! fails. If no seed finds the bug, the core's tests are tried.

use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_core::mutant::{self, Mutant};
use quorate_sim::ledger::MutantResult;
use quorate_sim::plan::{Plan, Wish};
use quorate_sim::world;

use crate::ledger;

/// Looks for every bug whose name contains one of the comma-separated texts in `only`.
pub(crate) fn measure(seeds: u64, only: &str, keep: bool) -> ExitCode {
    let is_chosen = |mutant: &Mutant| only.split(',').any(|text| mutant.name().contains(text));
    let chosen: Vec<Mutant> = Mutant::ALL.iter().copied().filter(is_chosen).collect();
    let found = Mutex::new(vec![None; chosen.len()]);
    let next = AtomicUsize::new(0);
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(mutant) = chosen.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = by_seeds(*mutant, seeds);
                    report(&result);
                    let place = chosen.iter().position(|other| other == mutant).unwrap_or(0);
                    let mut found = found.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                    if let Some(slot) = found.get_mut(place) {
                        *slot = Some(result);
                    }
                }
            });
        }
    });
    let found = found.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut found: Vec<MutantResult> = found.into_iter().flatten().collect();
    for result in found.iter_mut().filter(|result| result.by.is_none()) {
        result.by = by_tests(&result.mutant);
        report(result);
    }
    let left = found.iter().filter(|result| result.by.is_none()).count();
    println!("{} of {} found", found.len() - left, found.len());
    if keep {
        let mut ledger = ledger::read();
        // A new result for a bug replaces the old one.
        ledger.mutants.retain(|old| !found.iter().any(|new| new.mutant == old.mutant));
        ledger.mutants.extend(found);
        let place = |name: &str| Mutant::ALL.iter().position(|mutant| mutant.name() == name);
        ledger.mutants.retain(|old| place(&old.mutant).is_some());
        ledger.mutants.sort_by_key(|found| place(&found.mutant));
        ledger::write(&ledger);
    }
    if left == 0 { ExitCode::SUCCESS } else { ExitCode::from(2) }
}

fn report(found: &MutantResult) {
    let by = found.by.as_deref().unwrap_or("not found");
    let seeds = found.seeds.map_or(String::new(), |seeds| format!(", {seeds} seeds"));
    println!("{:<40} {by}{seeds}", found.mutant);
}

fn by_seeds(mutant: Mutant, seeds: u64) -> MutantResult {
    let violation = |seed, armed| {
        mutant::arm(armed);
        world::run(&Plan::of_seed(seed, Wish::default()), false).watch.violation
    };
    let failing = (1..=seeds).find_map(|seed| {
        let found = violation(seed, Some(mutant))?;
        // Otherwise one real bug would seem to find every planted one.
        if let Some(real) = violation(seed, None) {
            println!("seed {seed} breaks {} without a planted bug", real.invariant);
            return None;
        }
        Some((seed, found))
    });
    let by = failing.as_ref().map(|(_, violation)| match violation.invariant.as_str() {
        "ASSERT" => "an assertion of the core".to_owned(),
        id => format!("{id}: {}", crate::replay::claim(id)),
    });
    let seeds = failing.map(|(seed, _)| seed);
    let sentence = mutant.sentence().to_owned();
    let mutant = mutant.name().to_owned();
    MutantResult { mutant, sentence, seeds, by }
}

/// The first test of the core or of the exhaustive search that fails with the bug enabled.
fn by_tests(mutant: &str) -> Option<String> {
    // The unit tests are the cheapest to build.
    failing_test(mutant, &["-p", "quorate-core", "--lib"])
        .or_else(|| failing_test(mutant, &["-p", "quorate-core"]))
        .or_else(|| failing_test(mutant, &["-p", "quorate-sim", "--features", "mutants", "--lib"]))
}

fn failing_test(mutant: &str, of: &[&str]) -> Option<String> {
    let output = Command::new("cargo")
        .args(["test", "--no-fail-fast"])
        .args(of)
        .env("QUORATE_MUTANT", mutant)
        // Do not save failures caused by a planted bug as regression cases.
        .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")
        .current_dir(ledger::project("."))
        .output()
        .ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    // Report a failing script by its file name, which states what it checks.
    let script = text.lines().find_map(|line| line.trim().strip_suffix(".txt"));
    let script = script.and_then(|path| path.rsplit('/').next());
    let failed = text.lines().find_map(|line| {
        line.strip_prefix("test ").and_then(|rest| rest.strip_suffix(" ... FAILED"))
    });
    script.map(|name| format!("script `{name}`")).or(failed.map(|name| format!("test `{name}`")))
}
