//! Converts etcd's watch requests to native ones, and native events to etcd's.

use bytes::Bytes;
use quorate_protocol::wire::client::{self as native, EventKind, Limits, Watch, Watched};

use crate::Error;
use crate::messages::{Event, EventType, FilterType, KeyValue, WatchCreateRequest};

/// The watch that a request asks for, or the reason to refuse it.
pub(super) fn watch(
    request: &WatchCreateRequest,
    limits: &Limits,
    progress_ms: u64,
) -> Result<Watch, String> {
    let from_revision =
        u64::try_from(request.start_revision).map_err(|_| Error::COMPACTED.message.into_owned())?;
    let kinds = [(EventKind::Put, FilterType::NoPut), (EventKind::Delete, FilterType::NoDelete)];
    let wanted =
        kinds.into_iter().filter(|(_, filter)| !request.filters.contains(&(*filter as i32)));
    let filters: Vec<EventKind> = wanted.map(|(kind, _)| kind).collect();
    let mut keys = keys(request, limits)?;
    if filters.is_empty() {
        // An empty list of kinds means all kinds, so watch an empty range instead.
        keys = Watched::Range { start: first_key(request), end: first_key(request) };
    }
    let progress_ms = if request.progress_notify { progress_ms } else { 0 };
    Ok(Watch { keys, from_revision, filters, return_previous: request.prev_kv, progress_ms })
}

fn keys(request: &WatchCreateRequest, limits: &Limits) -> Result<Watched, String> {
    // Allow one more byte, so that a range can end just after a key of the greatest length.
    let longest = request.key.len().max(request.range_end.len()) as u64;
    if longest > limits.key_bytes + 1 {
        let limit = limits.key_bytes;
        return Err(format!(
            "the key has {longest} bytes, the limit is {limit} (limits.key_bytes)"
        ));
    }
    let start = first_key(request);
    match &request.range_end[..] {
        [] => Ok(Watched::Key(start)),
        [0] => Ok(Watched::Range { start, end: Bytes::new() }),
        end if *end <= *start => Err("mvcc: watcher range is empty".to_owned()),
        end => Ok(Watched::Range { start, end: Bytes::copy_from_slice(end) }),
    }
}

/// Copies the key, so that the request's buffer can be freed. An empty key means the smallest one.
fn first_key(request: &WatchCreateRequest) -> Bytes {
    Bytes::copy_from_slice(if request.key.is_empty() { &[0] } else { &request.key })
}

/// An error as Go prints it. etcd's clients compare this text to decide on a new login.
pub(super) fn cancel_reason(error: &Error) -> String {
    format!("rpc error: code = {:?} desc = {}", error.code, error.message)
}

/// Converts an event. The event of a deletion has only the key and the revision.
#[must_use]
pub fn event(event: &native::Event) -> Event {
    let entry = KeyValue::from(event.entry.clone());
    let (kind, entry) = match event.kind {
        EventKind::Put => (EventType::Put, entry),
        EventKind::Delete => (EventType::Delete, KeyValue { lease: 0, ..entry }),
    };
    let prev_kv = event.previous.clone().flatten().map(KeyValue::from);
    Event { r#type: kind as i32, kv: Some(entry), prev_kv }
}
