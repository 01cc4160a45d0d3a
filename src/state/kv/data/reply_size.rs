//! The size of the entries in a reply, and its limit for the reply to a write.

use quorate_protocol::wire::client::{ErrorCode, Failure, KeyValue, Success};

/// The estimated size of an entry in a reply, apart from its key and value.
pub(super) const ENTRY_BYTES: usize = 64;

/// The reply to a write may hold this many bytes plus twice the value limit. It must never change.
const ANSWER_BYTES: u64 = 64 << 10;

/// The size limit for the entries in a write's reply. The whole reply is cached for retries.
pub(in crate::kv) fn answer_bytes(value_bytes: u64) -> u64 {
    value_bytes.saturating_mul(2).saturating_add(ANSWER_BYTES)
}

pub(super) fn entry_bytes(entry: &KeyValue) -> u64 {
    (entry.key.len() + entry.value.len() + ENTRY_BYTES) as u64
}

/// The total size of the entries in a result.
pub(in crate::kv) fn success_bytes(success: &Success) -> u64 {
    match success {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter().flatten().map(entry_bytes).sum()
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter().map(entry_bytes).sum()
        }
        Success::Range { entries, .. } => entries.iter().map(entry_bytes).sum(),
        Success::DeleteRange { previous, .. } => previous.iter().flatten().map(entry_bytes).sum(),
        Success::Transaction { results, .. } => results.iter().map(success_bytes).sum(),
        Success::Queue { item, .. } => {
            item.as_ref().map_or(0, |item| (item.payload_bytes() + ENTRY_BYTES) as u64)
        }
        Success::Hello(_)
        | Success::Empty
        | Success::Append { .. }
        | Success::Increment { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Resolved(_)
        | Success::Compact { .. }
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Wait(_)
        | Success::Watch { .. } => 0,
    }
}

pub(in crate::kv) fn answer_too_large(bytes: u64, room: u64) -> Failure {
    let message = format!(
        "the answer would have {bytes} bytes of entries, but there is room for {room}: ask for less"
    );
    Failure::new(ErrorCode::TooLarge, message)
}
