//! `du`: what counts towards the quota, largest first: keys by prefix, leases and sessions by owner.

use indicatif::HumanBytes;
use quorate_tools::text::escape;
use serde_json::Value;

use crate::cli::args::{Common, DuArgs, Format};
use crate::cli::shared::connect::http::{HttpNodes, decode, percent};
use crate::cli::shared::connect::key;
use crate::cli::shared::output::{Failed, print_line, warn_if_limited};
use crate::cli::shared::report_pages::joined;
use crate::cli::shared::table::Table;

/// Runs `quorate du`.
///
/// # Errors
/// If no node answers.
pub fn du(common: &Common, args: &DuArgs) -> Result<(), Failed> {
    let prefix = percent(&key(args.prefix.text(), &args.escapes)?);
    let query = format!("/v1/usage?prefix={prefix}&depth={}&limit={}", args.depth, args.limit);
    let mut nodes = HttpNodes::new(common)?;
    let answer =
        joined(&query, "rows", usize::try_from(args.limit).unwrap_or(usize::MAX), |page| {
            nodes.retry(page)
        })?;
    warn_if_limited(common, &answer);
    let rows = answer["rows"].as_array().map_or(&[][..], Vec::as_slice);
    if common.output == Format::Jsonl {
        return rows.iter().try_for_each(print_line);
    }
    if common.json() {
        return print_line(answer);
    }
    let mut table = Table::new(["SIZE", "BYTES", "KEYS", "HISTORY", "PREFIX"]);
    for row in rows {
        let prefix = decode(row["prefix_base64"].as_str().unwrap_or_default())?;
        let name = if prefix.is_empty() { "(no folder)".to_owned() } else { escape(&prefix) };
        table.add_row(cells(row, name));
    }
    for other in answer["others"].as_array().into_iter().flatten() {
        table.add_row([
            size(other, "size_bytes"),
            "-".into(),
            "-".into(),
            "-".into(),
            holding(other),
        ]);
    }
    let omitted = [("omitted", "prefixes"), ("others_omitted", "owners")].map(|(field, what)| {
        let count = answer[field].as_u64().filter(|count| *count > 0);
        count.map(|count| format!(", with {count} smaller {what}")).unwrap_or_default()
    });
    let total = format!("(total{})", omitted.concat());
    table.add_row(cells(&answer["total"], total));
    table.align_right(0..4);
    print_line(table)
}

fn cells(row: &Value, name: String) -> [String; 5] {
    let keys = row["keys"].to_string();
    [size(row, "size_bytes"), size(row, "bytes"), keys, size(row, "history_bytes"), name]
}

fn size(row: &Value, field: &str) -> String {
    row[field].as_u64().map_or("-".to_owned(), |bytes| HumanBytes(bytes).to_string())
}

/// Names a row that is not about keys.
fn holding(row: &Value) -> String {
    let count = &row["count"];
    let owner = match row["owner"].as_str().unwrap_or_default() {
        "" => "without an owner".to_owned(),
        owner => format!("of {}", escape(owner.as_bytes())),
    };
    match row["part"].as_str().unwrap_or_default() {
        "access" => format!("(tokens and users: {count})"),
        "sessions" => {
            let largest = &row["largest_session"];
            format!("(sessions {owner}, with their replies: {count}; the largest is {largest})")
        }
        part => format!("({} {owner}: {count})", escape(part.as_bytes())),
    }
}
