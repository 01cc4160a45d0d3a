//! Checks that every command in the documentation exists, and that the operator's commands work as
//! described.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::CommandFactory;
use quorate::cli::args::Cli;
use quorate_harness::{Cluster, Setup};

use crate::quorate;

mod commands;
mod deploying;
mod limits;
mod links;
mod monitoring;
mod proxy;
mod readme;
mod recipes;

/// `quorate etcd` parses its flags itself. The pages may use those that this page shows.
const ETCD_FLAGS: &str = include_str!("../../docs/from-etcd/flags.md");

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Asserts that `page`, a path from the root, has `text` between `<!-- begin: BLOCK -->` and
/// `<!-- end: BLOCK -->`. With `QUORATE_REWRITE=1`, writes it there. Empty lines around the text do
/// not count.
pub(super) fn generated(page: &str, block: &str, text: &str) {
    let path = root().join(page);
    // Tests run side by side, and two of them may rewrite blocks of the same page.
    let only_writer = std::fs::File::open(&path).unwrap();
    only_writer.lock().unwrap();
    let whole = std::fs::read_to_string(&path).unwrap();
    let begin = format!("<!-- begin: {block} -->");
    let end = format!("<!-- end: {block} -->");
    let (before, rest) = whole.split_once(&begin).unwrap_or_else(|| panic!("{page} lacks {begin}"));
    let (shown, after) = rest.split_once(&end).unwrap_or_else(|| panic!("{page} lacks {end}"));
    let shown = shown.trim_matches('\n');
    let text = text.trim_matches('\n');
    if shown == text {
        return;
    }
    let changed = text.lines().zip(shown.lines()).find(|(new, old)| new != old);
    assert!(
        std::env::var_os("QUORATE_REWRITE").is_some(),
        "QUORATE_REWRITE=1 rewrites the block `{block}` of {page}: {changed:?}"
    );
    std::fs::write(path, format!("{before}{begin}\n\n{text}\n\n{end}{after}")).unwrap();
}

/// The path and text of the README and of each page in `docs/`.
fn pages() -> Vec<(PathBuf, String)> {
    let all = pages_in(&root().join("docs")).into_iter().chain([root().join("README.md")]);
    all.map(|path| (path.clone(), std::fs::read_to_string(path).unwrap())).collect()
}

fn pages_in(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_made = |path: &PathBuf| ["target", "node_modules"].iter().any(|it| path.ends_with(it));
    let paths = paths.filter(|path| !is_made(path));
    let files = paths.flat_map(|path| if path.is_dir() { pages_in(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|end| end == "md")).collect()
}

/// Finds the commands that start with `program`, in backticks or after a prompt.
fn named<'a>(text: &'a str, program: &str) -> Vec<Vec<&'a str>> {
    let prompts = text.lines().filter_map(|line| line.trim_start().strip_prefix("$ "));
    let inline = text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    let parts = prompts.chain(inline).flat_map(|command| command.split(['|', '&', ';', '#']));
    let commands = parts.map(|part| part.split_whitespace().collect::<Vec<_>>());
    commands.filter(|words| words.len() > 1 && words[0] == program).collect()
}

/// The first argument that is not a known subcommand or flag of `quorate`.
fn unknown(words: &[&str]) -> Option<String> {
    let whole = Cli::command();
    let mut command = &whole;
    for word in words {
        if let Some(flag) = word.strip_prefix("--").filter(|flag| !flag.is_empty()) {
            let flag = flag.split(['=', '[']).next().unwrap();
            let has = |command: &clap::Command| {
                command.get_arguments().any(|argument| argument.get_long() == Some(flag))
            };
            let is_etcds =
                command.get_name() == "etcd" && ETCD_FLAGS.contains(&format!("--{flag}"));
            if !has(command) && !has(&whole) && !is_etcds && !["help", "version"].contains(&flag) {
                return Some(format!("--{flag}"));
            }
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
        } else if command.has_subcommands() && word.chars().all(|letter| letter.is_lowercase()) {
            return Some((*word).to_owned());
        }
    }
    None
}

#[test]
fn every_command_and_flag_on_the_pages_exists() {
    let mut count = 0;
    for (page, text) in pages() {
        for words in named(&text, "quorate") {
            let wrong = unknown(&words[1..]);
            assert_eq!(wrong, None, "{}: {}", page.display(), words.join(" "));
            count += 1;
        }
    }
    assert!(count > 60, "only {count} commands were found");
}

