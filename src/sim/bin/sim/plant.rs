//! Adds the planted bugs to a copy of the sources.
//!
//! Each `.diff` in `bugs/` adds switchable bugs to one source file. For example,
//! `bugs/raft/leader/mod.diff` changes `src/raft/leader/mod.rs`, and those in `bugs/actors/` change
//! `actors/`. The format is a diff without line numbers:
//!
//! ```text
//! @@ advance_commit                           a label for readers
//! -        if reached <= self.commit {        the original lines
//! +        if mutant!(Name) || .. {           the lines with the bug
//! ```
//!
//! The lines that begin with a space or `-` must occur in the source file exactly once. Otherwise
//! planting and a test both fail and print those lines. Update the `.diff` when you change them.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The files and folders needed to build and test the copy.
const COPIED: [&str; 13] = [
    "Cargo.toml",
    "Cargo.lock",
    "README.md",
    "actors",
    "benches",
    "build.rs",
    "clippy.toml",
    "config.toml",
    "examples",
    "rust-toolchain.toml",
    "rustfmt.toml",
    "src",
    "tests",
];

const BUGS: &str = "src/sim/bugs";

/// The planted bugs by subject. Each line is `Name: a sentence`, a `#` heading, or empty.
const NAMES: [&str; 6] = [
    include_str!("../../bugs/names/raft.txt"),
    include_str!("../../bugs/names/disk.txt"),
    include_str!("../../bugs/names/state.txt"),
    include_str!("../../bugs/names/requests.txt"),
    include_str!("../../bugs/names/time.txt"),
    include_str!("../../bugs/names/plans.txt"),
];

/// The bugs in the actors. No seed can find them, so `.ci/actor-bugs` hunts them.
const IN_ACTORS: &str = include_str!("../../bugs/names/actors.txt");

/// The name and the description of each planted bug that the simulator hunts.
pub(crate) fn all_bugs() -> impl Iterator<Item = (&'static str, &'static str)> {
    NAMES.into_iter().flat_map(bugs_in)
}

/// Like [`all_bugs`], with those in the actors.
fn planted_bugs() -> impl Iterator<Item = (&'static str, &'static str)> {
    all_bugs().chain(bugs_in(IN_ACTORS))
}

fn bugs_in(list: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = list.lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(": ").expect("a bug has a name and a description"))
}

/// Copies the project from `root` to `to` and adds the bugs. Unchanged files are not rewritten, so
/// cargo rebuilds only what changed. `docs` is a link to the original, which holds the ledger.
///
/// # Errors
/// If a file cannot be read or written, or a diff does not apply.
pub(crate) fn plant(root: &Path, to: &Path) -> Result<(), String> {
    let mut copied = BTreeSet::new();
    for name in COPIED {
        for file in files(&root.join(name))? {
            let place = file.strip_prefix(root).map_err(|error| error.to_string())?;
            let bytes = read(&file)?;
            write(&to.join(place), &with_bugs(root, place, bytes)?)?;
            copied.insert(to.join(place));
        }
    }
    let switch = read(&root.join(BUGS).join("mutant.rs"))?;
    let bugs: String =
        planted_bugs().map(|(name, what)| format!("    {name}: {what:?},\n")).collect();
    let place = to.join("src/protocol/mutant.rs");
    write(&place, &[switch, format!("\nmutants! {{\n{bugs}}}\n").into_bytes()].concat())?;
    copied.insert(place);
    for name in COPIED {
        for stale in files(&to.join(name))?.into_iter().filter(|file| !copied.contains(file)) {
            fs::remove_file(&stale).map_err(|error| with_path(&stale, &error))?;
        }
    }
    let docs = to.join("docs");
    if !docs.exists() {
        let own = fs::canonicalize(root.join("docs")).map_err(|error| with_path(&docs, &error))?;
        std::os::unix::fs::symlink(own, &docs).map_err(|error| with_path(&docs, &error))?;
    }
    Ok(())
}

/// The contents of a file with its diff applied, if it has one.
fn with_bugs(root: &Path, place: &Path, bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    let in_bugs = place.strip_prefix("src").unwrap_or(place);
    let diff = root.join(BUGS).join(in_bugs).with_extension("diff");
    if place.extension().is_none_or(|kind| kind != "rs") || !diff.exists() {
        return Ok(bytes);
    }
    let source = String::from_utf8(bytes).map_err(|error| with_path(place, &error))?;
    let diff = String::from_utf8(read(&diff)?).map_err(|error| with_path(&diff, &error))?;
    let planted = changed(&source, &diff).map_err(|error| with_path(place, &error))?;
    Ok(planted.into_bytes())
}

