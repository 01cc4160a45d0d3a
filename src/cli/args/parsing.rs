//! Parses the command line, with the rules that hold for every command.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, FromArgMatches};

use crate::cli::args::{self, Cli};

/// The variables for which empty means none, as in the clients. Compose and systemd pass an unset
/// variable in that way.
const OPTIONAL_VARIABLES: [&str; 4] =
    ["QUORATE_CA", "QUORATE_CERT", "QUORATE_CERT_KEY", "QUORATE_TOKEN_FILE"];

/// Parses the arguments.
///
/// # Errors
/// Wrong usage, or a request for help.
pub fn parse(words: &[OsString]) -> Result<Cli, clap::Error> {
    let mut command = with_variable_rules(args::help::command());
    if words.len() == 1 {
        // clap counts an environment variable that is set as an argument, and would print an error
        // instead of the help.
        command = command.mut_args(|arg| arg.env(None));
    }
    let matches = command.try_get_matches_from_mut(words)?;
    refuse_empty(&command, &matches)?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    if has_dash_as_value(&cli.command) && !words.iter().any(|word| word == "--") {
        return Err(refusal(
            "the value - could mean standard input, or a dash",
            "for standard input, write --file -. For a dash, put -- before it",
        ));
    }
    let is_flag = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
    cli.common.has_endpoints_flag = is_flag("endpoints");
    cli.common.has_config_flag = is_flag("config");
    cli.common.set = overrides(words);
    Ok(cli)
}

fn refusal(problem: &str, next_step: &str) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format!("{problem}\n{next_step}"))
}

fn has_dash_as_value(command: &args::Command) -> bool {
    let value = match command {
        args::Command::Put(args) => &args.value,
        args::Command::Append(args) => &args.value,
        args::Command::Cas(args) => &args.value,
        _ => return false,
    };
    value.as_deref() == Some("-")
}

/// Refuses an empty argument or variable. It usually comes from an unset shell variable, and would
/// stand for all keys or for another cluster.
fn refuse_empty(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    for arg in command.get_arguments().filter(|arg| !may_be_empty(command, arg)) {
        let id = arg.get_id().as_str();
        if !matches.try_get_raw(id).into_iter().flatten().flatten().any(|it| it.is_empty()) {
            continue;
        }
        let name = match (matches.value_source(id), arg.get_env(), arg.get_long()) {
            (Some(ValueSource::EnvVariable), Some(variable), _) => variable.display().to_string(),
            (.., Some(long)) => format!("--{long}"),
            _ => arg.to_string(),
        };
        let next_step = match (command.get_name(), id) {
            ("del", "prefix") => "to remove all keys: quorate del --all",
            ("rollback", "prefix" | "pattern") => "for all keys, write --pattern '**'",
            ("revoke", "owner") => {
                "for the leases without an owner: quorate lease revoke --without-owner"
            }
            ("create" | "grant", "prefix") => "a token without a prefix has all keys",
            _ => "give it a value",
        };
        return Err(refusal(&format!("{name} is empty: is a shell variable not set?"), next_step));
    }
    let inner =
        matches.subcommand().and_then(|(name, it)| Some((command.find_subcommand(name)?, it)));
    inner.map_or(Ok(()), |(command, matches)| refuse_empty(command, matches))
}

/// Stored values, the bounds of a read and the words of another program may be empty. A list is
/// checked as a whole, where it is used.
fn may_be_empty(command: &Command, arg: &Arg) -> bool {
    arg.get_value_delimiter().is_some()
        || matches!(
            (command.get_name(), arg.get_id().as_str()),
            ("put" | "append" | "cas", "value" | "expect")
                | ("ls" | "du" | "export" | "range" | "watch", "prefix" | "named_prefix")
                | ("history", "prefix")
                | ("range", "start" | "end")
                | ("lock" | "elect" | "etcd", "command" | "flags")
        )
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
/// those of [`OPTIONAL_VARIABLES`] that are empty.
fn with_variable_rules(command: Command) -> Command {
    let apply = |arg: Arg| {
        let Some(value) = arg.get_env().and_then(std::env::var_os) else { return arg };
        let is_optional =
            arg.get_env().is_some_and(|it| OPTIONAL_VARIABLES.iter().any(|name| it == *name));
        if value.is_empty() && is_optional { arg.env(None) } else { arg.hide_env_values(true) }
    };
    command.mut_args(apply).mut_subcommands(with_variable_rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two spaces, or one at the end, stand for an empty word.
    fn parsed(line: &str) -> Result<Cli, String> {
        let words: Vec<_> = format!("quorate {line}").split(' ').map(Into::into).collect();
        parse(&words).map_err(|error| error.to_string())
    }

    #[test]
    fn no_argument_takes_a_time_without_a_unit() {
        let mut commands = vec![args::help::command()];
        let mut count = 0;
        while let Some(command) = commands.pop() {
            let is_time = |arg: &&Arg| arg.get_value_names().is_some_and(|it| it == ["TIME"]);
            for arg in command.get_arguments().filter(is_time) {
                let alone = Arg::new("time").value_parser(arg.get_value_parser().clone());
                let parsed = Command::new("a").arg(alone).try_get_matches_from(["a", "3600"]);
                assert!(parsed.is_err(), "{} {}", command.get_name(), arg.get_id());
                count += 1;
            }
            commands.extend(command.get_subcommands().cloned());
        }
        assert!(count > 15, "{count}");
    }

    #[test]
    fn an_empty_argument_is_refused_with_the_explicit_form() {
        for (line, part) in [
            ("del --prefix  --yes", "del --all"),
            ("rm --prefix= --yes", "del --all"),
            ("del a  b", "[KEYS]... is empty"),
            ("rollback --prefix a --prefix  --to 5 --yes", "--pattern '**'"),
            ("rollback --pattern  --to 5 --yes", "--pattern '**'"),
            ("lease revoke --owner  --yes", "--without-owner"),
            ("quota set  5MB", "[PREFIX] is empty"),
            ("quota remove --prefix ", "--prefix is empty"),
            ("--cluster  get a", "--cluster is empty"),
            ("get a --config ", "--config is empty"),
            ("get a --token-file ", "--token-file"),
            ("watch a --exec ", "--exec is empty"),
            ("lock  -- true", "[NAME] is empty"),
        ] {
            let refused = parsed(line).expect_err(line);
            assert!(refused.contains(part), "{line}: {refused}");
        }
        for line in ["put a ", "cas a  --expect ", "ls ", "range  ", "lock a -- echo "] {
            parsed(line).expect(line);
        }
    }

    #[test]
    fn a_value_that_may_be_a_flag_or_standard_input_needs_two_dashes_before_it() {
        for command in ["put a", "append a", "cas a --expect-absent"] {
            assert!(parsed(&format!("{command} -")).unwrap_err().contains("--file -"));
            for value in ["-", "--tll"] {
                parsed(&format!("{command} {value}")).expect_err(command);
                parsed(&format!("{command} -- {value}")).expect(command);
            }
        }
    }
}
