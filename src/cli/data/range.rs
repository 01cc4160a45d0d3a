//! `ls`, `range` and `del --prefix`: commands on ranges of keys.

use std::io::{IsTerminal, Write};

use bytes::Bytes;
use quorate_client::{
    Client, Consistency, DeletedRange, Error, ErrorCode, Found, KeyRange, KeyValue, Pages, Range,
};
use quorate_tools::text::escape;
use serde_json::{Value, json};

use crate::cli::args::{Common, DelArgs, Format, Freshness, ListArgs, RangeArgs};
use crate::cli::data::{level, pattern_hints};
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::{key, short_lived};
use crate::cli::shared::output::{
    Failed, entry_json, exit, hint, insert_bytes, is_read, print_line, print_part, print_table,
    unread_is_fine,
};
use crate::cli::shared::stderr::say;

/// Runs `quorate ls`.
///
/// # Errors
/// The same as [`range`].
pub async fn list(common: &Common, args: &ListArgs) -> Result<(), Failed> {
    let range_args = RangeArgs {
        start: None,
        end: None,
        prefix: Some(args.prefix.text().to_owned()),
        limit: args.limit,
        keys: true,
        count: false,
        reverse: false,
        consistency: Freshness::Linearizable,
        revision: None,
        at: None,
        escapes: args.escapes.clone(),
    };
    let listed = match &args.delimiter {
        Some(delimiter) => level::list(common, &range_args, delimiter).await,
        None => range(common, &range_args).await,
    };
    listed.map_err(with_prefix_advice)
}

/// A listing is refused as a whole, which surprises those who expect to see their own keys.
fn with_prefix_advice(failed: Failed) -> Failed {
    if failed.code != ErrorCode::PermissionDenied.as_str() {
        return failed;
    }
    let advice = "Name a prefix that the token covers: quorate ls PREFIX";
    Failed { message: format!("{}. {advice}", failed.message), ..failed }
}

/// Runs `quorate range`.
///
/// # Errors
/// If a request fails. An empty range is not an error.
pub async fn range(common: &Common, args: &RangeArgs) -> Result<(), Failed> {
    let bytes = |text: &Option<String>| match text {
        Some(text) => key(text, &args.escapes),
        None => Ok(Bytes::new()),
    };
    let keys = match &args.prefix {
        Some(_) => KeyRange::Prefix(bytes(&args.prefix)?),
        None => KeyRange::Between { start: bytes(&args.start)?, end: bytes(&args.end)? },
    };
    let consistency = match args.consistency {
        Freshness::Linearizable => Consistency::Linearizable,
        Freshness::Stale => Consistency::Stale,
    };
    let range = Range {
        consistency,
        reverse: args.reverse,
        keys_only: args.keys,
        count_only: args.count,
        revision: crate::cli::shared::revision_at_time::revision(
            common,
            args.revision,
            args.at.as_ref(),
        )?,
        ..Range::of(keys)
    };
    let client = short_lived::reader(common, consistency).await?;
    if args.count {
        let found = client.page(range).await?;
        hint(common, pattern_hints::for_range(args, found.count == 0));
        return if common.json() {
            print_line(json!({"count": found.count, "revision": found.revision}))
        } else {
            print_line(found.count)
        };
    }
    pages(common, args, &client, range).await
}

/// Prints all pages of a range, read at a single revision.
async fn pages(
    common: &Common,
    args: &RangeArgs,
    client: &Client,
    range: Range,
) -> Result<(), Failed> {
    let one_value = common.json() && common.output != Format::Jsonl;
    let mut pages = client.pages(Range { limit: args.limit.unwrap_or(0), ..range }).await?;
    let mut is_first = true;
    let mut is_empty = true;
    let mut unclear = 0;
    if one_value {
        print_part("{\"entries\":[")?;
    }
    while is_read()
        && let Some(entries) = pages.next().await?
    {
        if one_value {
            print_elements(args, &entries, is_first)?;
            is_first = false;
        } else {
            print_entries(common, args, &entries)?;
        }
        is_empty &= entries.is_empty();
        unclear += count_unclear(&entries, args.keys);
    }
    if one_value {
        let torn = if pages.is_torn() { ",\"torn\":true" } else { "" };
        print_line(format_args!(
            "],\"more\":{},\"revision\":{}{torn}}}",
            pages.more(),
            pages.revision()
        ))?;
    }
    warn_if_torn(common, &pages);
    hint(common, pattern_hints::for_range(args, is_empty));
    warn_if_unclear(common, unclear);
    Ok(())
}

/// Prints a warning if a program reads lines of which some are ambiguous.
pub(super) fn warn_if_unclear(common: &Common, unclear: usize) {
    if unclear > 0
        && !common.json()
        && common.output != Format::Table
        && !std::io::stdout().is_terminal()
    {
        say(format_args!(
            "{unclear} of these keys and values hold tabs or line ends, so the output is ambiguous: \
             use `-o jsonl`"
        ));
    }
}

