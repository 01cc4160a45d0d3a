//! Operations as text: one line each.

use std::fmt::Write;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Expect, KeyValue, Op, Success};

use super::Operation;
use super::model::State;

/// The longest piece of a value that is shown, in bytes.
const SHOWN_BYTES: usize = 24;

/// One operation, in one line.
pub(super) fn line(operation: &Operation) -> String {
    format!("{}  {}", call(operation), times(operation))
}

/// A key or value as text, cut in front if it is long: appended values differ at their ends.
pub(super) fn text(bytes: &Bytes) -> String {
    let cut = bytes.len().saturating_sub(SHOWN_BYTES);
    let tail = bytes.slice(cut..).escape_ascii().to_string();
    if cut == 0 { format!("\"{tail}\"") } else { format!("\"…{tail}\" ({} bytes)", bytes.len()) }
}

/// Describes a key's state.
pub(super) fn state(state: &State) -> String {
    match state {
        Some(entry) => format!("{} at version {}", text(&entry.value), entry.version),
        None => "nil".to_owned(),
    }
}

/// `client 1  put "a"`, `client 2  get -> nil`.
fn call(operation: &Operation) -> String {
    let mut line = format!("client {:<3} {}", operation.client, asked(&operation.op));
    if let Some(Outcome::Done(success)) = &operation.outcome {
        line += &success_words(success);
    }
    line
}

/// `1.000 ms .. 2.100 ms  ok`.
fn times(operation: &Operation) -> String {
    let outcome = match &operation.outcome {
        Some(Outcome::Done(_)) => "ok",
        Some(Outcome::NotExecuted(_) | Outcome::Unreachable { .. }) => "not executed",
        Some(Outcome::Unknown { .. }) => "unknown",
        None => "pending",
    };
    let ended = operation.ended.map_or("end".to_owned(), ms);
    format!("{} .. {ended}  {outcome}", ms(operation.invoked))
}

fn ms(moment_us: u64) -> String {
    format!("{}.{:03} ms", moment_us / 1_000, moment_us % 1_000)
}

fn asked(op: &Op) -> String {
    match op {
        Op::Put(put) => format!("put {}", text(&put.value)),
        Op::Append(append) => format!("append {}", text(&append.value)),
        Op::CompareAndSwap(swap) => {
            let expect = match &swap.expect {
                Expect::Absent => "nil".to_owned(),
                Expect::Value(value) => text(value),
                Expect::ModRevision(revision) => format!("revision {revision}"),
            };
            let value = swap.value.as_ref().map_or("nil".to_owned(), text);
            format!("compare_and_swap {expect} by {value}")
        }
        Op::Increment(increment) => format!("increment by {}", increment.by),
        _ => op.name().to_owned(),
    }
}

fn success_words(success: &Success) -> String {
    match success {
        Success::Put { previous, .. } => before(previous.as_ref()),
        Success::Append { length, .. } => format!(" -> length {length}"),
        Success::Get { entry, .. } => format!(" -> {}", shown(entry.as_ref())),
        Success::Delete { deleted, previous, .. } => {
            format!(" -> deleted {deleted}{}", before(previous.as_ref()))
        }
        Success::CompareAndSwap { swapped, entry, .. } => {
            let found = if *swapped { "swapped, now" } else { "refused, found" };
            format!(" -> {found} {}", shown(entry.as_ref()))
        }
        Success::Increment { number, .. } => format!(" -> {number}"),
        Success::Hello(_)
        | Success::Empty
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Range { .. }
        | Success::DeleteRange { .. }
        | Success::Transaction { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Resolved(_)
        | Success::Compact { .. }
        | Success::Queue { .. }
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Wait(_)
        | Success::Watch { .. } => " -> another operation's answer".to_owned(),
    }
}

fn before(previous: Option<&Option<KeyValue>>) -> String {
    previous.map_or(String::new(), |entry| format!(", before {}", shown(entry.as_ref())))
}

fn shown(entry: Option<&KeyValue>) -> String {
    let Some(entry) = entry else { return "nil".to_owned() };
    let mut shown = text(&entry.value);
    let _ = write!(shown, " v{}", entry.version);
    shown
}
