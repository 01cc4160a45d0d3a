//! Runs steps, and reports how long each took.

use std::fs::File;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::progress::Progress;
use crate::steps::{Step, Work};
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
        finished.extend(in_two_lanes(group, progress));
    }
    report(steps, &finished, began.elapsed())
}

/// Runs the steps that only compute beside the others, and waits for all.
fn in_two_lanes(steps: &[&'static Step], progress: Option<&Progress>) -> Vec<Finished> {
    std::thread::scope(|scope| {
        let (queue, queued) = mpsc::channel();
        let lane = scope.spawn(|| -> Vec<_> {
            queued.into_iter().map(|step| timed(step, true, progress)).collect()
        });
        let mut finished = Vec::new();
        for (position, step) in steps.iter().enumerate() {
            let is_followed =
                steps[position..].iter().any(|it| !matches!(it.work, Work::Beside(_)));
            if matches!(step.work, Work::Beside(_)) && is_followed {
                queue.send(*step).expect("the lane waits for steps");
            } else {
                finished.push(timed(step, false, progress));
            }
        }
        drop(queue);
        for beside in lane.join().expect("a step does not panic") {
            println!("\n== {}, which ran beside other steps", beside.name);
            print!(
                "{}",
                String::from_utf8_lossy(&std::fs::read(log_of(beside.name)).unwrap_or_default())
            );
            finished.push(beside);
        }
        finished
    })
}

fn timed(step: &Step, is_beside: bool, progress: Option<&Progress>) -> Finished {
    if !is_beside {
        println!("\n== {}: {}", step.name, step.summary);
    }
    let began = Instant::now();
    let run = || match step.work {
        Work::Function(function) => function(),
        Work::Beside(line) if is_beside => logged(step.name, line),
        Work::Line(line) | Work::Beside(line) | Work::Alone(line) => {
            shell::finish(&mut shell::bash(line, false), line)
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

fn logged(name: &str, line: &str) -> Result<(), String> {
    let path = log_of(name);
    let open = || {
        std::fs::create_dir_all(shell::root().join("target"))?;
        let log = File::create(&path)?;
        Ok::<_, std::io::Error>((log.try_clone()?, log))
    };
    let (out, err) = open().map_err(|error| format!("{}: {error}", path.display()))?;
    shell::finish(shell::bash(line, true).stdin(Stdio::null()).stdout(out).stderr(err), line)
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
    fn steps_share_the_machine_again_after_one_that_ran_alone() {
        static CLEAR: Step = step("clear", Work::Alone("rm -f target/lanes.{began,ended}"));
        static BESIDE: Step = step(
            "lanes",
            Work::Beside(
                "timeout 60 sh -c 'until [ -e target/lanes.began ]; do sleep 0.01; done'; \
                 touch target/lanes.ended",
            ),
        );
        static NEXT: Step = step("next", Work::Line("mkdir -p target; touch target/lanes.began"));
        static CHECK: Step = step("check", Work::Alone("rm target/lanes.{began,ended}"));
        assert_eq!(all(&[&CLEAR, &BESIDE, &NEXT, &CHECK], None), Ok(()));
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
