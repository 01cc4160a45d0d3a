//! The score of the newest round in `docs/design/mutants.tsv`, which `cargo xtask mutants` writes.

use crate::ledger::project;

struct Row {
    seed: String,
    commit: String,
    verdict: String,
}

/// The verdicts of one round.
pub(crate) struct Score(Vec<Row>);

impl Score {
    pub(crate) fn read() -> Self {
        Self::of(&std::fs::read_to_string(project("docs/design/mutants.tsv")).unwrap_or_default())
    }

    fn of(text: &str) -> Self {
        let row = |line: &str| {
            let mut fields = line.split('\t');
            let [seed, commit, verdict] =
                std::array::from_fn(|_| fields.next().unwrap_or_default().to_owned());
            Row { seed, commit, verdict }
        };
        let mut rows: Vec<Row> = text.trim_end().lines().skip(1).map(row).collect();
        let newest = rows.last().map(|row| row.seed.clone());
        rows.retain(|row| Some(&row.seed) == newest.as_ref());
        Self(rows)
    }

    /// The commit that the round tested.
    pub(crate) fn commit(&self) -> &str {
        self.0.first().map_or("none", |row| &row.commit)
    }

    pub(crate) fn headline(&self) -> String {
        let count = |verdict: &str| self.0.iter().filter(|row| row.verdict == verdict).count();
        let caught = count("caught");
        let harmless = count("harmless");
        let harmful = self.0.len() - harmless;
        let others = match harmless {
            0 => String::new(),
            _ => format!(",\nnot counting {harmless} that did no harm"),
        };
        format!(
            "Tests and simulations caught **{caught} of {harmful} random bugs ({} %)** \
             from cargo-mutants{others}.",
            caught * 100 / harmful.max(1),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_is_of_the_newest_round_without_its_harmless_survivors() {
        let rows = ["1\ta\tcaught", "2\tb\tcaught", "2\tb\tsurvived", "2\tb\tharmless"];
        let lines = rows.map(|row| format!("\n{row}\tsrc/raft/log/mod.rs:1:2: replace |\twhy"));
        let score = Score::of(&lines.concat());
        assert_eq!(score.commit(), "b");
        assert!(
            score.headline().contains("Tests and simulations caught **1 of 2 random bugs (50 %)")
        );
    }
}
