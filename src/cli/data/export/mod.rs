//! `export`: the keys of a prefix at one revision, as JSON lines that `import` reads.
//!
//! The history has no times to live, so a key that expires gets the time that it has left now.

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, KeyRange, KeyValue, Range, Store, Ttl};
use quorate_tools::backup_entries;

use self::lines::Lines;
use crate::cli::args::{Common, ExportArgs, Then};
use crate::cli::data::pattern_hints;
use crate::cli::repair::backup;
use crate::cli::shared::connect::{key, run, short_lived};
use crate::cli::shared::output::{Failed, exit, hint, is_read};
use crate::cli::shared::records::Expiry;
use crate::cli::shared::{file_modes, revision_at_time};

mod http;
mod lines;

/// How many keys are asked for their time at once.
const AT_ONCE: usize = 256;

/// Runs `quorate export`.
///
/// # Errors
/// If no node answers, the revision leaves the history, or standard output cannot be written.
pub fn export(common: &Common, args: &ExportArgs) -> Result<(), Failed> {
    file_modes::restrict_or_warn(std::io::stdout(), "standard output", common.json());
    let mut lines = Lines::new()?;
    let outcome = print_all(common, args, &mut lines);
    lines.end(outcome)
}

fn print_all(common: &Common, args: &ExportArgs, lines: &mut Lines) -> Result<(), Failed> {
    let prefix = key(args.prefix.text(), &args.escapes)?;
    if let Some(file) = &args.from {
        let to = args.revision.map(Then::Revision).or(args.at.clone().map(Then::Time));
        let source =
            backup::source(file, &args.identity, to.or(args.to.clone()), args.line.as_deref());
        return backup_entries::each_entry(common, &source, &prefix, |it, left_ms| {
            // A backup does not record the time of day, so its keys get what they had left then.
            let ttl_ms = left_ms.map(|left_ms| left_ms.max(1));
            lines.print(&it.key, &it.value, Expiry { ttl_ms, expires_ms: None })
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
async fn print_range(client: &Client, range: Range, lines: &mut Lines) -> Result<usize, Failed> {
    let mut pages = client.pages(range).await?;
    let store = client.store();
    let mut count = 0;
    while is_read()
        && let Some(entries) = pages.next().await?
    {
        count += entries.len();
        let leased = entries.iter().filter(|entry| entry.lease != 0);
        let mut expiries = stream::iter(leased).map(|it| expiry(&store, it)).buffered(AT_ONCE);
        for entry in &entries {
            let expiry = if entry.lease == 0 { None } else { expiries.try_next().await? };
            lines.print(&entry.key, &entry.value, expiry.unwrap_or_default())?;
        }
    }
    Ok(count)
}

/// When an entry that has a lease expires. It has, if its key is gone or lasts for ever by now.
async fn expiry(store: &Store, entry: &KeyValue) -> Result<Expiry, Failed> {
    Ok(Expiry::after(match store.ttl(&entry.key).await? {
        Some(Ttl::Left(time)) => u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
        Some(Ttl::Forever) | None => 0,
    }))
}
