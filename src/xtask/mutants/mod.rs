//! `cargo xtask mutants`: measures the tests against bugs that a tool chose.
//!
//! A *round* tries a seeded sample of cargo-mutants' changes on a copy of one commit. It saves each
//! verdict at once, so the same command resumes it. A complete round is added to [`PUBLISHED`].

mod results;
mod run_one;
mod sample;

use results::{MutantOutcome, Row};
use run_one::MutantRunner;
use sample::Mutant;

use crate::steps::{Step, Work};
use crate::{USAGE, prerequisites, shell};

/// All complete rounds. `sim --page` takes its figure from the last one.
const PUBLISHED: &str = "docs/design/mutants.tsv";

static TOOLS: Step = Step {
    name: "mutants",
    summary: "the tools that list and try mutants",
    needs: &[
        prerequisites::C,
        prerequisites::NEXTEST,
        prerequisites::PATCH,
        prerequisites::CARGO_MUTANTS,
    ],
    work: Work::Function(|| Ok(())),
};

pub(crate) fn run(words: &[&str]) -> Result<(), String> {
    let mut seed = None;
    let mut count = 60;
    let mut since = None;
    let mut jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let mut rest = words.iter().copied();
    while let Some(word) = rest.next() {
        match word {
            "--seed" => seed = Some(number(word, rest.next())?),
            "--count" => count = number(word, rest.next())?,
            "--jobs" => jobs = number(word, rest.next())?,
            "--since" => since = Some(rest.next().ok_or("--since needs a commit")?),
            "--again" | "--install" => {}
            other => return Err(format!("{other:?} is not an option\n\n{USAGE}")),
        }
    }
    prerequisites::provide(&[&TOOLS], words.contains(&"--install"))?;
    let published = results::read(PUBLISHED)?;
    if words.contains(&"--again") {
        let seed = seed.or(published.last().map(|row| row.seed));
        let is_open = |row: &&Row| Some(row.seed) == seed && row.verdict == MutantOutcome::Survived;
        return again(&published.iter().filter(is_open).collect::<Vec<_>>(), jobs);
    }
    let seed = seed.unwrap_or_else(|| published.iter().map(|row| row.seed + 1).max().unwrap_or(1));
    let mut rows: Vec<Row> = published.iter().filter(|row| row.seed == seed).cloned().collect();
    if rows.is_empty() {
        rows = round(seed, count, jobs, since, &published)?;
        results::write(PUBLISHED, &[published, rows.clone()].concat())?;
        println!("added to {PUBLISHED}; `sim --page` writes the pages from it");
    }
    let survivors: Vec<&Row> =
        rows.iter().filter(|row| row.verdict != MutantOutcome::Caught).collect();
    println!("\nround {seed}: {} of {} were caught", rows.len() - survivors.len(), rows.len());
    survivors.iter().for_each(|row| println!("{}: {}", row.verdict.word(), row.name));
    Ok(())
}

fn number(option: &str, word: Option<&str>) -> Result<usize, String> {
    let number = word.and_then(|word| word.parse().ok()).filter(|number| *number > 0);
    number.ok_or_else(|| format!("{option} needs a number above 0"))
}

fn head() -> Result<String, String> {
    Ok(shell::output("git rev-parse --short HEAD")?.trim().to_owned())
}

/// Runs or resumes a round, and returns the verdicts on the mutants that compile.
fn round(
    seed: usize,
    count: usize,
    jobs: usize,
    since: Option<&str>,
    earlier: &[Row],
) -> Result<Vec<Row>, String> {
    let progress = format!("target/mutants/round-{seed}.tsv");
    let mut rows = results::read(&progress)?;
    let commit = rows.first().map_or_else(head, |row| Ok(row.commit.clone()))?;
    println!("round {seed} at commit {commit}; delete {progress} to start it again");
    let bench = MutantRunner::open(&commit, jobs)?;
    let order = sample::shuffled(bench.mutants(since)?, seed, earlier);
    while let Some(mutant) = sample::next(&order, count, &rows) {
        let (verdict, note) = bench.judge(mutant)?;
        rows.push(Row { seed, commit: commit.clone(), verdict, name: mutant.name.clone(), note });
        results::write(&progress, &rows)?;
    }
    rows.retain(|row| row.verdict != MutantOutcome::Unviable);
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(rows)
}

/// Tries survivors on the newest commit. The published score stays as it is.
fn again(survivors: &[&Row], jobs: usize) -> Result<(), String> {
    let bench = MutantRunner::open(&head()?, jobs)?;
    let all = bench.mutants(None)?;
    let mut left = 0;
    for row in survivors {
        let found: Vec<&Mutant> = sample::find(&all, &row.name);
        if found.is_empty() {
            println!("{:<10}{}", "gone", row.name);
        }
        for mutant in found {
            left += usize::from(bench.judge(mutant)?.0 == MutantOutcome::Survived);
        }
    }
    if left == 0 { Ok(()) } else { Err(format!("{left} still survive")) }
}
