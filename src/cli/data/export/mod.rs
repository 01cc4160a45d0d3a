//! `export`: the keys of a prefix at one revision, as JSON lines that `import` reads.

use quorate_client::{Client, KeyRange, Range};
use serde_json::{Map, Value};

use crate::cli::args::{Common, ExportArgs, Then};
use crate::cli::data::range::warn_if_torn;
use crate::cli::repair::backup::{self, saved};
use crate::cli::shared::connect::{key, run, short};
use crate::cli::shared::output::{Failed, exit, insert_bytes, is_read, print_line};
use crate::cli::shared::{private, times};

mod http;

/// Runs `quorate export`.
///
/// # Errors
/// If no node answers, or standard output cannot be written.
pub fn export(common: &Common, args: &ExportArgs) -> Result<(), Failed> {
    let prefix = key(args.prefix.text(), &args.escapes)?;
    private::restrict_or_warn(std::io::stdout(), "standard output", common.json());
    if let Some(file) = &args.from {
        let to = args.revision.map(Then::Revision).or(args.at.clone().map(Then::Time));
        let source =
            backup::source(file, &args.identity, to.or(args.to.clone()), args.line.as_deref());
        return saved::each_entry(common, &source, &prefix, |it| print_entry(&it.key, &it.value))
            .map(drop);
    }
    let revision = times::revision(common, args.revision, args.at.as_ref())?;
    let mut has_connected = false;
    let result = run(async {
        let client = short::sessionless(common).await?;
        has_connected = true;
        let range = Range { revision, ..Range::of(KeyRange::Prefix(prefix.clone())) };
        print_range(common, &client, range).await
    });
    match result {
        Err(failed) if !has_connected && failed.exit == exit::UNREACHABLE => {
            http::export(common, &prefix, revision, failed)
        }
        result => result,
    }
}

async fn print_range(common: &Common, client: &Client, range: Range) -> Result<(), Failed> {
    let mut pages = client.pages(range).await?;
    while is_read()
        && let Some(entries) = pages.next().await?
    {
        for entry in entries {
            print_entry(&entry.key, &entry.value)?;
        }
    }
    warn_if_torn(common, &pages);
    Ok(())
}

fn print_entry(key: &[u8], value: &[u8]) -> Result<(), Failed> {
    let mut line = Map::new();
    insert_bytes(&mut line, "key", key);
    insert_bytes(&mut line, "value", value);
    print_line(Value::from(line))
}
