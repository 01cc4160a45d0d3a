//! `-o table`: the fields of a list's JSON objects as columns.

use comfy_table::{Table, presets::NOTHING};
use serde_json::Value;

use super::output::{Failed, escape, print_line};

/// The columns that come first, in this order.
const FIRST: [&str; 7] = ["step", "name", "kind", "key", "key_base64", "value", "value_base64"];

/// Prints a row for each object, under a heading; nothing for an empty list.
pub(super) fn print(rows: &[Value]) -> Result<(), Failed> {
    let names = rows.iter().filter_map(Value::as_object).flat_map(|row| row.keys());
    let mut columns: Vec<&str> = names.map(String::as_str).collect();
    let rank = |name: &str| FIRST.iter().position(|first| *first == name).unwrap_or(FIRST.len());
    columns.sort_by_key(|name| (rank(name), *name));
    columns.dedup();
    if columns.is_empty() {
        return Ok(());
    }
    let mut table = Table::new();
    table.load_preset(NOTHING).set_header(columns.iter().map(|name| name.to_uppercase()));
    for row in rows {
        table.add_row(columns.iter().map(|name| cell(&row[*name])));
    }
    print_line(table.trim_fmt())
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => escape(text.as_bytes()),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(" "),
        Value::Object(fields) if fields.len() == 1 => fields.values().map(cell).collect(),
        other => escape(other.to_string().as_bytes()),
    }
}
