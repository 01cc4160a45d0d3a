//! `top`: who uses the cluster, the busiest keys, and the slowest requests.
//!
//! One node gathers the report from all members. `source` fetches it, `text` lays it out, and
//! `screen` keeps it up to date in a terminal.

use std::io::{IsTerminal, stdin, stdout};

use serde_json::json;

use crate::cli::args::{Common, TopArgs};
use crate::cli::shared::output::{Failed, print_line, warn};

mod columns;
mod screen;
mod source;
mod text;

use source::ReportSource;

/// Runs `quorate top`.
///
/// # Errors
/// If no node answers, or the caller lacks the right.
pub fn top(common: &Common, args: &TopArgs) -> Result<(), Failed> {
    let mut source = ReportSource::new(common, args.find.as_deref())?;
    if let Some(client) = &args.close {
        source.close(client)?;
        return match (common.json(), common.quiet) {
            (true, _) => print_line(json!({"closed": client})),
            (false, true) => Ok(()),
            (false, false) => print_line(format_args!("closed {client}")),
        };
    }
    let report = source.report(args.sort)?;
    if common.json() {
        text::missing(&report).for_each(|sentence| warn(true, &sentence));
        return print_line(json!(report));
    }
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    if args.once || is_dumb || !stdout().is_terminal() || !stdin().is_terminal() {
        let width = stdout().is_terminal().then(screen::size).map(|size| size.width);
        return text::whole(&report, width).iter().try_for_each(print_line);
    }
    screen::show(source, report, args.sort)
}
