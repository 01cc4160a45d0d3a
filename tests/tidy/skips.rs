//! A test either runs, or is skipped with a reason that `cargo test` shows.

use std::collections::BTreeMap;
use std::io::Write;

use crate::{all, code};

const SLOW: &str = "slow: `cargo xtask ci slow` runs it";

/// The lines that could let a file's tests pass without having run. These are a printed notice of a
/// skip, a `return` before a test's first assertion, and a `let .. else` that returns.
fn silent_skips(text: &str) -> Vec<&str> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let is_notice = |line: &&str| line.to_lowercase().contains("ln!(\"skip");
    let mut found: Vec<&str> = code(text).filter(is_notice).collect();
    let mut lines = code(text);
    while let Some(attribute) = lines.find(|line| is_test_attribute(line)) {
        let outer = indent(attribute);
        let mut has_asserted = false;
        for line in lines.by_ref().take_while(|line| indent(line) != outer || line.trim() != "}") {
            has_asserted |= line.contains("assert");
            let is_early = line.trim() == "return;" && !has_asserted;
            // Deeper lines belong to closures and tasks.
            if (is_early || line.ends_with("else { return };")) && indent(line) <= outer + 8 {
                found.push(line);
            }
        }
    }
    found
}

pub(crate) fn is_test_attribute(line: &str) -> bool {
    ["#[test]", "#[tokio::test", "#[actix_rt::test"].iter().any(|it| line.trim().starts_with(it))
}

/// Also prints the reasons. `.config/nextest.toml` selects tests by the same name prefixes.
#[test]
fn a_test_that_does_not_run_says_why() {
    let mut reasons = BTreeMap::<String, usize>::new();
    for (name, text) in all() {
        assert_eq!(
            silent_skips(&text),
            [""; 0],
            "{name}: see \"Skipped tests\" in tests/README.md"
        );
        let mut lines = code(&text).map(str::trim);
        while let Some(line) = lines.find(|line| line.starts_with("#[ignore")) {
            let reason = line.split('"').nth(1).unwrap_or_else(|| panic!("{name}: give a reason"));
            let test = lines.find_map(|line| line.split_once("fn ")).unwrap().1;
            let is_left_out = test.starts_with("child_that_") || test.starts_with("on_demand_");
            let runs_in_ci = reason.starts_with("needs ") || reason == SLOW;
            assert!(runs_in_ci != is_left_out, "{name}: {test}: {reason}");
            *reasons.entry(reason.to_owned()).or_default() += 1;
        }
    }
    let lines = reasons.iter().map(|(reason, count)| format!("{count:3} skipped, {reason}\n"));
    // Unlike `println!`, this is shown for a test that passes.
    write!(std::io::stdout(), "\n{}", lines.collect::<String>()).unwrap();
}

#[test]
fn the_check_for_silent_skips_finds_each_kind() {
    let count = |body: &str| silent_skips(&format!("#[test]\nfn a() {{\n{body}\n}}\n")).len();
    assert_eq!(count("    assert!(b);\n    let Some(c) = tool() else { return };"), 1);
    assert_eq!(count("    if !is_root() {\n        return;\n    }"), 1);
    assert_eq!(count("    eprintln!(\"SKIPPED: no tool\");"), 1);
    assert_eq!(count("    for b in c {\n        assert!(b);\n        return;\n    }"), 0);
}
