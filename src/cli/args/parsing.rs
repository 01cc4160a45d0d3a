//! Parses the command line, with the rules that hold for every command.

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command, FromArgMatches};

use crate::cli::args::Cli;
use crate::cli::shared::output::warn;

/// Parses the arguments, and warns about each duration that has no unit.
///
/// # Errors
/// Wrong usage, or a request for help.
pub fn parse(words: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut command = with_variable_rules(crate::cli::args::help::command());
    if words.len() == 1 {
        // clap counts an environment variable that is set as an argument, and would print an error
        // instead of the help.
        command = command.mut_args(|arg| arg.env(None));
    }
    let overrides = overrides(&words);
    let matches = command.try_get_matches_from_mut(words)?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    cli.common.set = overrides;
    for number in bare_times(&command, &matches) {
        let seconds = std::time::Duration::from_millis(number).as_secs_f64();
        let seconds = format!("{seconds:.3}");
        let seconds = seconds.trim_end_matches('0').trim_end_matches('.');
        let text = format!("{number} is read as {seconds} s: write {number}s for seconds");
        warn(cli.common.json(), &text);
    }
    Ok(cli)
}

/// Collects every `--set`. If a `--set` follows the command's name, clap drops those before the
/// name.
fn overrides(words: &[OsString]) -> Vec<(String, String)> {
    let mut words = words.iter().filter_map(|word| word.to_str()).take_while(|word| *word != "--");
    let mut found = Vec::new();
    while let Some(word) = words.next() {
        let pair = if word == "--set" { words.next() } else { word.strip_prefix("--set=") };
        if let Some((key, value)) = pair.and_then(|pair| pair.split_once('=')) {
            found.push((key.to_owned(), value.to_owned()));
        }
    }
    found
}

/// Hides the values of environment variables in the help, since they may be secrets. Also ignores
/// an empty variable for a file option, which is how Compose and systemd pass unset variables.
fn with_variable_rules(command: Command) -> Command {
    let apply = |arg: Arg| {
        let Some(value) = arg.get_env().and_then(std::env::var_os) else { return arg };
        if value.is_empty() && has_value_name(&arg, "FILE") {
            return arg.env(None);
        }
        arg.hide_env_values(true)
    };
    command.mut_args(apply).mut_subcommands(with_variable_rules)
}

fn has_value_name(arg: &Arg, value_name: &str) -> bool {
    arg.get_value_names().is_some_and(|names| names.iter().any(|name| name == value_name))
}

/// The durations that were given without a unit, except zero, which needs none.
fn bare_times(command: &Command, matches: &ArgMatches) -> Vec<u64> {
    let times = command.get_arguments().filter(|arg| has_value_name(arg, "TIME"));
    let words = times.filter_map(|arg| matches.get_raw(arg.get_id().as_str())).flatten();
    let mut numbers: Vec<u64> = words.filter_map(|word| word.to_str()?.parse().ok()).collect();
    numbers.retain(|number| *number > 0);
    if let Some((name, matches)) = matches.subcommand()
        && let Some(command) = command.find_subcommand(name)
    {
        numbers.extend(bare_times(command, matches));
    }
    numbers
}
