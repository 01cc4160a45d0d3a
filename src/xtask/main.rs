//! `cargo xtask`: the commands of Quorate's developers. [`steps`] lists what they run.

mod fuzz;
mod mutants;
mod prerequisites;
mod progress;
mod run;
mod shell;
mod steps;
mod versions;

use std::process::ExitCode;

use progress::Progress;
use steps::{CI, LONG_CHECKS, Step};

const USAGE: &str = "\
Usage: cargo xtask COMMAND

  quick [NAME]                  the tests that start no node, or those with NAME in their name
  ci [OPTION] [STEP..]          all steps of CI, or the given ones
  release [OPTION] [STEP..]     check and build a release, or resume that on the same commit
  long-checks [OPTION] [STEP..] run the checks that take hours, or resume them on the same commit
  bench [NAME [ARGUMENT..]]     a benchmark: side_by_side (the default) or operations
  fuzz [NAME..] [--minutes N]   fuzz each handwritten parser, by default for 10 minutes
  mutants [OPTION..]            run or resume a round of bugs that cargo-mutants chooses

Options of ci, release and long-checks:
  --list                        print the steps, and what is missing for each; run nothing
  --install                     install what is missing without asking

Options of mutants, besides --install:
  --seed N                      the round; by default, the next after those in docs/design/mutants.tsv
  --count N                     how many mutants that compile; by default, 60
  --since COMMIT                draw only from the lines that have changed since this commit
  --jobs N                      how many cores to use; by default, all
  --again                       try the last round's survivors on the newest commit
";

/// The test programs that start no node, besides the unit tests.
const QUICK: [&str; 5] = ["quorate_*", "parsers", "simulator", "specification", "tidy"];

/// What a command without the name of a step does with those that have passed on this commit.
#[derive(Clone, Copy, PartialEq)]
enum Passed {
    Repeat,
    LeaveOut,
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let done = match words.as_slice() {
        ["quick", rest @ ..] => quick(rest),
        ["ci", rest @ ..] => run_steps(&CI.each_ref(), rest, Passed::Repeat),
        ["release", rest @ ..] => run_steps(&steps::of_release(), rest, Passed::LeaveOut),
        ["long-checks", rest @ ..] => run_steps(&LONG_CHECKS.each_ref(), rest, Passed::LeaveOut),
        ["bench", rest @ ..] => bench(rest),
        ["fuzz", rest @ ..] => fuzz::run(rest),
        ["mutants", rest @ ..] => mutants::run(rest),
        [] | ["help" | "--help" | "-h"] => {
            print!("{USAGE}");
            Ok(())
        }
        [other, ..] => Err(format!("{other:?} is not a command\n\n{USAGE}")),
    };
    done.map_or_else(
        |error| {
            eprintln!("xtask: {error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn quick(names: &[&str]) -> Result<(), String> {
    let programs = QUICK.iter().flat_map(|name| ["--test", name]);
    let words = ["test", "--quiet", "--lib", "--bins"].into_iter().chain(programs);
    shell::cargo(&words.chain(["--"]).chain(names.iter().copied()).collect::<Vec<_>>())
}

fn bench(words: &[&str]) -> Result<(), String> {
    let (name, arguments) = words.split_first().unwrap_or((&"side_by_side", &["--help"]));
    if *name == "side_by_side" {
        let mut script = shell::bash(r#"exec benches/side_by_side/run "$@""#, false);
        return shell::finish(script.arg(name).args(arguments), "benches/side_by_side/run");
    }
    let command = ["bench", "-p", "quorate", "--features", "jemalloc", "--bench", name, "--"];
    shell::cargo(&[&command, arguments].concat())
}

fn run_steps(all: &[&'static Step], words: &[&str], passed: Passed) -> Result<(), String> {
    let (options, names): (Vec<&str>, Vec<&str>) = words.iter().partition(|it| it.starts_with('-'));
    if let Some(other) = options.iter().find(|it| !["--list", "--install"].contains(it)) {
        return Err(format!("{other:?} is not an option\n\n{USAGE}"));
    }
    let mut chosen = steps::choose(all, &names)?;
    if options.contains(&"--list") {
        run::list(&chosen);
        return Ok(());
    }
    let progress = Progress::of_sources()?;
    if passed == Passed::LeaveOut && names.is_empty() {
        for step in chosen.extract_if(.., |step| progress.has_passed(step.name)) {
            println!("{} is left out: it has passed on this commit", step.name);
        }
    }
    prerequisites::provide(&chosen, options.contains(&"--install"))?;
    run::all(&chosen, Some(&progress))
}
