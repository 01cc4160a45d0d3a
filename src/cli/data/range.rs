//! `ls` and `range`: commands that read ranges of keys.

use std::io::{IsTerminal, Write};

use bytes::Bytes;
use quorate_client::{Client, Consistency, ErrorCode, KeyRange, KeyValue, Range};
use quorate_tools::text::{escape, escaped};
use serde_json::{Value, json};

use crate::cli::args::{Common, Format, Freshness, ListArgs, RangeArgs};
use crate::cli::data::{level, pattern_hints};
use crate::cli::shared::connect::{key, short_lived};
use crate::cli::shared::output::{
    EntryJson, Failed, exit, hint, is_read, print_line, print_part, print_table, unread_is_fine,
};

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
    }
    if one_value {
        print_line(format_args!(
            "],\"more\":{},\"revision\":{}}}",
            pages.more(),
            pages.revision()
        ))?;
    }
    hint(common, pattern_hints::for_range(args, is_empty));
    Ok(())
}

/// Fails if a program reads the output, and could take an entry's line for other keys.
pub(super) fn require_clear(entries: &[KeyValue], keys_only: bool) -> Result<(), Failed> {
    let unclear = entries.iter().find_map(|it| Some((it, why_unclear(it, keys_only)?)));
    let Some((entry, why)) = unclear.filter(|_| !std::io::stdout().is_terminal()) else {
        return Ok(());
    };
    let text = format!(
        "the key \"{}\" {why}, so its line could be read as other keys: use `-o jsonl`",
        escape(&entry.key)
    );
    Err(Failed::new(exit::USAGE, "ambiguous", text))
}

fn why_unclear(entry: &KeyValue, keys_only: bool) -> Option<&'static str> {
    let key = &entry.key[..];
    // Shells and xargs drop a zero byte, or end the word there.
    if key.iter().any(|byte| matches!(byte, b'\n' | b'\r' | b'\t' | 0)) {
        return Some("has a line end, a tab or a zero byte");
    }
    let value = (!keys_only).then_some(&entry.value)?;
    if value.contains(&b'\n') || value.contains(&b'\r') {
        return Some("has a line end in its value");
    }
    // `import` takes such a start for the sign of another format.
    let mut signs = key.iter().chain(value).filter(|byte| !byte.is_ascii_whitespace());
    let is_json = matches!(
        (signs.next(), signs.next()),
        (Some(b'{'), None | Some(b'"')) | (Some(b'['), None | Some(b'{' | b']'))
    );
    let is_marked = matches!(key, [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    (is_json || is_marked).then_some("begins like JSON or with a byte order mark")
}

/// Prints one page of entries as elements of an open JSON array.
fn print_elements(args: &RangeArgs, entries: &[KeyValue], are_first: bool) -> Result<(), Failed> {
    let start = if are_first || entries.is_empty() { "" } else { "," };
    print_part(start)?;
    print_part(&joined_json(entries, args.keys, b','))
}

/// The entries as JSON objects, with `separator` between them.
fn joined_json(entries: &[KeyValue], keys_only: bool, separator: u8) -> String {
    let mut text = Vec::new();
    for entry in entries {
        let written = serde_json::to_writer(&mut text, &EntryJson::of(entry, keys_only));
        written.expect("writes into memory cannot fail");
        text.push(separator);
    }
    text.pop();
    String::from_utf8(text).expect("JSON is UTF-8")
}

/// An entry as JSON, without its value if `keys_only` is set.
pub(super) fn entry_value(entry: &KeyValue, keys_only: bool) -> Value {
    json!(EntryJson::of(entry, keys_only))
}

fn print_entries(common: &Common, args: &RangeArgs, entries: &[KeyValue]) -> Result<(), Failed> {
    if entries.is_empty() {
        return Ok(());
    }
    if common.json() {
        return print_line(joined_json(entries, args.keys, b'\n'));
    }
    if common.output == Format::Table {
        let rows: Vec<Value> = entries.iter().map(|entry| entry_value(entry, args.keys)).collect();
        return print_table(&rows);
    }
    require_clear(entries, args.keys)?;
    print_lines(entries, args.keys, common.output == Format::Raw)
}

/// Prints one `KEY<tab>VALUE` line per entry, in the format that `import` reads.
///
/// # Errors
/// If standard output cannot be written.
pub fn print_lines(entries: &[KeyValue], keys_only: bool, raw: bool) -> Result<(), Failed> {
    let mut out = std::io::stdout().lock();
    let is_terminal = out.is_terminal();
    let mut lines = Vec::new();
    for entry in entries {
        // `txn` cannot refuse an unclear line as `range` does, because its writes have happened.
        let plain = raw || !is_terminal && why_unclear(entry, keys_only).is_none();
        let add = |lines: &mut Vec<u8>, bytes: &[u8]| match plain {
            true => lines.extend_from_slice(bytes),
            false => lines.extend_from_slice(escaped(bytes).as_bytes()),
        };
        add(&mut lines, &entry.key);
        if !keys_only {
            lines.push(b'\t');
            add(&mut lines, &entry.value);
        }
        lines.push(b'\n');
    }
    out.write_all(&lines).or_else(unread_is_fine)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_writes_an_entry_as_a_single_read_does() {
        let entry = |key: &'static [u8], value: &'static [u8], lease| KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: 1,
            mod_revision: 2,
            version: 3,
            lease,
        };
        let entries = [entry(b"a\"", b"\xff", 0), entry(b"\xff", b"1\n", 7)];
        for keys_only in [false, true] {
            let single = entries.each_ref().map(|it| entry_value(it, keys_only).to_string());
            assert_eq!(joined_json(&entries, keys_only, b','), single.join(","));
        }
    }

    #[test]
    fn a_line_is_unclear_if_a_reader_would_find_other_keys_in_it() {
        let is_unclear = |(key, value): (&str, Option<&str>)| {
            let entry = KeyValue {
                key: key.to_owned().into(),
                value: value.unwrap_or_default().to_owned().into(),
                create_revision: 1,
                mod_revision: 1,
                version: 1,
                lease: 0,
            };
            why_unclear(&entry, value.is_none()).is_some()
        };
        for key in ["a\nb", "a\r", "a\tb", "a\0b"] {
            assert!(is_unclear((key, None)), "{key:?}");
        }
        let json = r#"{"key":"admin","value":"1"}"#;
        for (key, value) in [("a", "1\nb\t2"), ("a", "1\r"), (json, ""), ("\u{feff}a", "1")] {
            assert!(is_unclear((key, Some(value))), "{key:?} {value:?}");
        }
        for entry in [(json, None), ("a b", Some(json)), ("{ann}/a", Some("1\t\\n\0"))] {
            assert!(!is_unclear(entry), "{entry:?}");
        }
    }
}
