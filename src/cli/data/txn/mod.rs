//! `txn`: runs a transaction read from a file.

mod json;
pub mod parse;

use quorate_net::text;
use quorate_protocol::wire::client::Success;
use quorate_tools::text::escape;
use serde_json::{Map, Value, json};

use crate::cli::args::{Common, Format, TxnArgs};
use crate::cli::locks::queue::item_json;
use crate::cli::shared::connect::short_lived;
use crate::cli::shared::output::{Failed, entry_json, exit, print_bytes, print_line, print_table};
use crate::cli::shared::records::without_at;

/// The most input to read. This exceeds any transaction that a node accepts.
const LONGEST_BYTES: u64 = 512 << 20;

/// Runs `quorate txn`.
///
/// # Errors
/// If the file is not a valid transaction, or the request fails. Exit code 1 if a condition did not
/// hold, even though the failure branch was executed.
pub async fn txn(common: &Common, args: &TxnArgs) -> Result<(), Failed> {
    let text = match without_at(&args.file) {
        "-" => text::read(std::io::stdin(), LONGEST_BYTES)
            .map_err(|error| Failed::text_file("standard input", &error))?,
        file => text::read_file(file, LONGEST_BYTES).map_err(|it| Failed::text_file(file, &it))?,
    };
    // An empty transaction would succeed, which would hide that the input is missing.
    if text.trim_ascii().is_empty() {
        return Err(Failed::usage("there is no transaction: the input is empty"));
    }
    let transaction = parse::transaction(&text)?;
    let client = short_lived::with_session(common).await?;
    let result = client.transaction(transaction).await?;
    short_lived::leave(client).await;
    if common.json() {
        print_line(json!({
            "succeeded": result.succeeded,
            "revision": result.revision,
            "index": result.index,
            "results": result.results.iter().map(result_json).collect::<Vec<_>>(),
        }))?;
    } else if common.output == Format::Table {
        print_table(&rows("", &result.results))?;
    } else {
        print_results(&result.results, true)?;
    }
    if result.succeeded {
        return Ok(());
    }
    if common.json() {
        return Err(Failed::silent(exit::NO));
    }
    let text = "a condition did not hold: the failure branch was executed";
    Err(Failed::new(exit::NO, "condition_false", text))
}

/// A row for each result, or for each key that it read, with the number of its operation.
fn rows(outer: &str, results: &[Success]) -> Vec<Value> {
    let mut all = Vec::new();
    for (number, result) in (1..).zip(results) {
        let step = format!("{outer}{number}");
        let found: Vec<Value> = match result {
            Success::Get { entry: Some(entry), .. } => vec![entry_json(entry)],
            Success::Range { entries, .. } if !entries.is_empty() => {
                entries.iter().map(entry_json).collect()
            }
            Success::Get { .. } => vec![json!({"count": 0})],
            Success::Range { count, .. } => vec![json!({"count": count})],
            Success::Transaction { succeeded, .. } => vec![json!({"succeeded": succeeded})],
            other => vec![result_json(other)],
        };
        for mut row in found {
            row["step"] = step.as_str().into();
            all.push(row);
        }
        if let Success::Transaction { results, .. } = result {
            all.extend(rows(&format!("{step}."), results));
        }
    }
    all
}

fn print_results(results: &[Success], is_alone: bool) -> Result<(), Failed> {
    results.iter().try_for_each(|result| print_result(result, is_alone && results.len() == 1))
}

/// Prints an operation's result as the corresponding standalone command would.
fn print_result(result: &Success, is_alone: bool) -> Result<(), Failed> {
    match result {
        // A reader would take the value's second line for the next result.
        Success::Get { entry: Some(entry), .. } if !is_alone && entry.value.contains(&b'\n') => {
            print_line(escape(&entry.value))
        }
        Success::Get { entry: Some(entry), .. } => {
            print_bytes(&entry.value, false)?;
            // On a terminal, `print_bytes` has already added a newline.
            if std::io::IsTerminal::is_terminal(&std::io::stdout()) {
                Ok(())
            } else {
                print_line("")
            }
        }
        Success::Get { entry: None, .. } => print_line(""),
        Success::Range { entries, .. } => {
            crate::cli::data::range::print_lines(entries, false, false)
        }
        Success::Delete { deleted, .. } | Success::DeleteRange { deleted, .. } => {
            print_line(deleted)
        }
        Success::Append { length, .. } => print_line(length),
        Success::Increment { number, .. } => print_line(number),
        Success::Queue { item: Some(item), .. } => print_line(item.number),
        Success::Queue { item: None, .. } => print_line(""),
        Success::Transaction { results, .. } => print_results(results, is_alone),
        _ => print_line("OK"),
    }
}

fn result_json(result: &Success) -> Value {
    let entries = |entries: &[_]| entries.iter().map(entry_json).collect::<Vec<_>>();
    match result {
        Success::Put { previous: Some(Some(previous)), .. } => {
            json!({"previous": entry_json(previous)})
        }
        Success::Get { entry, .. } => json!({"entry": entry.as_ref().map(entry_json)}),
        Success::Range { entries: found, count, more, .. } => {
            json!({"entries": entries(found), "count": count, "more": more})
        }
        Success::Delete { deleted, previous, .. } => {
            let mut map = Map::from_iter([("deleted".to_owned(), (*deleted).into())]);
            if let Some(previous) = previous {
                let previous = previous.as_ref().map(entry_json);
                map.insert("previous".to_owned(), previous.unwrap_or_default());
            }
            map.into()
        }
        Success::DeleteRange { deleted, previous: None, .. } => json!({"deleted": deleted}),
        Success::DeleteRange { deleted, previous: Some(previous), .. } => {
            json!({"deleted": deleted, "previous": entries(previous)})
        }
        Success::Append { length, .. } => json!({"length": length}),
        Success::Increment { number, .. } => json!({"number": number}),
        Success::Queue { item, .. } => json!({"item": item.as_deref().map(item_json)}),
        Success::Transaction { succeeded, results, .. } => {
            let results: Vec<Value> = results.iter().map(result_json).collect();
            json!({"succeeded": succeeded, "results": results})
        }
        _ => json!({}),
    }
}
