//! Builds the reference in docs/reference/commands.md from the help of every command.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use crate::quorate;

/// The marker that ends the hand-written part of the page.
const MARK: &str = " -->\n";

/// A line of a list in the help: an argument, option or command, and what it means.
type Entry = (String, String);

/// What a command prints for `-h`, which is `--help` with one paragraph for each option.
struct Help {
    about: String,
    usage: String,
    /// Each heading with its entries.
    lists: Vec<(String, Vec<Entry>)>,
}

impl Help {
    fn of(path: &[&str]) -> Self {
        let mut command = Command::new(quorate());
        let output = command.args(path).arg("-h").env_clear().stdin(Stdio::null()).output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        let (about, rest) = text.split_once("\n\n").unwrap();
        let (usage, rest) = rest.split_once("\n\n").unwrap();
        let usage = usage.replace("Usage:", "").replace("[OPTIONS]", "");
        let usage = usage.lines().map(str::trim).collect::<Vec<_>>().join("` or `");
        Self { about: about.to_owned(), usage, lists: lists(rest) }
    }

    /// The entries under a heading, without those that every command has.
    fn entries(&self, heading: &str) -> Vec<&Entry> {
        let lists = self.lists.iter().filter(|list| list.0 == heading);
        let everywhere = ["help", "-h, --help", "-V, --version"];
        let entries = lists.flat_map(|list| &list.1);
        entries.filter(|entry| !everywhere.contains(&entry.0.as_str())).collect()
    }
}

/// An entry is indented by at most six columns, and its further lines by more.
fn lists(text: &str) -> Vec<(String, Vec<Entry>)> {
    let mut lists: Vec<(String, Vec<Entry>)> = Vec::new();
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        let words = line.trim_start();
        let indent = line.len() - words.len();
        if indent == 0 {
            lists.push((words.trim_end_matches(':').to_owned(), Vec::new()));
            continue;
        }
        let entries = &mut lists.last_mut().unwrap().1;
        if indent <= 6 {
            let (name, meaning) = words.split_once("  ").unwrap_or((words, ""));
            entries.push((name.to_owned(), meaning.to_owned()));
        } else {
            entries.last_mut().unwrap().1.extend([" ", words]);
        }
    }
    lists
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Whether an argument's meaning, such as "The queue's name", adds nothing to the usage line.
fn is_obvious(meaning: &str) -> bool {
    meaning.split_whitespace().count() <= 3
}

/// The generated part of the page.
#[derive(Default)]
struct Reference {
    text: String,
    /// For each option and its meaning, the first command that has it. Later ones only name it.
    explained: BTreeMap<Entry, String>,
}

impl Reference {
    fn build() -> String {
        let mut reference = Self::default();
        for (heading, entries) in &Help::of(&[]).lists {
            match heading.as_str() {
                "Get started" => {}
                "Common options" => reference.common_options(entries),
                _ => reference.group(heading, entries),
            }
        }
        reference.text
    }

    fn common_options(&mut self, options: &[Entry]) {
        self.text.push_str("\n## Common options\n\n");
        self.text.extend(options.iter().map(|(name, meaning)| item(name, meaning)));
    }

    fn group(&mut self, heading: &str, commands: &[Entry]) {
        self.text.extend(["\n## ", heading, "\n"]);
        for (name, _) in commands.iter().filter(|entry| entry.0 != "help") {
            self.text.extend(["\n### ", name.as_str(), "\n"]);
            self.command(&[name.as_str()]);
        }
    }

    /// Describes the command, and each of its subcommands.
    fn command(&mut self, path: &[&str]) {
        let help = Help::of(path);
        let subcommands = help.entries("Commands");
        let is_only_a_group = !subcommands.is_empty() && help.usage.ends_with("<COMMAND>");
        if !is_only_a_group {
            let heading = format!("\n`{}`: {}\n", one_line(&help.usage), one_line(&help.about));
            self.text.push_str(&heading);
        }
        let arguments = help.entries("Arguments").into_iter().filter(|entry| !is_obvious(&entry.1));
        let mut list: String = arguments.map(|(name, meaning)| item(name, meaning)).collect();
        list.push_str(&self.options(&path.join(" "), &help.entries("Options")));
        if !list.is_empty() {
            self.text.extend(["\n", list.as_str()]);
        }
        for (name, _) in subcommands {
            let mut inner = path.to_vec();
            inner.push(name);
            self.command(&inner);
        }
    }

    /// One item for each new option, and one for all options that an earlier command has explained.
    fn options(&mut self, command: &str, options: &[&Entry]) -> String {
        let mut list = String::new();
        let mut repeated: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, meaning) in options.iter().copied() {
            let first = self.explained.entry((one_line(name), one_line(meaning)));
            let first = first.or_insert_with(|| command.to_owned());
            if first.as_str() == command {
                list.push_str(&item(name, meaning));
            } else {
                let flag = name.split_whitespace().find(|word| word.starts_with("--")).unwrap();
                repeated.entry(first.clone()).or_default().push(format!("`{flag}`"));
            }
        }
        if !repeated.is_empty() {
            let groups: Vec<String> = repeated
                .iter()
                .map(|(first, flags)| format!("{} (see `{first}`)", flags.join(", ")))
                .collect();
            list.extend(["* ", groups.join("; ").as_str(), "\n"]);
        }
        list
    }
}

fn item(name: &str, meaning: &str) -> String {
    format!("* `{}`: {}\n", one_line(name), one_line(meaning))
}

#[test]
fn the_reference_says_what_the_help_says() {
    let path = super::root().join("docs/reference/commands.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (by_hand, generated) = page.split_once(MARK).unwrap();
    let reference = Reference::build();
    assert!(reference.contains("`quorate member add "), "subcommands are missing: {reference}");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(path, format!("{by_hand}{MARK}{reference}")).unwrap();
    } else {
        let changed = reference.lines().zip(generated.lines()).find(|(new, old)| new != old);
        assert!(
            reference == generated,
            "QUORATE_REWRITE=1 rewrites docs/reference/commands.md: {changed:?}"
        );
    }
}
