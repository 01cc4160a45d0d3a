//! Which mutants a round tries, and in which order.

use super::results::{MutantOutcome, Row};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mutant {
    /// `FILE:LINE:COLUMN: CHANGE`.
    pub(super) name: String,
    pub(super) diff: String,
}

impl Mutant {
    pub(super) fn file(&self) -> &str {
        kind(&self.name).0
    }
}

/// The folder of a mutant's crate: `raft`, `state` or `core`.
pub(super) fn crate_of(name: &str) -> &str {
    name.split('/').nth(1).unwrap_or_default()
}

/// A mutant's file and change. They stay the same when lines move.
fn kind(name: &str) -> (&str, &str) {
    let mut parts = name.splitn(4, ':');
    (parts.next().unwrap_or_default(), parts.last().unwrap_or_default())
}

/// Reads the output of `cargo mutants --list --diff`.
pub(super) fn parse(list: &str) -> Vec<Mutant> {
    let mut mutants = Vec::new();
    for line in list.split_inclusive('\n') {
        if line.starts_with("src/") {
            mutants.push(Mutant { name: line.trim_end().to_owned(), diff: String::new() });
        } else if let Some(mutant) = mutants.last_mut() {
            mutant.diff.push_str(line);
        }
    }
    mutants
}

/// The mutant of this name or, if its line has moved, all of its kind.
pub(super) fn find<'a>(all: &'a [Mutant], name: &str) -> Vec<&'a Mutant> {
    match all.iter().find(|mutant| mutant.name == name) {
        Some(mutant) => vec![mutant],
        None => all.iter().filter(|mutant| kind(&mutant.name) == kind(name)).collect(),
    }
}

/// The mutants that no earlier round has tried, in an order that depends only on the seed.
pub(super) fn shuffled(mut all: Vec<Mutant>, seed: usize, earlier: &[Row]) -> Vec<Mutant> {
    all.retain(|mutant| earlier.iter().all(|row| kind(&row.name) != kind(&mutant.name)));
    // The standard library's hash may change with its version.
    let mix = |hash: u64, byte: u8| {
        let product = (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 32)
    };
    all.sort_by_cached_key(|mutant| format!("{seed} {}", mutant.name).bytes().fold(0, mix));
    all
}

/// A mutant without a verdict among the first `count` that may compile. It stays in one crate for
/// as long as it can, because each change of crate costs a build.
pub(super) fn next<'a>(order: &'a [Mutant], count: usize, rows: &[Row]) -> Option<&'a Mutant> {
    let verdict = |it: &Mutant| rows.iter().find(|row| row.name == it.name).map(|row| row.verdict);
    let last = rows.last().map(|row| crate_of(&row.name));
    let sample = order.iter().filter(|it| verdict(it) != Some(MutantOutcome::Unviable)).take(count);
    let open = sample.filter(|it| verdict(it).is_none());
    open.min_by_key(|it| (Some(crate_of(&it.name)) != last, &it.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutants(line: usize) -> Vec<Mutant> {
        let one = |n: usize| format!("src/{}/a.rs:{line}:1: delete ! in A::f{n}\n-a\n+b\n", n % 3);
        parse(&(0..30).map(one).collect::<String>())
    }

    fn row(mutant: &Mutant, verdict: MutantOutcome) -> Row {
        let name = mutant.name.clone();
        Row { seed: 1, commit: String::new(), verdict, name, note: String::new() }
    }

    #[test]
    fn a_round_tries_exactly_the_first_mutants_that_compile() {
        let order = shuffled(mutants(1), 1, &[]);
        assert_ne!(order, shuffled(mutants(1), 2, &[]));
        let mut rows = Vec::new();
        while let Some(mutant) = next(&order, 10, &rows) {
            let is_broken = order[8..11].contains(mutant);
            rows.push(row(
                mutant,
                if is_broken { MutantOutcome::Unviable } else { MutantOutcome::Caught },
            ));
        }
        assert_eq!(rows.len(), 13);
        assert!(order[..13].iter().all(|mutant| rows.iter().any(|row| row.name == mutant.name)));
    }

    #[test]
    fn a_mutant_is_recognized_after_its_line_has_moved() {
        let tried = row(&mutants(1)[4], MutantOutcome::Survived);
        let moved = mutants(2);
        assert_eq!(find(&moved, &tried.name), [&moved[4]]);
        assert_eq!((moved[4].file(), moved[4].diff.as_str()), ("src/1/a.rs", "-a\n+b\n"));
        let fresh = shuffled(mutants(2), 2, &[tried]);
        assert_eq!((fresh.len(), fresh.contains(&moved[4])), (29, false));
    }
}
