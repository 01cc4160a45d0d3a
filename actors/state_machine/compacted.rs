//! Logs which setting helps when clients ask for revisions that are gone. etcd's clients match the
//! text of that error, so the error itself cannot name the setting.

use quorate_core::wire::client::{ErrorCode, Failure};

use crate::shared::repeated::Repeated;

/// Logs at most one line a minute.
#[derive(Default)]
pub(super) struct CompactedLog(Repeated);

impl CompactedLog {
    /// Logs a failure if it is `compacted` and a line is due.
    pub(super) fn note(&mut self, failure: &Failure) {
        if failure.code == ErrorCode::Compacted && self.0.is_due("compacted") {
            log::warn!(
                "history: a client was refused ({}); unless the history was compacted on purpose, \
                 raise storage.history_bytes",
                failure.message
            );
        }
    }
}
