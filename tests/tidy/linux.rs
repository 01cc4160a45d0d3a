//! `cargo test` must work on a Mac, so a test that needs Linux is skipped elsewhere.
//!
//! This only reads text. It follows calls within a file, and knows the harness's functions by name.

use crate::{all, code};

const ATTRIBUTE: &str = r#"#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]"#;

/// Signs of Linux's files, of the harness's parts that need Linux, and of GNU's tools.
const SIGNS: &[&str] = &[
    "\"/proc",
    "\"/sys/",
    "/dev/full",
    "(\"/dev/shm",
    "\"127.0.0.2",
    "Shim::compile",
    "Freezer::compile",
    "_memory_mib(",
    "resident_kib(",
    "new(\"script\")",
    "new(\"timeout\")",
    "new(\"unshare\")",
    "new(\"strace\")",
    "--default-signal",
    "\"-perm\", \"/",
    "date -d",
    "grep -P",
    "mv -T",
    "sed -i",
    "setsid ",
    "sha256sum",
    "stat -c",
];

struct Function<'a> {
    name: &'a str,
    /// Whether it is a test that `cargo test` runs on every system.
    runs_everywhere: bool,
    body: String,
}

fn functions(text: &str) -> Vec<Function<'_>> {
    let lines: Vec<&str> = code(text).collect();
    let function_at = |first: usize| {
        let line = lines[first];
        let (name, _) = line.split_once("fn ")?.1.split_once(['(', '<'])?;
        let end = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let length = lines[first..].iter().position(|line| *line == end)?;
        let above = lines[..first].iter().rev().map(|line| line.trim());
        let mut attributes = above.take_while(|line| line.starts_with("#["));
        let runs_everywhere = attributes.clone().any(is_test_attribute) && !attributes.any(is_skip);
        Some(Function { name, runs_everywhere, body: lines[first..first + length].join("\n") })
    };
    (0..lines.len()).filter_map(function_at).collect()
}

fn is_skip(line: &str) -> bool {
    line == ATTRIBUTE || line.starts_with("#[ignore") || line == r#"#[cfg(target_os = "linux")]"#
}

fn calls(body: &str, name: &str) -> bool {
    let is_in_name = |it: char| it.is_alphanumeric() || it == '_';
    body.match_indices(&format!("{name}(")).any(|(at, _)| !body[..at].ends_with(is_in_name))
}

fn sign_in(text: &str) -> Option<&'static str> {
    SIGNS.iter().copied().find(|sign| text.contains(sign))
}

/// The tests that need Linux but run everywhere, each with its sign.
fn unmarked(text: &str) -> Vec<(&str, &'static str)> {
    let mut rest = functions(text);
    let mut found: Vec<(Function<'_>, &'static str)> = Vec::new();
    while let Some((place, sign)) = rest.iter().enumerate().find_map(|(place, function)| {
        let called = found.iter().find(|(other, _)| calls(&function.body, other.name));
        Some((place, called.map(|it| it.1).or_else(|| sign_in(&function.body))?))
    }) {
        found.push((rest.remove(place), sign));
    }
    found.iter().filter(|(it, _)| it.runs_everywhere).map(|(it, sign)| (it.name, *sign)).collect()
}

#[test]
fn a_test_that_needs_linux_is_skipped_elsewhere() {
    let mut found = Vec::new();
    for (name, text) in all() {
        // The product does without Linux's files where they are missing, so only tests are read.
        let inline = text.split_once("#[cfg(test)]\nmod tests {").map_or("", |it| it.1);
        let tests = if name.contains("tests") { text.as_str() } else { inline };
        let is_exempt = name == file!() || text.contains(r#"#![cfg(target_os = "linux")]"#);
        if !is_exempt && sign_in(tests).is_some() {
            let tests = unmarked(tests).into_iter();
            found.extend(tests.map(|(test, sign)| format!("{name}: {test} uses {sign}")));
        }
    }
    assert!(found.is_empty(), "make these portable, or add {ATTRIBUTE}\n{}", found.join("\n"));
}

#[test]
fn the_check_for_linux_follows_calls_and_accepts_the_attribute() {
    let helpers = "fn b() {\n c();\n}\nfn c() {\n open(\"/dev/full\");\n}\n";
    let count = |mark: &str, call: &str| {
        unmarked(&format!("{mark}\n#[test]\nfn a() {{\n {call}();\n}}\n{helpers}")).len()
    };
    assert_eq!([count("", "b"), count("", "job"), count(ATTRIBUTE, "b")], [1, 0, 0]);
}

fn is_test_attribute(line: &str) -> bool {
    ["#[test]", "#[tokio::test", "#[actix_rt::test"].iter().any(|it| line.trim().starts_with(it))
}
