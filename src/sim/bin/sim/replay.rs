//! Replays and prints one run. If it fails, shrinks its plan.

use std::path::Path;
use std::process::ExitCode;

use quorate_sim::invariants::{self, Violation};
use quorate_sim::plan::Plan;
use quorate_sim::shrink::shrink;
use quorate_sim::small::Small;
use quorate_sim::world::{self, Run};

use crate::Args;

/// Runs a plan from a file.
pub(crate) fn replay_file(path: &Path, args: &Args) -> ExitCode {
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) => {
            eprintln!("sim: cannot read {}: {error}", path.display());
            return ExitCode::from(66);
        }
    };
    match Plan::from_text(&text) {
        Ok(plan) => replay(&plan, args),
        Err(error) => {
            eprintln!("sim: {}: {error}", path.display());
            ExitCode::from(65)
        }
    }
}

/// Runs a plan and prints its story.
pub(crate) fn replay(plan: &Plan, args: &Args) -> ExitCode {
    let run = world::run(plan, true);
    report(&run, args.last);
    if run.watch.violation.is_none() {
        return ExitCode::SUCCESS;
    }
    shrunk(plan, args);
    ExitCode::FAILURE
}

/// Runs one seed of a small simulation, and prints as much as that can tell.
pub(crate) fn replay_small(small: Small, seed: u64, args: &Args) -> ExitCode {
    let violations = match small {
        Small::Quiet => return replay(&Plan::quiet(seed), args),
        Small::Gateways => {
            let observer = world::run_gateways(seed, true, None).watch;
            observer.story.iter().for_each(|story| println!("{}", story.render(args.last)));
            observer.violation.into_iter().collect()
        }
        _ => small.run(seed, None).violations,
    };
    verdict(&violations);
    if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn report(run: &Run, last: usize) {
    println!("{}", run.plan.to_text());
    if let Some(story) = &run.watch.story {
        println!("{}", story.render(last));
    }
    let tally = &run.watch.tally;
    println!(
        "{} ms of virtual time, {} events, {} faults, {} entries committed, {} calls done, trace {:016x}",
        run.virtual_us / 1_000,
        tally.events,
        tally.fault_count(),
        tally.committed,
        tally.done,
        run.watch.trace
    );
    verdict(run.watch.violation.as_slice());
}

fn verdict(violations: &[Violation]) {
    if violations.is_empty() {
        println!("every claim held");
    }
    for Violation { invariant, what } in violations {
        println!("\n{invariant} does not hold: {}\n{what}", claim(invariant));
    }
}

/// The sentence of the claim with this id.
pub(crate) fn claim(id: &str) -> String {
    let known = invariants::all().into_iter().find(|invariant| invariant.id() == id);
    if let Some(invariant) = known {
        return invariant.claim().to_owned();
    }
    let listed = world::CLAIMS.into_iter().chain(world::AUDITS).chain(world::QUIET_CLAIMS);
    let mut listed =
        listed.chain(quorate_sim::lifecycle::CLAIMS).chain(quorate_sim::takeover::CLAIMS);
    if let Some((_, claim)) = listed.find(|(known, _)| *known == id) {
        return claim.to_owned();
    }
    let sentence = match id {
        "T2" => "a client gives a call up at its deadline, neither before nor after",
        quorate_sim::users::ID => quorate_sim::users::CLAIM,
        quorate_sim::copy::ID => quorate_sim::copy::CLAIM,
        quorate_sim::appends::ID => quorate_sim::appends::CLAIM,
        quorate_sim::grammar::ID => quorate_sim::grammar::CLAIM,
        quorate_sim::streams::ID => quorate_sim::streams::CLAIM,
        "H1" => "the order of the log explains every answer and respects real time",
        "L1" => "after healing, there is one leader, replicas agree and every client is answered",
        "L2" => "after healing, new writes and reads succeed",
        "L3" => "logs are trimmed to the entries that must be kept",
        "L4" => "after healing, every watch catches up",
        "L5" => "after healing, an idle client keeps its connection and session",
        "L6" => {
            "after healing, the preferred voter (least trouble, then highest priority) leads, or \
             is announced as the next leader"
        }
        "L7" => "a client leaves a frozen leader in time, however soon its calls give up",
        "L8" => "after healing, due items become ready, and every waiter hears what it waits for",
        _ => "an assertion in the code",
    };
    sentence.to_owned()
}

/// Shrinks a failing plan, prints it and explains how to keep it as a test.
pub(crate) fn shrunk(plan: &Plan, args: &Args) {
    eprintln!("\nshrinking the plan, with at most {} runs ...", args.shrink_runs);
    let small = shrink(plan, args.shrink_runs, |step| eprintln!("  {step}"));
    let run = world::run(&small, true);
    println!("\n==== the smallest plan found that fails the same way ====");
    report(&run, args.last);
    let name = format!("seed_{}", plan.seed);
    println!(
        "\nTo keep it as a test, save this as src/sim/plans/{name}.toml (name it after the\n\
         claim that it broke). Plant its bug, and begin the file with `# finds: NAME=CLAIM`:\n"
    );
    print!("{}", small.to_text());
}
