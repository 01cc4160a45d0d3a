//! Describes queues and their items as JSON.

use std::fmt::Write;

use quorate_actors::gateway::answer::Body;
use quorate_protocol::wire::client::{QueueCounts, QueueItem};
use serde_json::json;

use super::pages::text_or_base64;

pub(super) fn counts(counts: &QueueCounts) -> Body {
    let mut out = Body::default();
    write_counts(counts, &mut out);
    out
}

pub(super) fn queues(all: Vec<QueueCounts>, revision: u64, more: bool) -> Body {
    let mut out = Body::default();
    out.owns(all.iter().map(|counts| counts.name.len()).sum());
    page(out, ("queues", all), write_counts, revision, more)
}

pub(super) fn items(all: Vec<QueueItem>, revision: u64, more: bool) -> Body {
    let mut out = Body::default();
    for item in &all {
        let origin_bytes = item.origin.as_ref().map_or(0, |origin| origin.queue.len());
        out.owns(item.error.as_ref().map_or(0, String::len) + origin_bytes);
        out.keeps(item.value.as_deref().unwrap_or_default());
    }
    page(out, ("items", all), write_item, revision, more)
}

/// The reply to a write.
pub(super) fn written(item: Option<&QueueItem>, revision: u64, more: bool) -> Body {
    let mut out = Body::default();
    out.put(r#"{"item":"#);
    match item {
        Some(item) => write_item(item, &mut out),
        None => out.put("null"),
    }
    let _ = write!(out.encoded, r#","more":{more},"revision":{revision}}}"#);
    out
}

fn page<T: Send + 'static>(
    mut out: Body,
    (name, all): (&str, Vec<T>),
    write: fn(&T, &mut Body),
    revision: u64,
    more: bool,
) -> Body {
    let row = move |position: usize, it: &T, out: &mut Body| {
        out.put(if position == 0 { "" } else { "," });
        write(it, out);
    };
    let _ = write!(out.encoded, r#"{{"{name}":["#);
    out.owns(all.capacity() * size_of::<T>());
    let length = Body::measure(all.iter().enumerate(), |(at, it), out| row(at, it, out));
    out.list(all.into_iter().enumerate(), length, move |(at, it), out| row(at, &it, out));
    let _ = write!(out.encoded, r#"],"more":{more},"revision":{revision}}}"#);
    out
}

fn write_counts(counts: &QueueCounts, out: &mut Body) {
    let QueueCounts { name, ready, taken, delayed, dead, ready_since_ms } = counts;
    let row = json!({
        "name": name, "ready": ready, "taken": taken, "delayed": delayed, "dead": dead,
        "ready_since_ms": unless_zero(*ready_since_ms),
    });
    out.put(row.to_string());
}

fn write_item(item: &QueueItem, out: &mut Body) {
    let origin = item.origin.as_ref();
    let origin =
        origin.map(|it| json!({"queue": it.queue, "number": it.number, "attempts": it.attempts}));
    let fields = json!({
        "number": item.number, "state": item.state.as_str(), "attempts": item.attempts,
        "due_ms": unless_zero(item.due_ms), "fence": unless_zero(item.fence), "error": item.error,
        "origin": origin,
    });
    out.put(fields.to_string().strip_suffix('}').expect("it is an object"));
    if let Some(value) = &item.value {
        text_or_base64("value", value, out);
    }
    out.put("}");
}

fn unless_zero(number: u64) -> Option<u64> {
    (number != 0).then_some(number)
}
