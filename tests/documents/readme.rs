//! Runs the README's commands in order, as a reader would. `examples/test_readme.py` runs those that
//! need Python, an example or the default ports.

use std::ffi::OsString;
use std::process::{Command, Stdio};

use quorate_harness::Cluster;

use crate::quorate;

const README: &str = include_str!("../../README.md");

/// The commands in a section of the README, each with the output shown for it.
fn commands(part: &str) -> Vec<(String, String)> {
    let part = README.split("\n## ").find(|found| found.starts_with(part)).unwrap();
    let mut commands: Vec<(String, String)> = Vec::new();
    for block in part.split("```console\n").skip(1) {
        for line in block.split("```").next().unwrap().lines() {
            match (line.strip_prefix("$ "), commands.last_mut()) {
                (Some(command), _) => commands.push((command.to_owned(), String::new())),
                (None, Some((_, shown))) => shown.push_str(&format!("{line}\n")),
                (None, None) => panic!("{line} comes before any command"),
            }
        }
    }
    commands
}

/// Revisions, indexes and times differ from run to run.
fn without_numbers(text: &str) -> String {
    let mut out = String::new();
    for letter in text.chars() {
        let letter = if letter.is_ascii_digit() { '#' } else { letter };
        if letter != '#' || !out.ends_with('#') {
            out.push(letter);
        }
    }
    out
}

#[tokio::test]
async fn each_command_of_the_readme_does_what_it_shows() {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let folder = quorate().parent().unwrap();
    let mut path = OsString::from(folder);
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap());
    let commands = commands("Try it");
    assert!(commands.len() >= 8, "{commands:?}");
    for (command, shown) in commands {
        let command = (1..=3).fold(command, |command, id| {
            command.replace(&format!("localhost:710{id}"), cluster.endpoint(id))
        });
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(&command).env("PATH", &path).current_dir(cluster.dir.path());
        shell.env("QUORATE_ENDPOINTS", cluster.endpoints().join(",")).stdin(Stdio::null());
        let output = shell.output().unwrap();
        let said = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
        assert!(output.status.success(), "{command}: {said}");
        // A write prints nothing when its output is a pipe.
        if !(said.is_empty() && shown.starts_with("OK ")) {
            let said = without_numbers(said.trim_end());
            let shown = without_numbers(shown.trim_end());
            assert_eq!(said, shown, "{command}");
        }
    }
}

/// CI runs the scenarios themselves among the slow tests.
#[test]
fn the_command_for_the_mit_labs_selects_as_many_tests_as_it_shows() {
    let (command, shown) = commands("How it is tested").remove(0);
    let filters = command.strip_prefix("cargo test --test nodes -- ").unwrap().split(' ');
    let mut list = Command::new(std::env::current_exe().unwrap());
    let listed = list.arg("--list").args(filters).output().unwrap().stdout;
    let count = String::from_utf8(listed).unwrap().matches(": test\n").count();
    assert!(shown.contains(&format!("ok. {count} passed; 0 failed")), "{count} tests: {shown}");
}

#[test]
fn the_three_nodes_are_on_the_first_screen_of_the_configuration() {
    let screen = include_str!("../../config.toml").lines().take(24);
    assert_eq!(screen.filter(|line| line.starts_with("data_dir = ")).count(), 3);
}
