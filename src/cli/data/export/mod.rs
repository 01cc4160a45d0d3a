//! `export`: the keys of a prefix at one revision, as JSON lines that `import` reads.

use std::sync::Once;

use quorate_client::{Client, KeyRange, Range};
use quorate_tools::backup_entries;
use serde_json::{Map, Value};

use crate::cli::args::{Common, ExportArgs, Then};
use crate::cli::data::pattern_hints;
use crate::cli::data::range::warn_if_torn;
use crate::cli::repair::backup;
use crate::cli::shared::connect::{key, run, short_lived};
use crate::cli::shared::output::{Failed, exit, hint, insert_bytes, is_read, print_line, warn};
use crate::cli::shared::{file_modes, revision_at_time};

mod http;

/// The lines have no field for a lease, and programs compare them with earlier exports.
const LEASES_ARE_LOST: &str = "leases are not exported: after an import such keys never expire. \
    From a running cluster, `quorate range --prefix PREFIX -o jsonl` marks them for \
    `import --skip-leased`";

/// Runs `quorate export`.
///
/// # Errors
/// If no node answers, or standard output cannot be written.
pub fn export(common: &Common, args: &ExportArgs) -> Result<(), Failed> {
    let prefix = key(args.prefix.text(), &args.escapes)?;
    file_modes::restrict_or_warn(std::io::stdout(), "standard output", common.json());
    if let Some(file) = &args.from {
        let to = args.revision.map(Then::Revision).or(args.at.clone().map(Then::Time));
        let source =
            backup::source(file, &args.identity, to.or(args.to.clone()), args.line.as_deref());
        return backup_entries::each_entry(common, &source, &prefix, |it| {
            print_entry(common, &it.key, &it.value, it.lease != 0)
        })
        .map(drop);
    }
    let revision = revision_at_time::revision(common, args.revision, args.at.as_ref())?;
    let mut has_connected = false;
    let result = run(async {
        let client = short_lived::sessionless(common).await?;
        has_connected = true;
        let range = Range { revision, ..Range::of(KeyRange::Prefix(prefix.clone())) };
        if print_range(common, &client, range).await? == 0 && is_read() {
            hint(common, pattern_hints::for_empty_export(args.prefix.text()));
        }
        Ok(())
    });
    match result {
        Err(failed) if !has_connected && failed.exit == exit::UNREACHABLE => {
            http::export(common, &prefix, revision, failed)
        }
        result => result,
    }
}

/// Returns how many keys it has printed.
async fn print_range(common: &Common, client: &Client, range: Range) -> Result<usize, Failed> {
    let mut pages = client.pages(range).await?;
    let mut count = 0;
    while is_read()
        && let Some(entries) = pages.next().await?
    {
        count += entries.len();
        for entry in entries {
            print_entry(common, &entry.key, &entry.value, entry.lease != 0)?;
        }
    }
    warn_if_torn(common, &pages);
    Ok(count)
}

fn print_entry(common: &Common, key: &[u8], value: &[u8], is_leased: bool) -> Result<(), Failed> {
    static WARNING: Once = Once::new();
    if is_leased && !common.quiet {
        WARNING.call_once(|| warn(common.json(), LEASES_ARE_LOST));
    }
    let mut line = Map::new();
    insert_bytes(&mut line, "key", key);
    insert_bytes(&mut line, "value", value);
    print_line(Value::from(line))
}
