//! Checks that every released command and flag, as listed in `released.txt`, still exists.

use clap::{ArgAction, Command, CommandFactory};

use crate::cli::args::Cli;

/// Lists each command and argument with what scripts rely on: its names, how many values it takes,
/// which values are allowed, and whether it is required.
fn words(command: &Command, path: &str, into: &mut Vec<String>) {
    for arg in
        command.get_arguments().filter(|arg| !["help", "version"].contains(&arg.get_id().as_str()))
    {
        let long = arg.get_long_and_visible_aliases().unwrap_or_default();
        let hidden = arg.get_all_short_aliases().unwrap_or_default();
        let short = arg.get_short().into_iter().chain(hidden);
        let flags: Vec<String> = long.iter().map(|name| format!("--{name}")).collect();
        let flags = flags.into_iter().chain(short.map(|letter| format!("-{letter}")));
        let takes = match arg.get_action() {
            ArgAction::Set => "a value",
            ArgAction::Append => "values",
            _ => "nothing",
        };
        let place = if arg.is_positional() { format!("<{}>", arg.get_id()) } else { String::new() };
        let names = flags.chain(Some(place).filter(|it| !it.is_empty())).collect::<Vec<_>>();
        let values = arg.get_possible_values();
        let values = values.iter().filter(|_| takes != "nothing").map(|value| value.get_name());
        let values: Vec<&str> = values.collect();
        let optional = if arg.is_required_set() { "required" } else { "optional" };
        for name in names {
            into.push(format!("{path} {name}: takes {takes}, {optional}"));
            into.extend(values.iter().map(|value| format!("{path} {name} {value}")));
        }
    }
    for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
        for name in [inner.get_name()].into_iter().chain(inner.get_all_aliases()) {
            let path = format!("{path} {name}");
            into.push(path.clone());
            words(inner, &path, into);
        }
    }
}

#[test]
fn released_commands_and_flags_are_still_there() {
    let mut today = Vec::new();
    words(&Cli::command(), "quorate", &mut today);
    let released: Vec<&str> = include_str!("../released.txt").lines().collect();
    assert!(released.len() > 250);
    // No script breaks if an argument is no longer required, or may be repeated.
    let is_there = |word: &str| {
        let optional = word.replace(", required", ", optional");
        today
            .iter()
            .any(|it| [word, &optional, &optional.replace("a value", "values")].contains(&&**it))
    };
    let gone: Vec<_> = released.iter().filter(|word| !is_there(word)).collect();
    assert!(gone.is_empty(), "scripts rely on {gone:#?}");
    // Rewrite the file only after the check, so that a rewrite can only add lines.
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/cli/released.txt");
        std::fs::write(path, today.join("\n") + "\n").unwrap();
    }
}
