//! `du`: the keys, bytes and history of each prefix, largest first.

use comfy_table::{CellAlignment, Table, presets::NOTHING};
use indicatif::HumanBytes;
use serde_json::Value;

use crate::cli::args::{Common, DuArgs, Format};
use crate::cli::shared::connect::http::{Nodes, decode, percent};
use crate::cli::shared::connect::key;
use crate::cli::shared::output::{Failed, escape, print_line};

/// Runs `quorate du`.
///
/// # Errors
/// If no node answers.
pub fn du(common: &Common, args: &DuArgs) -> Result<(), Failed> {
    let prefix = percent(&key(&args.prefix, &args.escapes)?);
    let query = format!("/v1/usage?prefix={prefix}&depth={}&limit={}", args.depth, args.limit);
    let answer: Value = Nodes::new(common)?.retry(&query)?;
    let rows = answer["rows"].as_array().map_or(&[][..], Vec::as_slice);
    if common.output == Format::Jsonl {
        return rows.iter().try_for_each(print_line);
    }
    if common.json() {
        return print_line(answer);
    }
    let mut table = Table::new();
    table.load_preset(NOTHING).set_header(["BYTES", "KEYS", "HISTORY", "PREFIX"]);
    for row in rows {
        let prefix = decode(row["prefix_base64"].as_str().unwrap_or_default())?;
        let name = if prefix.is_empty() { "(no folder)".to_owned() } else { escape(&prefix) };
        table.add_row(cells(row, name));
    }
    let total = match answer["omitted"].as_u64() {
        Some(omitted @ 1..) => format!("(total, with {omitted} smaller prefixes)"),
        _ => "(total)".to_owned(),
    };
    table.add_row(cells(&answer["total"], total));
    table.column_iter_mut().take(3).for_each(|it| it.set_cell_alignment(CellAlignment::Right));
    print_line(table.trim_fmt())
}

fn cells(row: &Value, name: String) -> [String; 4] {
    let size = |field: &str| HumanBytes(row[field].as_u64().unwrap_or(0)).to_string();
    [size("bytes"), row["keys"].to_string(), size("history_bytes"), name]
}
