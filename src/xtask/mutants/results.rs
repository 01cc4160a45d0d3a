//! Files of verdicts: one line for each mutant, with tabs between its fields.

use std::io::ErrorKind;

use crate::shell;

const TITLES: &str = "seed\tcommit\tverdict\tmutant\tnote\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MutantOutcome {
    /// It does not compile, and does not count.
    Unviable,
    Caught,
    Survived,
    /// A survivor that no user could notice. Only a developer gives this verdict.
    Harmless,
}

impl MutantOutcome {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Unviable => "unviable",
            Self::Caught => "caught",
            Self::Survived => "survived",
            Self::Harmless => "harmless",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) seed: usize,
    pub(super) commit: String,
    pub(super) verdict: MutantOutcome,
    pub(super) name: String,
    /// What caught the mutant, what it breaks, or why it is harmless.
    pub(super) note: String,
}

impl Row {
    fn parse(line: &str) -> Option<Self> {
        let verdicts = [
            MutantOutcome::Unviable,
            MutantOutcome::Caught,
            MutantOutcome::Survived,
            MutantOutcome::Harmless,
        ];
        let fields: Vec<&str> = line.split('\t').collect();
        let [seed, commit, verdict, name, note] = fields[..] else { return None };
        Some(Self {
            seed: seed.parse().ok()?,
            commit: commit.to_owned(),
            verdict: verdicts.into_iter().find(|it| it.word() == verdict)?,
            name: name.to_owned(),
            note: note.to_owned(),
        })
    }

    fn line(&self) -> String {
        let Self { seed, commit, verdict, name, note } = self;
        format!("{seed}\t{commit}\t{}\t{name}\t{note}\n", verdict.word())
    }
}

/// Reads a file. A missing one has no rows.
pub(super) fn read(path: &str) -> Result<Vec<Row>, String> {
    let text = match std::fs::read_to_string(shell::root().join(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        other => other.map_err(|error| format!("{path}: {error}"))?,
    };
    let row = |line| Row::parse(line).ok_or_else(|| format!("{path}: {line:?} is not {TITLES:?}"));
    text.lines().skip(1).map(row).collect()
}

/// Replaces a file in one step, because a round may be stopped at any moment.
pub(super) fn write(path: &str, rows: &[Row]) -> Result<(), String> {
    let file = shell::root().join(path);
    let new = file.with_extension("new");
    std::fs::write(&new, TITLES.to_owned() + &rows.iter().map(Row::line).collect::<String>())
        .and_then(|()| std::fs::rename(&new, &file))
        .map_err(|error| format!("{path}: {error}"))
}