/// Applies `diff` to `source`. Fails if the lines of a change do not occur exactly once.
fn changed(source: &str, diff: &str) -> Result<String, String> {
    let mut changes: Vec<(Range<usize>, String)> = Vec::new();
    for change in diff.split("@@ ").skip(1) {
        let lines = || change.lines().skip(1);
        let with = |marks: [char; 2]| -> String {
            let kept = lines().filter(|line| line.is_empty() || line.starts_with(marks));
            kept.map(|line| format!("{}\n", line.get(1..).unwrap_or_default())).collect()
        };
        let right = with([' ', '-']);
        let wrong = with([' ', '+']);
        changes.push((only_place(source, &right)?, wrong));
    }
    changes.sort_by_key(|(place, _)| place.start);
    let mut planted = String::new();
    let mut end = 0;
    for (place, wrong) in changes {
        let before = source.get(end..place.start);
        planted += before.ok_or_else(|| format!("two changes of the same lines:\n{wrong}"))?;
        planted += &wrong;
        end = place.end;
    }
    Ok(planted + source.get(end..).unwrap_or_default())
}

fn only_place(source: &str, lines: &str) -> Result<Range<usize>, String> {
    let begins = |at: &usize| *at == 0 || source.as_bytes().get(at - 1) == Some(&b'\n');
    let places = source.match_indices(lines).map(|(at, _)| at).filter(begins);
    match places.collect::<Vec<usize>>().as_slice() {
        [at] => Ok(*at..at + lines.len()),
        found => Err(format!("these lines occur {} times, not once:\n{lines}", found.len())),
    }
}

/// Every file at or below `path`.
fn files(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(path.exists().then(|| path.to_owned()).into_iter().collect());
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(path).map_err(|error| with_path(path, &error))? {
        found.extend(files(&entry.map_err(|error| with_path(path, &error))?.path())?);
    }
    Ok(found)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| with_path(path, &error))
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), String> {
    if fs::read(path).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    let parent = path.parent().unwrap_or(path);
    let written = fs::create_dir_all(parent).and_then(|()| fs::write(path, bytes));
    written.map_err(|error| with_path(path, &error))
}

fn with_path(path: &Path, error: &dyn std::fmt::Display) -> String {
    format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

    #[test]
    fn every_bug_on_purpose_has_its_place_and_its_name() {
        let root = Path::new(ROOT);
        let named: BTreeSet<&str> = planted_bugs().map(|(name, _)| name).collect();
        let mut planted = BTreeSet::new();
        let diffs = files(&root.join(BUGS)).unwrap();
        let diffs: Vec<_> =
            diffs.iter().filter(|file| file.extension().unwrap() == "diff").collect();
        assert!(diffs.len() > 20, "{diffs:?}");
        for diff in diffs {
            let place = diff.strip_prefix(root.join(BUGS)).unwrap().with_extension("rs");
            let above = if place.starts_with("actors") { "." } else { "src" };
            let source = fs::read_to_string(root.join(above).join(&place)).unwrap();
            assert!(!source.contains("mutant!"), "{} has a bug of its own", place.display());
            let diff = fs::read_to_string(diff).unwrap();
            changed(&source, &diff).unwrap_or_else(|error| panic!("{}: {error}", place.display()));
            let bugs = diff.split("mutant!(").skip(1).filter_map(|rest| rest.split(')').next());
            planted.extend(bugs.map(str::to_owned));
        }
        assert_eq!(planted.iter().map(String::as_str).collect::<BTreeSet<_>>(), named);
    }

    #[test]
    fn lines_that_moved_are_found_and_lines_that_changed_are_named() {
        let diff = "@@ f\n-b\n+B\n+B\n@@ g\n c\n+C\n";
        assert_eq!(changed("a\nb\nc\n", diff).unwrap(), "a\nB\nB\nc\nC\n");
        assert_eq!(changed("c\nx\nb\n", diff).unwrap(), "c\nC\nx\nB\nB\n");
        assert!(changed("a\nc\n", diff).unwrap_err().ends_with("0 times, not once:\nb\n"));
        assert!(changed("b\nc\nb\n", diff).unwrap_err().contains("2 times"));
    }
}
