//! `quota`: sets, lists and removes the quotas of prefixes.

use indicatif::HumanBytes;
use quorate_tools::text::escape;
use serde_json::Value;
use ureq::http::Method;

use crate::cli::args::{Common, Format, QuotaCommand};
use crate::cli::shared::connect::http::{HttpNodes, decode, percent};
use crate::cli::shared::connect::key;
use crate::cli::shared::output::{Failed, exit, print_line, warn_if_limited};
use crate::cli::shared::report_pages::joined;
use crate::cli::shared::stderr::say;
use crate::cli::shared::table::Table;

const PATH: &str = "/v1/quotas";

/// One quota, as a node lists it.
struct Row {
    prefix: Vec<u8>,
    size_bytes: u64,
    quota_bytes: u64,
}

/// Runs `quorate quota`.
///
/// # Errors
/// If no node answers or the change is refused. Exit code 1 if there is no quota to remove.
pub fn quota(common: &Common, command: &QuotaCommand) -> Result<(), Failed> {
    let mut nodes = HttpNodes::new(common)?;
    match command {
        QuotaCommand::Set { prefix, size, escapes } => {
            let prefix = key(prefix.text(), escapes)?;
            let query = format!("{PATH}?prefix={}&bytes={size}", percent(&prefix));
            let answer = nodes.change(Method::PUT, &query)?;
            // The quota has been set, so a failure to read it back is not an error.
            let row = find(&mut nodes, &prefix).ok().flatten();
            if let Some(row) = row.filter(|row| row.size_bytes >= *size) {
                let size = HumanBytes(row.size_bytes);
                say(format_args!(
                    "quorate: the prefix already uses {size}, so new keys under it are refused"
                ));
            }
            if common.json() { print_line(answer) } else { Ok(()) }
        }
        QuotaCommand::Remove { prefix, escapes } => {
            let prefix = key(prefix.text(), escapes)?;
            let listed = all(&mut nodes)?;
            // A limited token may not see the quota. The node then refuses the removal.
            if listed["is_limited"] != true && rows(&listed)?.iter().all(|row| row.prefix != prefix)
            {
                let text = "this prefix has no quota: see quorate quota list";
                return Err(Failed::new(exit::NO, "not_found", text));
            }
            let answer =
                nodes.change(Method::DELETE, &format!("{PATH}?prefix={}", percent(&prefix)))?;
            if common.json() { print_line(answer) } else { Ok(()) }
        }
        QuotaCommand::List => list(common, &all(&mut nodes)?),
    }
}

fn all(nodes: &mut HttpNodes) -> Result<Value, Failed> {
    joined(PATH, "quotas", usize::MAX, |page| nodes.retry(page))
}

fn find(nodes: &mut HttpNodes, prefix: &[u8]) -> Result<Option<Row>, Failed> {
    Ok(rows(&all(nodes)?)?.into_iter().find(|row| row.prefix == prefix))
}

fn rows(answer: &Value) -> Result<Vec<Row>, Failed> {
    let row = |row: &Value| {
        Ok(Row {
            prefix: decode(row["prefix_base64"].as_str().unwrap_or_default())?,
            size_bytes: row["size_bytes"].as_u64().unwrap_or(0),
            quota_bytes: row["quota_bytes"].as_u64().unwrap_or(0),
        })
    };
    answer["quotas"].as_array().into_iter().flatten().map(row).collect()
}

fn list(common: &Common, answer: &Value) -> Result<(), Failed> {
    warn_if_limited(common, answer);
    if common.output == Format::Jsonl {
        return answer["quotas"].as_array().into_iter().flatten().try_for_each(print_line);
    }
    if common.json() {
        return print_line(answer);
    }
    let mut table = Table::new(["SIZE", "QUOTA", "USED", "PREFIX"]);
    for Row { prefix, size_bytes, quota_bytes } in rows(answer)? {
        let used = format!("{} %", size_bytes.saturating_mul(100) / quota_bytes.max(1));
        let [size, quota] = [size_bytes, quota_bytes].map(|bytes| HumanBytes(bytes).to_string());
        table.add_row([size, quota, used, escape(&prefix)]);
    }
    table.align_right(0..3);
    print_line(table)
}
