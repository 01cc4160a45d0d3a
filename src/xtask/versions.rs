//! Checks that a commit is ready to be released as the workspace's version.

use crate::shell;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The files that repeat the version, each with the text before and after it.
const COPIES: [(&str, &str, &str); 7] = [
    ("clients/js/package.json", "\"version\": \"", "\""),
    ("clients/js/src/socket.js", "\"quorate-js/", "\""),
    ("clients/js/README.md", "quorate-client-", ".tgz"),
    ("clients/python/pyproject.toml", "\nversion = \"", "\""),
    ("clients/python/quorate/transport.py", "\"quorate-python/", "\""),
    ("packaging/kubernetes/chart/Chart.yaml", "\nversion: ", "\n"),
    ("packaging/kubernetes/chart/Chart.yaml", "\nappVersion: ", "\n"),
];

/// Fails with a list of all problems that prevent the release.
pub(crate) fn check() -> Result<(), String> {
    let mut problems = wrong_copies(VERSION)?;
    problems.extend(changelog_problem(&read("CHANGELOG.md")?, VERSION));
    let here = shell::output("git tag --list 'v*' --points-at HEAD")?;
    problems.extend(tag_problem(&here, &shell::output("git tag --list 'v*'")?, VERSION));
    let changes = shell::output("git status --porcelain")?;
    problems.extend(changes.lines().map(|line| format!("not committed: {}", line.trim())));
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("this commit cannot be released as {VERSION}:\n  {}", problems.join("\n  ")))
}

fn read(name: &str) -> Result<String, String> {
    std::fs::read_to_string(shell::root().join(name)).map_err(|error| format!("{name}: {error}"))
}

fn wrong_copies(version: &str) -> Result<Vec<String>, String> {
    let mut problems = Vec::new();
    for (name, before, after) in COPIES {
        let expected = format!("{before}{version}{after}");
        if !read(name)?.contains(&expected) {
            problems.push(format!("{name} does not contain {}", expected.trim()));
        }
    }
    Ok(problems)
}

fn changelog_problem(changelog: &str, version: &str) -> Option<String> {
    let mut lines = changelog.lines();
    let heading = lines.find_map(|line| line.strip_prefix("## ")).unwrap_or_default();
    let date = heading.strip_prefix(&format!("{version} (")).and_then(|it| it.strip_suffix(')'));
    let shape = date.map(|date| date.replace(|letter: char| letter.is_ascii_digit(), "0"));
    if shape.as_deref() != Some("0000-00-00") {
        return Some(format!(
            "CHANGELOG.md begins with \"{heading}\", and must begin with \"{version} (YYYY-MM-DD)\""
        ));
    }
    let mut section = lines.take_while(|line| !line.starts_with("## "));
    let has_changes = section.any(|line| line.starts_with("* "));
    (!has_changes).then(|| format!("CHANGELOG.md lists no change for {version}"))
}

/// `here` has the tags of this commit, and `all` those of the repository, one on each line.
fn tag_problem(here: &str, all: &str, version: &str) -> Option<String> {
    let tag = format!("v{version}");
    if let Some(other) = here.lines().find(|it| *it != tag) {
        return Some(format!("this commit has the tag {other}, but its version is {version}"));
    }
    let is_taken = here.is_empty() && all.lines().any(|it| it == tag);
    is_taken.then(|| format!("another commit has the tag {tag}: raise the version"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_and_the_chart_have_the_version_of_the_workspace() {
        assert_eq!(wrong_copies(VERSION).unwrap(), [""; 0]);
        assert!(read("src/client/Cargo.toml").unwrap().contains("\nversion.workspace = true"));
        assert_eq!(wrong_copies("0.0.1").unwrap().len(), COPIES.len());
    }

    #[test]
    fn the_changelog_must_begin_with_this_version_its_date_and_a_change() {
        let problem = |text: &str| changelog_problem(text, "1.2.3");
        assert_eq!(problem("# Changelog\r\n\r\n## 1.2.3 (2027-01-31)\r\n* A change.\r\n"), None);
        for wrong in [
            "## Unreleased\n* A change.\n## 1.2.3 (2027-01-31)\n* A change.",
            "## 1.2.30 (2027-01-31)\n* A change.",
            "## 1.2.3 (soon)\n* A change.",
            "## 1.2.3 (2027-01-31)\n## 1.2.2 (2027-01-01)\n* A change.",
            "",
        ] {
            assert!(problem(wrong).is_some(), "{wrong}");
        }
    }

    #[test]
    fn a_tag_must_name_this_version_and_this_commit() {
        assert_eq!(tag_problem("", "v1.2.2\n", "1.2.3"), None);
        assert_eq!(tag_problem("v1.2.3\n", "v1.2.2\nv1.2.3\n", "1.2.3"), None);
        assert!(tag_problem("v1.2.4\n", "v1.2.4\n", "1.2.3").is_some());
        assert!(tag_problem("", "v1.2.3\n", "1.2.3").is_some());
    }
}
