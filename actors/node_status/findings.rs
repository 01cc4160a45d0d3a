//! Collects what the node's checks of itself have found, for the table of alarms.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_core::health::{AlarmInputs, Findings};
use quorate_protocol::store::StoreError;
use quorate_sync::{Current, Published};

use super::NodeStatus;
use crate::runtime::clock::unix_ms;
use crate::runtime::sockets::tls::ends_soon;
use crate::runtime::supervisor;

/// The latest findings.
#[derive(Debug, Default)]
pub struct SharedFindings {
    files_changed: AtomicBool,
    found: Published<Findings>,
}

impl SharedFindings {
    /// Notes that new connections use other certificates or secrets.
    pub(crate) fn note_files_changed(&self) {
        self.files_changed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_files_changed(&self) -> bool {
        self.files_changed.swap(false, Ordering::Relaxed)
    }

    /// Notes why the log could not be read. A start would refuse a damaged file.
    pub(crate) fn note_log_error(&self, error: &StoreError) {
        if let StoreError::Damaged { path, .. } = error {
            self.update(|found| _ = found.damaged_segments.insert(path.clone()));
        }
    }

    pub(crate) fn get(&self) -> Current<Findings> {
        self.found.get()
    }

    /// See [`Published::update`].
    pub(crate) fn update<R>(&self, change: impl FnMut(&mut Findings) -> R) {
        self.found.update(change);
    }
}

impl NodeStatus {
    /// Records what is wrong with the data directory, if anything is.
    pub(crate) fn set_directory(&self, fault: Option<&str>) {
        self.findings.update(|found| found.directory = fault.map(str::to_owned));
        self.shared.set_directory_lost(fault.is_some());
    }

    /// Asks a question about the node's alarms.
    pub(crate) fn with_signs<T>(&self, ask: impl FnOnce(&AlarmInputs<'_>) -> T) -> T {
        let (now, raft) = (self.clock.now(), self.raft());
        let log_bytes = self.space.log_bytes.load(Ordering::Relaxed);
        ask(&AlarmInputs {
            now,
            unix_ms: unix_ms(),
            raft: &raft,
            comparison: &self.shared.comparison,
            lacks_bytes: self.space.lacks_bytes(log_bytes),
            inode_shortage: self.space.inode_shortage(log_bytes),
            is_full: self.shared.applied_summary().summary.size_bytes >= self.shared.quota_bytes(),
            certificate_ends: ends_soon(&self.tls),
            stuck: supervisor::stuck(),
            duplicate: self.peers.duplicates.find(now),
            findings: &self.findings.get(),
        })
    }
}
