//! Runs steps, and reports how long each took.

use std::fs::File;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::progress::Progress;
use crate::steps::{Lane, Step, Work};
use crate::{prerequisites, shell};

struct Finished {
    name: &'static str,
    took: Duration,
    result: Result<(), String>,
}

pub(crate) fn list(steps: &[&Step]) {
    for step in steps {
        println!("{:<12}{}", step.name, step.summary);
        for need in prerequisites::missing(&[step]) {
            println!("{:<14}missing: {}", "", need.describe());
        }
    }
}

/// Runs the steps in order. It goes on after a failure, so that one run shows all failures.
pub(crate) fn all(steps: &[&'static Step], progress: Option<&Progress>) -> Result<(), String> {
    let began = Instant::now();
    let is_alone = |step: &Step| matches!(step.work, Work::Alone(_));
    let mut finished: Vec<Finished> = Vec::new();
    for group in steps.chunk_by(|step, next| !is_alone(step) && !is_alone(next)) {
        if is_alone(group[0]) && finished.iter().any(|it| it.result.is_err()) {
            break;
        }
        finished.extend(in_lanes(group, progress));
    }
    report(steps, &finished, began.elapsed())
}

/// Runs each lane's steps in order, and the lanes beside each other. Only the main lane prints at
/// once, so without a step of that lane, all steps run there.
fn in_lanes(steps: &[&'static Step], progress: Option<&Progress>) -> Vec<Finished> {
    let has_main = steps.iter().any(|step| step.work.lane() == Lane::Main);
    let run = |lane: Lane| -> Vec<Finished> {
        let lane_of = |step: &Step| if has_main { step.work.lane() } else { Lane::Main };
        let own = steps.iter().filter(|step| lane_of(step) == lane);
        own.map(|step| timed(step, lane, progress)).collect()
    };
    std::thread::scope(|scope| {
        let others = [Lane::Waiting, Lane::Idle].map(|lane| scope.spawn(move || run(lane)));
        let mut finished = run(Lane::Main);
        for step in others.into_iter().flat_map(|lane| lane.join().expect("a step does not panic"))
        {
            println!("\n== {}, which ran beside other steps", step.name);
            let log = std::fs::read(log_of(step.name)).unwrap_or_default();
            print!("{}", String::from_utf8_lossy(&log));
            finished.push(step);
        }
        finished
    })
}

fn timed(step: &Step, lane: Lane, progress: Option<&Progress>) -> Finished {
    if lane == Lane::Main {
        println!("\n== {}: {}", step.name, step.summary);
    }
    let began = Instant::now();
    let run = || match step.work {
        Work::Function(function) => function(),
        Work::Line(line) | Work::Waiting(line) | Work::Beside(line) | Work::Alone(line) => {
            in_lane(step.name, line, lane)
        }
    };
    let result = progress.map_or_else(run, |progress| progress.record(step.name, run));
    let took = began.elapsed();
    println!("== {} {} after {}", step.name, verdict(&result), minutes(took));
    Finished { name: step.name, took, result }
}

fn log_of(name: &str) -> std::path::PathBuf {
    shell::root().join("target").join(format!("{name}.log"))
}

/// Runs a step's line, and prints its CPU time: the sum of those times is what limits a run.
fn in_lane(name: &str, line: &str, lane: Lane) -> Result<(), String> {
    let timed =
        format!("TIMEFORMAT='-- CPU time of {name}: %0U s user, %0S s system'; time ({line})");
    let mut command = shell::bash(&timed, lane == Lane::Idle);
    if lane == Lane::Main {
        return shell::finish(&mut command, line);
    }
    let path = log_of(name);
    let open = || {
        std::fs::create_dir_all(shell::root().join("target"))?;
        let log = File::create(&path)?;
        Ok::<_, std::io::Error>((log.try_clone()?, log))
    };
    let (out, err) = open().map_err(|error| format!("{}: {error}", path.display()))?;
    shell::finish(command.stdin(Stdio::null()).stdout(out).stderr(err), line)
}

fn report(steps: &[&Step], finished: &[Finished], took: Duration) -> Result<(), String> {
    println!();
    for step in steps {
        match finished.iter().find(|it| it.name == step.name) {
            Some(it) => {
                println!("{:<12}{:>12}  {}", it.name, minutes(it.took), verdict(&it.result));
            }
            None => println!("{:<12}{:>12}  not run", step.name, ""),
        }
    }
    println!("{:<12}{:>12}", "in all", minutes(took));
    let named = |it: &Finished| Some(format!("{}: {}", it.name, it.result.as_ref().err()?));
    let failures: Vec<String> = finished.iter().filter_map(named).collect();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n       ")) }
}

fn verdict(result: &Result<(), String>) -> &'static str {
    if result.is_ok() { "passed" } else { "FAILED" }
}

fn minutes(time: Duration) -> String {
    format!("{} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn step(name: &'static str, work: Work) -> Step {
        Step { name, summary: "", needs: &[], work }
    }

    static FINE: Step = step("fine", Work::Function(|| Ok(())));

    #[test]
    fn a_failure_beside_other_steps_fails_the_run_before_its_last_steps() {
        static LAST: Step = step("last", Work::Alone("touch target/failure-on-purpose.ran"));
        static BESIDE: Step = step("failure-on-purpose", Work::Beside("false | cat; true"));
        assert!(
            all(&[&BESIDE, &FINE, &LAST], None).unwrap_err().starts_with("failure-on-purpose: ")
        );
        assert!(std::fs::remove_file(log_of(BESIDE.name).with_extension("ran")).is_err());
    }

    #[test]
    fn the_three_lanes_run_at_once_and_end_before_a_step_that_runs_alone() {
        macro_rules! meeting {
            ($name:literal) => {
                concat!(
                    "touch target/lanes/",
                    $name,
                    "; ",
                    "timeout 60 sh -c 'until ls target/lanes/a target/lanes/b target/lanes/c; \
                     do sleep 0.01; done' &>/dev/null; touch target/lanes/",
                    $name,
                    ".ended"
                )
            };
        }
        static CLEAR: Step =
            step("clear", Work::Alone("rm -rf target/lanes; mkdir -p target/lanes"));
        static IDLE: Step = step("lanes/idle", Work::Beside(meeting!("a")));
        static WAITING: Step = step("lanes/waiting", Work::Waiting(meeting!("b")));
        static MAIN: Step = step("main", Work::Line(meeting!("c")));
        static CHECK: Step = step("check", Work::Alone("rm target/lanes/{a,b,c}.ended"));
        assert_eq!(all(&[&CLEAR, &MAIN, &IDLE, &WAITING, &CHECK], None), Ok(()));
    }

    #[test]
    fn one_run_reports_every_failed_step() {
        static BROKEN: Step = step("broken", Work::Function(|| Err("on purpose".to_owned())));
        static LATER: Step = step("later", Work::Function(|| Err("also".to_owned())));
        let report = all(&[&BROKEN, &FINE, &LATER], None).unwrap_err();
        let lines: Vec<&str> = report.lines().map(str::trim).collect();
        assert_eq!(lines, ["broken: on purpose", "later: also"]);
    }
}
