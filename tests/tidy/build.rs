//! Every test is built, and nothing is built twice.

use std::collections::BTreeSet;
use std::process::Command;

use crate::{all, read};

#[test]
fn each_file_or_folder_of_tests_is_a_module_and_has_a_row_in_the_table() {
    let files = all();
    let names = files.iter().filter_map(|(name, _)| name.strip_prefix("tests/"));
    let names = names.filter_map(|name| name.split(['/', '.']).next());
    let crates = ["core", "harness", "parsers", "second_opinion"];
    let groups: BTreeSet<&str> = names.filter(|it| *it != "main" && !crates.contains(it)).collect();
    let (modules, manifest) = (read("tests/main.rs"), read("Cargo.toml"));
    for group in &groups {
        let is_program = manifest.contains(&format!("path = \"tests/{group}/main.rs\""));
        let is_module = modules.contains(&format!("\nmod {group};"));
        assert!(is_program || is_module, "{group} never runs: add it to tests/main.rs");
    }
    let page = read("tests/README.md");
    let rows: Vec<&str> = page
        .lines()
        .skip_while(|line| !line.starts_with("| module "))
        .take_while(|line| !line.starts_with("## "))
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
        .collect();
    assert_eq!(
        rows,
        Vec::from_iter(groups),
        "tests/README.md must list them in alphabetical order"
    );
}

/// Each crate with its features, as Cargo builds them with the arguments in `choice`.
fn crates(choice: &[&str]) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--prefix", "none", "--format", "{p} {f}"]).args(choice);
    let output = tree.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| line.trim_end_matches("(*)").trim().to_owned()).collect()
}

/// A feature that only tests turn on would build its crate twice, and all crates that use it.
#[test]
fn the_binary_and_the_tests_share_one_build_of_each_crate() {
    let binary = crates(&["--package", "quorate", "--edges", "normal,build"]);
    let tests = crates(&["--edges", "normal,build,dev"]);
    assert!(binary.len() > 100, "{binary:?}");
    let twice: Vec<&String> = binary.difference(&tests).collect();
    assert!(twice.is_empty(), "the tests turn on more features of {twice:#?}");
}

#[test]
fn a_program_that_uses_only_the_client_compiles_no_part_of_a_node() {
    let all = crates(&["--package", "quorate-client", "--edges", "normal,build"]);
    let names = all.iter().filter_map(|line| line.split(' ').next()?.strip_prefix("quorate-"));
    assert_eq!(BTreeSet::from_iter(names), ["client", "net", "protocol", "sync"].into());
}

/// With `test = false` for its library, `cargo test -p CRATE` would run nothing, and succeed.
#[test]
fn each_crates_tests_run_by_its_name_and_by_the_plain_command() {
    let (workspace, core_tests) = (read("Cargo.toml"), read("tests/core/Cargo.toml"));
    let list = |key: &str| {
        let line = workspace.lines().find(|line| line.starts_with(key)).unwrap();
        Vec::from_iter(line.split('"').skip(1).step_by(2))
    };
    let default_members = list("default-members");
    for member in list("members") {
        let manifest = read(&format!("{member}/Cargo.toml"));
        let library = manifest.split("\n[").find(|table| table.starts_with("lib]"));
        assert!(!library.is_some_and(|it| it.contains("\ntest = false")), "{member}");
        let is_in_core_tests = core_tests.contains(&format!("\"../../{member}/lib.rs\""));
        assert!(default_members.contains(&member) != is_in_core_tests, "{member}: never or twice");
    }
}
