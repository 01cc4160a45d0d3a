//! The generated parts of the project's README.md, docs/design/reliability.md and src/sim/README.md.

use std::fmt::Write;
use std::process::ExitCode;

use quorate_sim::invariants;
use quorate_sim::ledger::{Hunt, Torture};

use crate::ledger::{Ledger, SeedBatch, project, read};
use crate::mutant_score::Score;

/// A generated part of a page: its name and its text.
type Part = (&'static str, String);

/// Rewrites the generated parts from the ledger.
pub(crate) fn write() -> ExitCode {
    for (path, parts) in pages(&read()) {
        let file = project(path);
        let old = std::fs::read_to_string(&file).unwrap_or_default();
        match replaced(&old, &parts) {
            Ok(new) => {
                if let Err(error) = std::fs::write(&file, new) {
                    eprintln!("sim: cannot write {path}: {error}");
                    return ExitCode::from(73);
                }
            }
            Err(name) => {
                eprintln!("sim: {path} has no part `{name}`");
                return ExitCode::from(65);
            }
        }
    }
    ExitCode::SUCCESS
}

fn pages(ledger: &Ledger) -> Vec<(&'static str, Vec<Part>)> {
    let score = Score::read();
    let proof = format!("{}\n{}", proof(ledger), score.headline());
    let commits = format!(
        "The runs are of commit {}, and the random bugs of commit {}.",
        newest(ledger).next().map_or("none", |batch| &batch.commit),
        score.commit(),
    );
    let reliability =
        vec![("proof", format!("{proof}\n{commits}")), ("tortures", tortures(ledger))];
    vec![
        ("docs/design/reliability.md", reliability),
        ("src/sim/README.md", vec![("invariants", claims()), ("hunt", hunt(ledger))]),
        ("README.md", vec![("proof", proof)]),
    ]
}

/// A page with its parts replaced.
fn replaced(page: &str, parts: &[Part]) -> Result<String, &'static str> {
    let mut page = page.to_owned();
    for (name, text) in parts {
        let begin = format!("<!-- begin: {name} -->");
        let end = format!("<!-- end: {name} -->");
        let from = page.find(&begin).ok_or(*name)? + begin.len();
        let to = from + page.get(from..).and_then(|rest| rest.find(&end)).ok_or(*name)?;
        page.replace_range(from..to, &format!("\n{}\n", text.trim_end()));
    }
    Ok(page)
}

/// The batches of the newest commit.
fn newest(ledger: &Ledger) -> impl Iterator<Item = &SeedBatch> {
    let commit = ledger.campaigns.last().map(|batch| &batch.commit);
    ledger.campaigns.iter().filter(move |batch| Some(&batch.commit) == commit)
}

fn fault_count(batch: &SeedBatch) -> u64 {
    batch.faults.values().sum()
}

/// Formats a number with thousands separators.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

fn proof(ledger: &Ledger) -> String {
    let sum = |of: fn(&SeedBatch) -> u64| newest(ledger).map(of).sum::<u64>();
    let violations = match sum(|batch| batch.violations) {
        1 => String::from("1 violation"),
        count => format!("{count} violations"),
    };
    format!(
        "**{} runs, {} simulated cluster-hours, {} faults: {violations}.**",
        grouped(sum(|batch| batch.runs)),
        grouped(sum(|batch| batch.virtual_ms) / 3_600_000),
        grouped(sum(fault_count)),
    )
}

fn hunt(ledger: &Ledger) -> String {
    let Some(Hunt { commit, by_seeds, by_tests }) = &ledger.hunt else { return String::new() };
    format!(
        "The ledger records {} planted bugs. The last full hunt was of commit {commit}, which had {}:\n\
         seeds found {by_seeds}, and tests found the other {by_tests}.",
        ledger.mutants.len(),
        by_seeds + by_tests,
    )
}

/// The totals of the torture runs of the newest commit that has any.
fn tortures(ledger: &Ledger) -> String {
    let Some(Torture { commit, .. }) = ledger.tortures.last() else { return String::new() };
    let runs = || ledger.tortures.iter().filter(|run| run.commit == *commit);
    let sum = |of: fn(&Torture) -> u64| runs().map(of).sum::<u64>();
    format!(
        "At commit {commit}, {} minutes with {} faults and {} operations showed {} lost writes, \
         {} doubled writes,\n{} stale reads and {} violations. {} operations had an unknown \
         outcome, and the longest outage took {} ms.",
        sum(|run| run.seconds) / 60,
        grouped(sum(|run| run.faults.values().sum())),
        grouped(sum(|run| run.operations)),
        sum(|run| run.lost),
        sum(|run| run.doubled),
        sum(|run| run.stale),
        sum(|run| run.violations),
        grouped(sum(|run| run.unknown)),
        grouped(runs().map(|run| run.longest_outage_ms).max().unwrap_or(0)),
    )
}

/// The invariants, and then the claims that are checked elsewhere.
pub(crate) fn claim_ids() -> Vec<&'static str> {
    let audits = quorate_sim::world::AUDITS.map(|(id, _)| id);
    let others =
        "L1 L2 L3 L4 L5 L6 L7 L8 Q1 Q2 H1 F1 F2 E1 E2 E3 A1 G1 T1 T2 U1 M1 K1 K2 K3 O1 O2 O3 O4 O5 \
         O6 O7 O8"
            .split(' ');
    let mut ids: Vec<_> = invariants::all().iter().map(|it| it.id()).chain(audits).collect();
    ids.sort_by_key(|id| (id.len(), *id));
    ids.extend(others);
    ids
}

fn claims() -> String {
    let mut out = String::from("| | claim |\n|---|---|\n");
    for id in claim_ids() {
        writeln!(out, "| {id} | {} |", crate::replay::claim(id)).expect("writes into memory");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_say_what_the_ledger_says() {
        for (path, parts) in pages(&read()) {
            let page = std::fs::read_to_string(project(path)).expect("the page is there");
            let new = replaced(&page, &parts).expect("the page has its parts");
            assert!(page == new, "{path} is not what the ledger says: run `sim --page`");
        }
    }
}
