//! Keeps the list of features in each client's API documentation true: its items are the features
//! of the scenarios, and the calls that it names exist.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::path::Path;

use super::{clients, scenarios};

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
}

/// A line of a doc comment or a docstring, without its comment sign.
fn text(line: &str) -> &str {
    line.trim_start_matches(['/', '!', '*', ' '])
}

/// The lines of the list under the heading `# Features`, as they are in the source.
fn list(source: &str) -> Vec<&str> {
    let section = source.lines().skip_while(|line| text(line) != "# Features").skip(2);
    section.take_while(|line| !["", "\"\"\""].contains(&text(line))).collect()
}

/// Each feature, and the text that says how to use it.
fn items(list: &[&str]) -> Vec<(String, String)> {
    let mut items: Vec<(String, String)> = Vec::new();
    for line in list.iter().copied().map(text) {
        if let Some(item) = line.strip_prefix("- ") {
            let (feature, how) = item.split_once(':').unwrap();
            items.push((feature.to_owned(), how.to_owned()));
        } else {
            let (_, how) = items.last_mut().unwrap();
            how.push(' ');
            how.push_str(line);
        }
    }
    items
}

/// Checks the list in a file against the scenarios, and against the sources in the file's folder.
fn check(documented: &str) {
    let path = clients().join(documented);
    let documentation = read_to_string(&path).unwrap();
    let list = list(&documentation);
    let items = items(&list);
    let scenarios = scenarios::all();
    let tested: BTreeSet<&str> =
        scenarios.iter().map(|scenario| scenario["feature"].as_str().unwrap()).collect();
    let listed: BTreeSet<&str> = items.iter().map(|(feature, _)| feature.as_str()).collect();
    assert_eq!(listed, tested, "{documented} must list each feature of the scenarios");

    let folder = path.parent().map(Path::read_dir).unwrap().unwrap();
    let files = folder.map(|entry| entry.unwrap().path());
    let files = files.filter(|file| file.extension() == path.extension());
    let source: String = files.map(|file| read_to_string(file).unwrap()).collect();
    // The list is a part of the source, and must not vouch for itself.
    let other_lines = source.lines().filter(|line| !list.contains(line));
    let known: BTreeSet<&str> = other_lines.flat_map(words).collect();
    for (feature, how) in &items {
        for code in how.split('`').skip(1).step_by(2) {
            let name = code.split('(').next().and_then(|call| words(call).last());
            assert!(
                name.is_none_or(|name| known.contains(name)),
                "{documented}, \"{feature}\": the client has no `{code}`"
            );
        }
    }
}

#[test]
fn the_rust_client_documents_the_tested_features() {
    check("../src/client/lib.rs");
}

#[test]
fn the_python_client_documents_the_tested_features() {
    check("python/quorate/__init__.py");
}

#[test]
fn the_javascript_client_documents_the_tested_features() {
    check("js/src/client.js");
}
