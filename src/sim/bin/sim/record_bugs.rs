//! Chooses planted bugs, runs the hunt for them in a copy of the sources, and records the results.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

#[cfg(any(test, feature = "mutants"))]
use quorate_sim::ledger::MutantResult;

use crate::ledger::{self, Ledger};
use crate::plant::{self, all_bugs};
use crate::{generate_docs, saved_plans};

/// The kind and the name of what has found a bug.
#[cfg(any(test, feature = "mutants"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finder<'a> {
    Claim(&'a str),
    Plan(&'a str),
    Script(&'a str),
    Test(&'a str),
}

#[cfg(feature = "mutants")]
impl Finder<'_> {
    pub(crate) fn name(&self) -> &str {
        let (Self::Claim(name) | Self::Plan(name) | Self::Script(name) | Self::Test(name)) = self;
        name
    }
}

/// Reads [`MutantResult::by`]. A claim is known by its id, because its wording may change.
#[cfg(any(test, feature = "mutants"))]
pub(crate) fn finder_of(by: &str) -> Finder<'_> {
    let named = |kind| by.strip_prefix(kind)?.strip_suffix('`');
    let claim = Finder::Claim(by.split_once(": ").map_or(by, |(id, _)| id));
    let test = named("script `").map(Finder::Script).or(named("test `").map(Finder::Test));
    named("plan `").map(Finder::Plan).or(test).unwrap_or(claim)
}

/// Hunts the bugs that `choice` names. If `is_kept` is set, it writes the ledger and the pages.
pub(crate) fn hunt(choice: &str, is_kept: bool) -> ExitCode {
    let commit = ledger::commit();
    // Checking the plans must not replace the recorded seeds of their bugs.
    let is_kept = is_kept && choice != "plans";
    let hunted = chosen(choice, &ledger::read()).and_then(|bugs| {
        if bugs.is_empty() {
            println!("every planted bug has a record");
            return Ok(true);
        }
        let mut command = command_in_copy()?;
        command.args(["--commit", &commit, "--mutants", &bugs.join(",")]);
        command.args((choice == "plans").then_some("--only-plans"));
        command.args(is_kept.then_some("--ledger"));
        // The recorded claim of a bug can change only if the user names that bug.
        command.args((!is_kept || ["all", "seeds"].contains(&choice)).then_some("--strict"));
        Ok(command.status().map_err(|error| format!("cannot run cargo: {error}"))?.success())
    });
    match hunted {
        Ok(is_complete) => {
            let written = if is_kept { generate_docs::write() } else { ExitCode::SUCCESS };
            if is_complete { written } else { ExitCode::from(2) }
        }
        Err(error) => {
            eprintln!("sim: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Plants the bugs, and returns the command that builds and runs that simulator.
fn command_in_copy() -> Result<Command, String> {
    let root = ledger::project(".");
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or(root.join("target"), PathBuf::from);
    let copy = target.join("bugs");
    plant::plant(&root, &copy)?;
    let mut command = Command::new("cargo");
    command.args(["run", "-p", "quorate-sim", "--features", "mutants", "--"]);
    // The copy has its own target directory, so that no program with bugs replaces a real one.
    command.env_remove("CARGO_TARGET_DIR").current_dir(copy);
    Ok(command)
}

/// The bugs for `all`, `new`, `seeds`, `plans`, or a list with commas of `NAME[=CLAIM]`.
fn chosen(choice: &str, ledger: &Ledger) -> Result<Vec<String>, String> {
    let names = || all_bugs().map(|(name, _)| name.to_owned());
    let is_new = |name: &String| !ledger.mutants.iter().any(|record| record.mutant == *name);
    let known =
        |wish: &str| match wish.split_once('=').map_or((wish, None), |it| (it.0, Some(it.1))) {
            (name, _) if !names().any(|known| known == name) => {
                Err(format!("no planted bug is named {name:?}: see src/sim/bugs/names/"))
            }
            (_, Some(claim)) if !generate_docs::claim_ids().contains(&claim) => {
                Err(format!("no claim has the id {claim:?}: see src/sim/README.md"))
            }
            _ => Ok(wish.to_owned()),
        };
    match choice {
        "all" => Ok(names().collect()),
        "new" => Ok(names().filter(is_new).collect()),
        "seeds" => {
            let by_seeds = ledger.mutants.iter().filter(|record| record.seed.is_some());
            Ok(by_seeds.map(|record| record.mutant.clone()).collect())
        }
        "plans" => {
            let plans = saved_plans::all()?;
            Ok(names().filter(|name| plans.iter().any(|plan| plan.bug == *name)).collect())
        }
        list => list.split(',').map(known).collect(),
    }
}

/// Replaces the records of these bugs, and drops those of bugs that are gone.
#[cfg(any(test, feature = "mutants"))]
pub(crate) fn keep(ledger: &mut Ledger, found: Vec<MutantResult>) {
    if let Some(first) = found.first().filter(|_| found.len() == all_bugs().count()) {
        let by_seeds = found.iter().filter(|record| record.seed.is_some()).count();
        ledger.hunt = Some(quorate_sim::ledger::Hunt {
            commit: first.commit.clone(),
            by_seeds: by_seeds as u64,
            by_tests: (found.len() - by_seeds) as u64,
        });
    }
    let records = std::mem::take(&mut ledger.mutants).into_iter().chain(found);
    let mut newest: std::collections::BTreeMap<_, _> =
        records.map(|it| (it.mutant.clone(), it)).collect();
    ledger.mutants = all_bugs().filter_map(|(name, _)| newest.remove(name)).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_run_has_found_every_planted_bug() {
        let ledger = ledger::read();
        let new = chosen("new", &ledger).unwrap();
        assert_eq!(new, [""; 0], "run `cargo run --bin sim -- --record`");
        assert_eq!(ledger.mutants.len(), all_bugs().count(), "a recorded bug is gone");
    }

    #[test]
    fn each_saved_plan_names_a_bug_and_each_recorded_plan_exists() {
        let plans = saved_plans::all().unwrap();
        for record in ledger::read().mutants {
            if let Finder::Plan(name) = finder_of(&record.by) {
                assert!(
                    plans.iter().any(|it| it.name == name && it.bug == record.mutant),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn each_claim_finds_a_planted_bug() {
        let records = ledger::read().mutants;
        for id in generate_docs::claim_ids() {
            let finds_one = records.iter().any(|it| finder_of(&it.by) == Finder::Claim(id));
            assert!(finds_one, "run `sim --record NAME={id}` for a bug");
        }
    }

    #[test]
    fn only_a_hunt_that_finds_all_bugs_changes_the_published_figure() {
        let mut ledger = ledger::read();
        ledger.hunt = None;
        let again = |record: &MutantResult| MutantResult { commit: "abc".into(), ..record.clone() };
        let all: Vec<MutantResult> = ledger.mutants.iter().map(again).collect();
        keep(&mut ledger, all[1..].to_vec());
        assert!(ledger.hunt.is_none());
        assert_eq!(ledger.mutants.iter().filter(|it| it.commit == "abc").count(), all.len() - 1);
        keep(&mut ledger, all.clone());
        let hunt = ledger.hunt.unwrap();
        assert_eq!((&*hunt.commit, hunt.by_seeds + hunt.by_tests), ("abc", all.len() as u64));
    }

    #[test]
    fn a_misspelt_name_is_refused() {
        let refused = chosen("HalfIsAQuorum,Half", &Ledger::default()).unwrap_err();
        assert!(refused.contains("\"Half\""), "{refused}");
        assert!(chosen("HalfIsAQuorum=L0", &Ledger::default()).is_err());
    }
}
