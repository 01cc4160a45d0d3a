//! Asks before a command does what is hard to undo.

use std::io::{BufRead, IsTerminal};

use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::ask;

/// Asks for confirmation on a terminal. Scripts must pass `--yes`.
///
/// # Errors
/// If the user declines, or standard input is not a terminal.
pub fn confirm(question: &str, yes: bool) -> Result<(), Failed> {
    if yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failed::usage(format!("{question} Add --yes to do it without asking")));
    }
    ask(format_args!("{question} [y/N] "));
    let mut answer = String::new();
    match std::io::stdin().lock().read_line(&mut answer) {
        Ok(_) if answer.trim().eq_ignore_ascii_case("y") => Ok(()),
        _ => Err(Failed::new(exit::NO, "not_done", "nothing was changed")),
    }
}
