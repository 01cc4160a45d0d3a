//! Prints queues and their items. Names, errors and values are the users' own, so they are escaped.

use quorate_client::{QueueCounts, QueueItem};
use quorate_tools::text::escape;
use serde_json::{Map, Value, json};

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, hint, insert_bytes, print_line, print_list};
use crate::cli::shared::table::Table;
use crate::cli::shared::wall_clock::{now_ms, span};

const NONE: &str = "-";

pub(super) fn queues(common: &Common, all: &[QueueCounts]) -> Result<(), Failed> {
    if common.json() {
        return print_list(common, "queues", all, counts_json, |_| String::new());
    }
    let row = |it: &QueueCounts| {
        let [ready, taken, delayed, dead] =
            [it.ready, it.taken, it.delayed, it.dead].map(|count| count.to_string());
        let oldest = oldest_ms(it).map_or(NONE.to_owned(), span);
        [escape(it.name.as_bytes()), ready, taken, delayed, dead, oldest]
    };
    let header = ["QUEUE", "READY", "TAKEN", "DELAYED", "DEAD", "OLDEST"];
    table(common, header, all.iter().map(row), "no queue has items")
}

pub(super) fn counts(common: &Common, counts: &QueueCounts) -> Result<(), Failed> {
    if common.json() {
        return print_line(counts_json(counts));
    }
    let QueueCounts { ready, taken, delayed, dead, .. } = counts;
    print_line(format_args!("{ready} ready, {taken} taken, {delayed} delayed, {dead} dead"))
}

pub(super) fn items(common: &Common, all: &[QueueItem]) -> Result<(), Failed> {
    if common.json() {
        return print_list(common, "items", all, item_json, |_| String::new());
    }
    let header = ["NUMBER", "STATE", "ATTEMPTS", "DUE IN", "DIED AS", "LAST ERROR", "VALUE"];
    table(common, header, all.iter().map(item_row), "there are no such items")
}

fn item_row(item: &QueueItem) -> [String; 7] {
    let due = (item.due_ms != 0).then(|| span(item.due_ms.saturating_sub(now_ms())));
    let origin = item.origin.as_ref().map(|it| {
        format!("{} {}, attempt {}", escape(it.queue.as_bytes()), it.number, it.attempts)
    });
    let error = item.error.as_ref().map(|error| escape(error.as_bytes()));
    let [due, origin, error] = [due, origin, error].map(|it| it.unwrap_or(NONE.to_owned()));
    let value = escape(item.value.as_deref().unwrap_or_default());
    let state = item.state.as_str().to_owned();
    [item.number.to_string(), state, item.attempts.to_string(), due, origin, error, value]
}

/// Prints the last column as it is, so that one long value does not widen all rows.
fn table<const N: usize>(
    common: &Common,
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
    if_empty: &str,
) -> Result<(), Failed> {
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        hint(common, Some(if_empty.to_owned()));
        return Ok(());
    }
    let mut table = Table::new(&header[..N - 1]);
    let mut ends = vec![header[N - 1].to_owned()];
    for mut row in rows {
        table.add_row(&row[..N - 1]);
        ends.push(std::mem::take(&mut row[N - 1]));
    }
    table.lines().zip(ends).try_for_each(|(start, end)| print_line(format_args!(" {start}  {end}")))
}

/// How long the oldest ready item has waited.
fn oldest_ms(counts: &QueueCounts) -> Option<u64> {
    (counts.ready_since_ms != 0).then(|| now_ms().saturating_sub(counts.ready_since_ms))
}

fn counts_json(counts: &QueueCounts) -> Value {
    let QueueCounts { name, ready, taken, delayed, dead, .. } = counts;
    json!({
        "name": name, "ready": ready, "taken": taken, "delayed": delayed, "dead": dead,
        "oldest_ms": oldest_ms(counts),
    })
}

pub(crate) fn item_json(item: &QueueItem) -> Value {
    let origin = item.origin.as_ref();
    let origin =
        origin.map(|it| json!({"queue": it.queue, "number": it.number, "attempts": it.attempts}));
    let mut map = Map::new();
    map.insert("number".into(), item.number.into());
    map.insert("state".into(), item.state.as_str().into());
    map.insert("attempts".into(), item.attempts.into());
    map.insert("due_ms".into(), Some(item.due_ms).filter(|due| *due != 0).into());
    map.insert("error".into(), item.error.clone().into());
    map.insert("origin".into(), origin.into());
    map.insert("fence".into(), Some(item.fence).filter(|fence| *fence != 0).into());
    item.value.iter().for_each(|value| insert_bytes(&mut map, "value", value));
    map.into()
}