/// Prints a warning if the pages were read at different revisions.
pub(super) fn warn_if_torn(common: &Common, pages: &Pages) {
    if pages.is_torn() && !common.quiet {
        say(format_args!(
            "quorate: the store changed during the listing and no longer has revision {}, so later \
             pages are newer: raise storage.history_bytes, or use `quorate backup save`",
            pages.revision()
        ));
    }
}

/// Counts the entries in which a tab or line break makes the `KEY<tab>VALUE` line ambiguous.
pub(super) fn count_unclear(entries: &[KeyValue], keys_only: bool) -> usize {
    let breaks = |bytes: &Bytes| bytes.iter().any(|byte| matches!(byte, b'\n' | b'\r'));
    let is_unclear = |entry: &&KeyValue| {
        breaks(&entry.key) || entry.key.contains(&b'\t') || (!keys_only && breaks(&entry.value))
    };
    entries.iter().filter(is_unclear).count()
}

/// Prints one page of entries as elements of an open JSON array.
fn print_elements(args: &RangeArgs, entries: &[KeyValue], are_first: bool) -> Result<(), Failed> {
    let mut text = String::new();
    for (at, entry) in entries.iter().enumerate() {
        text.push_str(if are_first && at == 0 { "" } else { "," });
        text.push_str(&entry_value(entry, args.keys).to_string());
    }
    print_part(&text)
}

/// An entry as JSON, without its value if `keys_only` is set.
pub(super) fn entry_value(entry: &KeyValue, keys_only: bool) -> Value {
    let mut map = entry_json(entry);
    if keys_only {
        map.remove("value");
    }
    map.into()
}

fn print_entries(common: &Common, args: &RangeArgs, entries: &[KeyValue]) -> Result<(), Failed> {
    if common.json() {
        return entries.iter().try_for_each(|entry| print_line(entry_value(entry, args.keys)));
    }
    if common.output == Format::Table {
        let rows: Vec<Value> = entries.iter().map(|entry| entry_value(entry, args.keys)).collect();
        return print_table(&rows);
    }
    print_lines(entries, args.keys, common.output == Format::Raw)
}

/// Prints one `KEY<tab>VALUE` line per entry, in the format that `import` reads.
///
/// # Errors
/// If standard output cannot be written.
pub fn print_lines(entries: &[KeyValue], keys_only: bool, raw: bool) -> Result<(), Failed> {
    let mut out = std::io::stdout().lock();
    let plain = raw || !out.is_terminal();
    let text = |bytes: &Bytes| if plain { bytes.clone() } else { escape(bytes).into() };
    let mut lines = Vec::new();
    for entry in entries {
        lines.extend_from_slice(&text(&entry.key));
        if !keys_only {
            lines.push(b'\t');
            lines.extend_from_slice(&text(&entry.value));
        }
        lines.push(b'\n');
    }
    out.write_all(&lines).or_else(unread_is_fine)
}

/// Deletes a range page by page, when it is too large for a single request.
async fn delete_in_parts(client: &Client, keys: KeyRange) -> Result<DeletedRange, Failed> {
    let page = Range { keys_only: true, ..Range::of(keys) };
    let mut all = DeletedRange { revision: 0, index: 0, deleted: 0 };
    loop {
        let Found { entries, more, .. } = client.page(page.clone()).await?;
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(all) };
        let start = first.key.clone();
        let end = [&last.key[..], &[0]].concat().into();
        let part = client.delete_range(KeyRange::Between { start, end }).await?;
        all = DeletedRange { deleted: all.deleted + part.deleted, ..part };
        if !more {
            return Ok(all);
        }
    }
}

/// Runs `quorate del --prefix`.
///
/// # Errors
/// If the request fails. Exit code 1 if no key matched, or the user declined.
pub async fn delete_prefix(common: &Common, args: &DelArgs, prefix: &str) -> Result<(), Failed> {
    let prefix = key(prefix, &args.escapes)?;
    let keys = KeyRange::Prefix(prefix.clone());
    let client = short_lived::with_session(common).await?;
    if !args.yes {
        let count = Range { count_only: true, ..Range::of(keys.clone()) };
        let count = client.page(count).await?.count;
        confirm(&format!("remove {count} keys that begin with \"{}\"?", escape(&prefix)), false)?;
    }
    let removed = match client.delete_range(keys.clone()).await {
        Err(Error::NotExecuted { code: ErrorCode::TooLarge, .. }) => {
            delete_in_parts(&client, keys).await?
        }
        removed => removed?,
    };
    short_lived::leave(client).await;
    if common.json() {
        let mut map = serde_json::Map::new();
        insert_bytes(&mut map, "prefix", &prefix);
        map.insert("deleted".into(), removed.deleted.into());
        map.insert("revision".into(), removed.revision.into());
        print_line(Value::from(map))?;
    } else {
        print_line(removed.deleted)?;
    }
    if removed.deleted == 0 {
        hint(common, pattern_hints::for_star("del", &escape(&prefix)));
        return Err(Failed::silent(exit::NO));
    }
    Ok(())
}
