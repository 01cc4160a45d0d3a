//! Answers a command line that cannot be parsed, in two lines: the problem and the next step.

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, Error, ErrorKind};
use quorate_net::secrets::redact;

use crate::cli::args::Cli;
use crate::cli::shared::output::exit;
use crate::cli::shared::stderr::say;
use partial_parse::PartialParse;

mod other_tools;
mod partial_parse;

/// Prints the requested help or the usage error, and returns the exit code. If the command
/// `takes_values`, an unexpected argument is not quoted, since it may be a secret.
#[must_use]
pub fn answer(error: &Error, words: &[OsString], takes_values: bool) -> i32 {
    let root = Cli::command();
    let line = PartialParse::read(&root, words);
    if !error.use_stderr() {
        let _ = error.print();
        // `-h HOST -p PORT` and `-http-addr` are read as a request for help.
        if let Some(hint) = for_flag(&line) {
            say(hint);
        }
        return exit::OK;
    }
    // Redact before splitting into lines, because a private key spans several.
    let text = redact(&error.to_string());
    let (problem, tip) = match error.kind() {
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            say(text.trim_end());
            return exit::USAGE;
        }
        ErrorKind::InvalidUtf8 => {
            say(
                "quorate: an argument is not valid UTF-8: write its bytes as \\xNN, with --escaped",
            );
            return exit::USAGE;
        }
        ErrorKind::UnknownArgument if takes_values => (
            "too many arguments, or a flag that this command does not have",
            error.get(ContextKind::SuggestedArg).map(|near| format!("did you mean {near}?")),
        ),
        _ => problem_and_tip(&text),
    };
    let help = format!("{} --help", line.name());
    let hint = next_step(error, &line).unwrap_or_else(|| match tip {
        Some(tip) => format!("{tip} (see {help})"),
        None => format!("try: {help}"),
    });
    say(format_args!("quorate: {problem}\n{hint}"));
    exit::USAGE
}

/// The first line of clap's message, and its further advice.
fn problem_and_tip(text: &str) -> (&str, Option<String>) {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let problem = lines.next().unwrap_or("wrong usage").trim_start_matches("error: ");
    let tips: Vec<&str> = lines
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"))
        .map(|line| line.trim_start_matches("tip: "))
        .collect();
    (problem, (!tips.is_empty()).then(|| tips.join(" ")))
}

/// What the user has probably meant, where a similar spelling would be the wrong guess.
fn next_step(error: &Error, line: &PartialParse<'_>) -> Option<String> {
    let word = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let word = word?.to_string();
    let has_similar = error.get(ContextKind::SuggestedArg).is_some()
        || error.get(ContextKind::SuggestedSubcommand).is_some();
    let form = || other_tools::form(&line.path).filter(|_| !has_similar).map(str::to_owned);
    match error.kind() {
        ErrorKind::UnknownArgument if word.starts_with('-') => for_flag(line).or_else(|| {
            // After an argument, the word may be a value or a part of a job's command.
            form().filter(|_| line.arguments > 0 && line.path != "get")
        }),
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand => {
            for_word(line, &word.to_lowercase()).or_else(form)
        }
        ErrorKind::InvalidValue if word.starts_with("--prefix ") => {
            Some(format!("the prefix goes after the flag: {} --prefix PREFIX", line.name()))
        }
        _ => None,
    }
}

/// The hint for an unknown command, or for an argument too many.
fn for_word(line: &PartialParse<'_>, word: &str) -> Option<String> {
    if let Some(command) = line.command.find_subcommand(word.split(' ').next()?) {
        let rule = if word.contains(' ') { "without quotes around it" } else { "in lower case" };
        return Some(format!("write the command {rule}: {} {}", line.name(), command.get_name()));
    }
    if let Some(hint) = other_tools::word(&line.path, word) {
        return Some(hint.to_owned());
    }
    let parents = line.command.get_subcommands().filter(|it| it.find_subcommand(word).is_some());
    let meant: Vec<String> =
        parents.map(|parent| format!("{} {} {word}", line.name(), parent.get_name())).collect();
    (!meant.is_empty()).then(|| format!("did you mean {}?", meant.join(", or ")))
}

/// The hint for a flag that the command does not have.
fn for_flag(line: &PartialParse<'_>) -> Option<String> {
    let name = line.unknown_flag?.trim_start_matches('-');
    if line.flag(&format!("--{name}")).is_some() {
        return Some(format!("write two dashes: --{name}"));
    }
    if let Some(hint) = other_tools::flag(&line.path, name) {
        return Some(hint.to_owned());
    }
    let mut later = line.command.get_subcommands().flat_map(clap::Command::get_arguments);
    later
        .any(|flag| flag.get_long() == Some(name))
        .then(|| format!("this flag goes after the command: {} COMMAND --{name}", line.name()))
}
