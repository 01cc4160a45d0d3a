//! Encodes the operations on queues, and their replies.

use bytes::{BufMut, BytesMut};
use serde::Serialize;

use super::{binary, count, flag, place, text, uint, uint_unless_0};
use crate::wire::client::{QueueAction, QueueItem, QueueItems, QueueOp, Queues, Retries};
use crate::wire::pack;

pub(super) fn put_op(out: &mut BytesMut, QueueOp { queue, action }: &QueueOp) {
    let mut begin = |more: usize| {
        pack::map(out, 1 + more);
        text(out, "queue", queue);
    };
    match action {
        QueueAction::Put { value, delay_ms } => {
            begin(1 + count([*delay_ms != 0]));
            binary(out, "value", value);
            uint_unless_0(out, "delay_ms", *delay_ms);
        }
        QueueAction::Take { ttl_ms, retries } => {
            let ttl_ms = Some(*ttl_ms).filter(|ttl_ms| *ttl_ms != QueueOp::DEFAULT_TTL_MS);
            begin(count([ttl_ms.is_some()]) + retries_count(retries));
            optional_uint(out, "ttl_ms", ttl_ms);
            put_retries(out, retries);
        }
        QueueAction::Acknowledge { number, fence } => {
            begin(2);
            uint(out, "number", *number);
            uint(out, "fence", *fence);
        }
        QueueAction::GiveBack { number, fence, error, untried, retries } => {
            begin(2 + count([error.is_some(), *untried]) + retries_count(retries));
            uint(out, "number", *number);
            uint(out, "fence", *fence);
            optional_text(out, "error", error.as_deref());
            flag(out, "untried", *untried);
            put_retries(out, retries);
        }
        QueueAction::Retry { number, to } => {
            begin(1 + count([to.is_some()]));
            uint(out, "number", *number);
            optional_text(out, "to", to.as_deref());
        }
        QueueAction::Remove { number, force } => {
            begin(1 + count([*force]));
            uint(out, "number", *number);
            flag(out, "force", *force);
        }
    }
}

fn retries_count(retries: &Retries) -> usize {
    count([retries.delay_ms.is_some(), retries.max_attempts.is_some(), retries.dead.is_some()])
}

fn put_retries(out: &mut BytesMut, retries: &Retries) {
    optional_uint(out, "retry_delay_ms", retries.delay_ms);
    optional_uint(out, "max_attempts", retries.max_attempts);
    optional_text(out, "dead", retries.dead.as_deref());
}

pub(super) fn put_queues(out: &mut BytesMut, queues: &Queues) {
    match queues {
        Queues::Named(queue) => {
            pack::map(out, 1);
            text(out, "queue", queue);
        }
        Queues::Page { prefix, after } => {
            let prefix = Some(prefix.as_str()).filter(|prefix| !prefix.is_empty());
            pack::map(out, count([prefix.is_some(), after.is_some()]));
            optional_text(out, "prefix", prefix);
            optional_text(out, "after", after.as_deref());
        }
    }
}

pub(super) fn put_items(out: &mut BytesMut, items: &QueueItems) {
    let QueueItems { queue, state, after, limit, values } = items;
    pack::map(out, 1 + count([state.is_some(), *after != 0, *limit != 0, *values]));
    text(out, "queue", queue);
    optional_text(out, "state", state.map(|state| state.as_str()));
    uint_unless_0(out, "after", *after);
    uint_unless_0(out, "limit", *limit);
    flag(out, "values", *values);
}

/// Writes the result of a write to a queue. `at` is its revision and its index.
pub(super) fn put_written(
    out: &mut BytesMut,
    at: (u64, u64),
    item: Option<&QueueItem>,
    dead: u64,
    more: bool,
) {
    place(out, 1 + count([dead != 0, more]), at.0, at.1);
    uint_unless_0(out, "dead", dead);
    flag(out, "more", more);
    pack::text(out, "item");
    put_named(out, &item);
}

/// Writes a page of queues or of items. `at` is its revision and its index.
pub(super) fn put_page(
    out: &mut BytesMut,
    at: (u64, u64),
    name: &str,
    rows: &impl Serialize,
    more: bool,
) {
    place(out, 2, at.0, at.1);
    pack::text(out, "more");
    pack::boolean(out, more);
    pack::text(out, name);
    put_named(out, rows);
}

/// Appends an item as replies have it.
pub fn encode_queue_item(out: &mut BytesMut, item: &QueueItem) {
    put_named(out, item);
}

fn put_named(out: &mut BytesMut, value: &impl Serialize) {
    rmp_serde::encode::write_named(&mut out.writer(), value)
        .expect("writes into memory cannot fail");
}

fn optional_uint(out: &mut BytesMut, name: &str, number: Option<u64>) {
    number.into_iter().for_each(|number| uint(out, name, number));
}

fn optional_text(out: &mut BytesMut, name: &str, value: Option<&str>) {
    value.into_iter().for_each(|value| text(out, name, value));
}
