//! Traces requests through a node.

use quorate_core::kv::Command;
use quorate_core::types::{Entry, Payload};

/// Logs a trace line for an entry that carries a client's write. The request can then be followed
/// through every node's log by its session and id.
pub(crate) fn trace(what: &str, entry: &Entry) {
    if log::log_enabled!(log::Level::Trace)
        && let Payload::Command(bytes) = &entry.payload
        && let Ok(Command::Write { session, id, .. }) = Command::decode(bytes)
    {
        log::trace!("request {session}:{id} {what} at index {}, term {}", entry.index, entry.term);
    }
}
