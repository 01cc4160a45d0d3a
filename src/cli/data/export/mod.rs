//! `export`: the keys of a prefix at one revision, as JSON lines that `import` reads.

use quorate_client::{Client, KeyRange, Range};
use quorate_tools::backup_entries;

use self::lines::Lines;
use crate::cli::args::{Common, ExportArgs, Then};
use crate::cli::data::pattern_hints;
use crate::cli::repair::backup;
use crate::cli::shared::connect::{key, run, short_lived};
use crate::cli::shared::output::{Failed, exit, hint, is_read};
use crate::cli::shared::{file_modes, revision_at_time};

mod http;
mod lines;

/// Runs `quorate export`.
///
/// # Errors
/// If no node answers, the revision leaves the history, or standard output cannot be written.
pub fn export(common: &Common, args: &ExportArgs) -> Result<(), Failed> {
    file_modes::restrict_or_warn(std::io::stdout(), "standard output", common.json());
    let mut lines = Lines::new(common)?;
    let outcome = print_all(common, args, &mut lines);
    lines.end(outcome)
}

fn print_all(common: &Common, args: &ExportArgs, lines: &mut Lines<'_>) -> Result<(), Failed> {
    let prefix = key(args.prefix.text(), &args.escapes)?;
    if let Some(file) = &args.from {
        let to = args.revision.map(Then::Revision).or(args.at.clone().map(Then::Time));
        let source =
            backup::source(file, &args.identity, to.or(args.to.clone()), args.line.as_deref());
        return backup_entries::each_entry(common, &source, &prefix, |it| {
            lines.print(&it.key, &it.value, it.lease != 0)
        })
        .map(drop);
    }
    let revision = revision_at_time::revision(common, args.revision, args.at.as_ref())?;
    let mut has_connected = false;
    let result = run(async {
        let client = short_lived::sessionless(common).await?;
        has_connected = true;
        let range = Range { revision, ..Range::of(KeyRange::Prefix(prefix.clone())) };
        if print_range(&client, range, lines).await? == 0 && is_read() {
            hint(common, pattern_hints::for_empty_export(args.prefix.text()));
        }
        Ok(())
    });
    match result {
        Err(failed) if !has_connected && failed.exit == exit::UNREACHABLE => {
            http::export(common, &prefix, revision, lines, failed)
        }
        result => result,
    }
}

/// Returns how many keys it has printed.
async fn print_range(
    client: &Client,
    range: Range,
    lines: &mut Lines<'_>,
) -> Result<usize, Failed> {
    let mut pages = client.pages(range).await?;
    let mut count = 0;
    while is_read()
        && let Some(entries) = pages.next().await?
    {
        count += entries.len();
        for entry in entries {
            lines.print(&entry.key, &entry.value, entry.lease != 0)?;
        }
    }
    Ok(count)
}
