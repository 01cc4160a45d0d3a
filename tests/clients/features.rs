//! Keeps the table of features in each client's README true: its rows are the features of the
//! scenarios, and the calls that it names exist.

use std::collections::BTreeSet;
use std::fs::read_to_string;

use super::{clients, scenarios};

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
}

/// The first cell and the rest of each row.
fn rows(page: &str) -> Vec<(&str, &str)> {
    let (_, section) = page.split_once("\n## Features\n").expect("a section on features");
    let lines = section.lines().skip_while(|line| !line.starts_with('|')).skip(2);
    lines.map_while(|line| line.strip_prefix("| ")?.split_once(" | ")).collect()
}

fn check(readme: &str, folder: &str, extension: &str) {
    let page = read_to_string(clients().join(readme)).unwrap();
    let scenarios = scenarios::all();
    let tested: BTreeSet<&str> =
        scenarios.iter().map(|scenario| scenario["feature"].as_str().unwrap()).collect();
    let listed: BTreeSet<&str> = rows(&page).iter().map(|(feature, _)| *feature).collect();
    assert_eq!(listed, tested, "{readme} must have one row for each feature of the scenarios");

    let files = clients().join(folder).read_dir().unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|file| file.extension().is_some_and(|end| end == extension));
    let source: String = files.map(|file| read_to_string(file).unwrap()).collect();
    let known: BTreeSet<&str> = words(&source).collect();
    for (feature, how) in rows(&page) {
        for code in how.split('`').skip(1).step_by(2) {
            let name = code.split('(').next().and_then(|call| words(call).last());
            assert!(
                name.is_none_or(|name| known.contains(name)),
                "{readme}, \"{feature}\": the client has no `{code}`"
            );
        }
    }
}

#[test]
fn the_rust_readme_lists_the_tested_features() {
    check("../src/client/README.md", "../src/client", "rs");
}

#[test]
fn the_python_readme_lists_the_tested_features() {
    check("python/README.md", "python/quorate", "py");
}

#[test]
fn the_javascript_readme_lists_the_tested_features() {
    check("js/README.md", "js/src", "js");
}
