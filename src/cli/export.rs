//! `export`: the keys of a prefix at one revision, as JSON lines that `import` reads.

use quorate_client::{KeyRange, Range};
use serde_json::{Map, Value};

use super::args::{Common, ExportArgs};
use super::connect::{builder, key};
use super::output::{Failed, insert_bytes, is_read, print_line};
use super::range::warn_if_torn;

/// Runs `quorate export`.
///
/// # Errors
/// If no node answers, or standard output cannot be written.
pub async fn export(common: &Common, args: &ExportArgs) -> Result<(), Failed> {
    let keys = KeyRange::Prefix(key(&args.prefix, &args.escapes)?);
    let client = builder(common)?.sessionless(true).connect().await?;
    let mut pages = client.pages(Range::of(keys)).await?;
    while is_read()
        && let Some(entries) = pages.next().await?
    {
        for entry in entries {
            let mut line = Map::new();
            insert_bytes(&mut line, "key", &entry.key);
            insert_bytes(&mut line, "value", &entry.value);
            print_line(Value::from(line))?;
        }
    }
    warn_if_torn(common, &pages);
    Ok(())
}
