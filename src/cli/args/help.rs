//! The layout of `--help` and of the manual pages. The texts come from [`crate::cli::args`].
//!
//! clap lists all commands under one heading, so this module writes the grouped list itself.

use clap::{Arg, Command, CommandFactory};

use crate::cli::args::Cli;
use crate::cli::shared::output::Failed;
use crate::cli::shared::suggestions::meant;

/// The headings of `quorate --help`. Every command belongs to exactly one group.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Data",
        &[
            "put", "get", "del", "ls", "range", "append", "incr", "cas", "ttl", "touch", "txn",
            "watch", "history", "session", "import", "verify", "export",
        ],
    ),
    ("Locks, queues and leases", &["lock", "elect", "observe", "queue", "lease"]),
    (
        "Cluster",
        &[
            "cluster",
            "node",
            "etcd",
            "playground",
            "status",
            "top",
            "events",
            "members",
            "member",
            "leader",
            "config",
            "certs",
            "auth",
            "token",
        ],
    ),
    (
        "Care and repair",
        &[
            "doctor", "du", "quota", "rollback", "backup", "restore", "migrate", "recover",
            "snapshot", "compact", "bench", "fsync",
        ],
    ),
    ("Help", &["help", "man", "completions", "version"]),
];

const COMMON_OPTIONS: &str = "Common options";

/// Printed last, so that it is still on the screen after the list has scrolled by.
const GET_STARTED: &str = "\
Get started:
  quorate cluster              Start three nodes on this machine
  quorate put greeting hello   In a second terminal, write a key
  quorate get greeting         Read it back
  quorate COMMAND --help       See the options of a command";

/// The command line, with grouped commands and the common options under their own heading.
pub(crate) fn command() -> Command {
    let command = Cli::command().mut_args(with_heading).after_help(GET_STARTED);
    let groups = grouped_commands(&command);
    let header = *command.get_styles().get_header();
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{groups}\
         {header}{COMMON_OPTIONS}:{header:#}\n{{options}}{{after-help}}"
    ))
}

fn with_heading(arg: Arg) -> Arg {
    if !arg.is_global_set() {
        return arg;
    }
    // A manual page's synopsis ignores headings, and sorts all options by this number.
    let after_own_options = arg.get_display_order() + 100;
    arg.help_heading(COMMON_OPTIONS).display_order(after_own_options)
}

fn grouped_commands(root: &Command) -> String {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    // clap adds `help` only when it parses.
    let help = Command::new("help").about("Print this help, or the help of a command");
    let mut text = String::new();
    for (heading, names) in GROUPS {
        text.push_str(&format!("{header}{heading}:{header:#}\n"));
        for name in names {
            let summary = summary(root.find_subcommand(name).unwrap_or(&help));
            text.push_str(&format!("  {literal}{name:<12}{literal:#} {summary}\n"));
        }
        text.push('\n');
    }
    text
}

fn summary(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let aliases: Vec<&str> = command.get_visible_aliases().collect();
    if aliases.is_empty() { about } else { format!("{about} (also: {})", aliases.join(", ")) }
}

/// Renders the manual page of a command, such as `["member", "add"]`, as roff. An empty path
/// gives the page of `quorate` itself.
///
/// # Errors
/// A usage error if there is no such command.
pub(crate) fn manual(path: &[String]) -> Result<Vec<u8>, Failed> {
    let mut root = command();
    // Gives each subcommand its full name and the common options.
    root.build();
    let command = path.iter().try_fold(&root, |parent, name| subcommand(parent, name))?;
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone())
        .source(concat!("quorate ", env!("CARGO_PKG_VERSION")))
        .render(&mut page)
        .map_err(|error| Failed::file("the manual page", &error))?;
    Ok(page)
}

fn subcommand<'a>(parent: &'a Command, name: &str) -> Result<&'a Command, Failed> {
    parent.find_subcommand(name).ok_or_else(|| {
        let known: Vec<&str> = parent.get_subcommands().map(Command::get_name).collect();
        let hint = if known.is_empty() { String::new() } else { meant(name, &known) };
        Failed::usage(format!("`{}` has no command \"{name}\"{hint}", parent.get_name()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::parsing::parse;
    use crate::cli::shared::output::exit;

    fn help_of(line: &str) -> String {
        parse(&line.split(' ').map(Into::into).collect::<Vec<_>>()).unwrap_err().to_string()
    }

    fn manual_of(line: &str) -> Result<String, Failed> {
        let path: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        manual(&path).map(|page| String::from_utf8(page).unwrap().replace("\\-", "-"))
    }

    fn assert_in_order(text: &str, parts: &[&str]) {
        let find = |part: &&str| text.find(part).unwrap_or_else(|| panic!("no {part} in {text}"));
        assert!(parts.iter().map(find).is_sorted(), "{parts:?} are out of order in {text}");
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut root = command();
        root.build();
        let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands, "update GROUPS");
    }

    #[test]
    fn the_main_help_groups_the_commands_and_says_how_to_begin() {
        for line in ["quorate", "quorate -h", "quorate --help", "quorate help"] {
            let help = help_of(line);
            assert_in_order(&help, &["Data:", "  put ", "Locks", "  elect ", "Cluster:"]);
            assert_in_order(&help, &["Cluster:", "  status ", "Care", "  doctor ", "--config"]);
            assert_in_order(&help, &["Get started:", "quorate cluster"]);
        }
    }

    #[test]
    fn own_options_come_before_the_common_ones() {
        for (line, last_own) in
            [("quorate put -h", "--lease"), ("quorate member add --help", "--wait")]
        {
            let parts = ["Options:", last_own, "Common options:", "--config", "--ca", "--verbose"];
            assert_in_order(&help_of(line), &parts);
        }
    }

    #[test]
    fn man_prints_the_page_of_a_command_a_subcommand_or_an_alias() {
        assert!(manual_of("").unwrap().contains(".TH quorate 1"));
        let page = manual_of("member add").unwrap();
        assert_in_order(&page, &[".TH quorate-member-add 1", "--standby", "COMMON OPTIONS"]);
        assert_eq!(manual_of("rm").unwrap(), manual_of("del").unwrap());
    }

    #[test]
    fn man_refuses_an_unknown_command() {
        let failed = manual_of("member promot").unwrap_err();
        assert_eq!(failed.exit, exit::USAGE);
        assert!(failed.message.ends_with("did you mean \"promote\"?"), "{failed}");
        assert_eq!(manual_of("put x").unwrap_err().message, "`put` has no command \"x\"");
    }
}