/// Whether a Cargo target exists: a benchmark or example as a file or folder, or a package, binary
/// or test in a manifest.
fn is_there(option: &str, name: &str) -> bool {
    let folder = match option {
        "--bench" => "benches",
        "--example" => "examples",
        "-p" | "--bin" | "--test" => {
            let manifests = [
                "Cargo.toml",
                "src/core/Cargo.toml",
                "src/sim/Cargo.toml",
                "tests/core/Cargo.toml",
                "tests/second_opinion/Cargo.toml",
            ];
            let line = format!("name = \"{name}\"");
            let has = |path| std::fs::read_to_string(root().join(path)).unwrap().contains(&line);
            return manifests.into_iter().any(has);
        }
        _ => return true,
    };
    let path = root().join(folder).join(name);
    path.is_dir() || path.with_extension("rs").is_file()
}

#[test]
fn every_test_benchmark_and_example_on_the_pages_exists() {
    let mut count = 0;
    for (page, text) in pages() {
        for words in named(&text, "cargo") {
            for pair in words.windows(2) {
                assert!(is_there(pair[0], pair[1]), "{}: {}", page.display(), words.join(" "));
            }
            count += 1;
        }
    }
    assert!(count > 10, "only {count} commands were found");
}

/// A page's text from a heading of the second level to the next one.
fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect(heading);
    rest.split("\n## ").next().unwrap()
}

/// The commands in a page's `console` blocks, in order and without comments.
fn blocks(text: &str) -> Vec<String> {
    let blocks = text.split("```console\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let lines = blocks.flat_map(str::lines).filter_map(|line| line.trim_start().strip_prefix("$ "));
    lines.map(|line| line.split(" #").next().unwrap().trim().to_owned()).collect()
}

/// Shrinks a measurement's duration, rate and size to just enough to see that it works.
fn shortened(command: &str) -> String {
    let short = command.replace(" --seconds 60", "").replace(" --seconds 5", "");
    let short = short.replace("--watchers 5000", "--watchers 50");
    let short = short.replace("--rate 10000", "--rate 100");
    let rate = if short.contains("--rate") { "" } else { "--rate 100" };
    short.replace(
        "quorate bench",
        &format!("quorate bench --seconds 1 --warm-up 0 --keys 100 {rate}"),
    )
}

fn run(cluster: &Cluster, command: &str) {
    let folder = quorate().parent().unwrap();
    let path = [folder.as_os_str(), &std::env::var_os("PATH").unwrap()].join(&OsString::from(":"));
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(command).env("PATH", path).current_dir(cluster.dir.path());
    shell.env("QUORATE_ENDPOINTS", cluster.endpoints().join(",")).stdin(Stdio::null());
    let output = shell.output().unwrap();
    let said = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    assert!(output.status.success(), "{command}: {said}");
}

/// Another cluster's configuration, with empty data directories.
fn new_cluster(cluster: &Cluster) {
    let folder = cluster.dir.path().join("new");
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir(&folder).unwrap();
    let new = Setup::new(quorate(), 1).prepare();
    new.edit_config("\"n1\"", "\"new/n1\"");
    std::fs::copy(&new.config, cluster.dir.path().join("new.toml")).unwrap();
}

#[tokio::test]
async fn the_operators_commands_work_in_their_order() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    run(&cluster, "quorate put greeting hello && ln -s . data");
    let backups = include_str!("../../docs/backups.md");
    let mut commands = blocks(section(backups, "Save a backup"));
    commands.extend(blocks(section(backups, "Test a restore")));
    commands.extend(blocks(include_str!("../../docs/backups/recover.md")));
    assert!(commands.len() >= 5, "{commands:?}");
    for command in commands {
        if command.contains("restore") {
            new_cluster(&cluster);
        }
        if command.contains("recover") {
            cluster.ids().into_iter().for_each(|id| cluster.kill(id));
            // The page is about a cluster of which only node 2's disk survives.
            [1, 3].into_iter().for_each(|id| cluster.wipe(id));
        }
        run(&cluster, &command);
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_measurements_work_in_their_order() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let commands = blocks(include_str!("../../docs/operate/sizing.md"));
    assert!(commands.len() >= 6, "{commands:?}");
    for command in commands {
        run(&cluster, &shortened(&command));
    }
}
