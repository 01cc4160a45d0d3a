//! The `quorate` binary: parses the arguments, runs the command and sets the exit code.

#![warn(clippy::print_stdout, clippy::print_stderr)]

use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use quorate::cli;
use quorate::cli::args::{parsing, values};
use quorate::cli::shared::output::exit;
use quorate::cli::shared::say::say;

#[cfg(all(unix, feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// glibc does not reuse memory that one thread has allocated and another has freed, so the quota
/// would not keep a node within its limit.
#[cfg(not(all(unix, feature = "jemalloc")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::locks::lock::become_job_if_asked();
    let (words, takes_values) =
        values::marked(cli::cluster::etcd::as_command(std::env::args_os()).into_iter());
    let cli = match parsing::parse(words) {
        Ok(cli) => cli,
        Err(error) if takes_values && error.kind() == ErrorKind::UnknownArgument => {
            return unknown_word(&error);
        }
        Err(error) => return wrong_usage(&error),
    };
    let json = cli.common.json();
    let code = match cli::run(cli) {
        Ok(()) => exit::OK,
        Err(failed) => {
            failed.print(json);
            failed.exit
        }
    };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Reports an unexpected argument without quoting it, since it may be a secret value.
fn unknown_word(error: &clap::Error) -> ExitCode {
    let near = error.get(ContextKind::SuggestedArg).map(|near| format!("did you mean {near}?"));
    let near = near.or_else(|| hint_for_command(error).map(str::to_owned));
    say(format_args!(
        "quorate: too many arguments, or a flag that this command does not have\n{}",
        near.unwrap_or_else(|| {
            "put quotes around a value with spaces, and -- before one that begins with a dash: \
             quorate put KEY -- -VALUE"
                .to_owned()
        })
    ));
    ExitCode::from(u8::try_from(exit::USAGE).unwrap_or(2))
}

/// Shows the form of a command whose arguments differ from those of other stores.
fn hint_for_command(error: &clap::Error) -> Option<&'static str> {
    let usage = error.get(ContextKind::Usage)?.to_string();
    // The text begins with "Usage: quorate COMMAND".
    Some(match usage.split_whitespace().nth(2)? {
        "snapshot" => "to save a file, as `etcdctl snapshot save` does: quorate backup save FILE",
        "cas" => "write: quorate cas KEY --expect OLD NEW, with quotes around a value with spaces",
        "lock" => "the command goes after --: quorate lock NAME -- COMMAND",
        "leader" => "to choose the leader: quorate leader transfer --to ID",
        "elect" => "the command goes after --: see quorate elect --help",
        _ => return None,
    })
}

/// Suggests an alternative for a flag that belongs to another store or another command.
fn hint_for_flag(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "--prefix" => "for keys with a prefix: quorate range --prefix KEY",
        "--stale" => "to read one node's local data: --consistency stale",
        "--from-key" => "for all keys starting at KEY: quorate range KEY",
        "--keys-only" => "keys without values: quorate ls KEY",
        _ => return None,
    })
}

/// Prints the requested help, or a usage error in two lines: the problem and a hint.
fn wrong_usage(error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    // Redact before splitting into lines, because a private key spans several.
    let text = quorate_net::secrets::redact(&error.to_string());
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        say(text.trim_end());
        return ExitCode::from(u8::try_from(exit::USAGE).unwrap_or(2));
    }
    if error.kind() == ErrorKind::InvalidUtf8 {
        say("quorate: an argument is not valid UTF-8: write its bytes as \\xNN, with --escaped");
        return ExitCode::from(u8::try_from(exit::USAGE).unwrap_or(2));
    }
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let what = lines.next().unwrap_or("wrong usage").trim_start_matches("error: ");
    let wanted: Vec<&str> = lines
        .clone()
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"))
        .collect();
    let unknown = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let tip = if let Some(known) = unknown.and_then(|word| hint_for_flag(&word)) {
        known.to_owned()
    } else if wanted.is_empty() {
        hint_for_command(error).unwrap_or("try: quorate --help").to_owned()
    } else {
        wanted.join(" ").trim_start_matches("tip: ").to_owned()
    };
    say(format_args!("quorate: {what}\n{tip}"));
    ExitCode::from(u8::try_from(exit::USAGE).unwrap_or(2))
}
