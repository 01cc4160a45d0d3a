//! The thread that looks after the state's integrity. It slowly reads the state, its files and the log
//! again, does the disk's part of a [quarantine](quorate_core::corruption_check), and rebuilds a
//! damaged state.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::corruption_check::QuarantineState;
use quorate_core::wal::ScrubStep;
use quorate_protocol::store::Scrubbed;
use quorate_protocol::types::Index;

use crate::events::event_log;
use crate::gateway::forward::local::Local;
use crate::node_status::NodeStatus;
use crate::runtime::tasks;

mod passes;
mod quarantine;
mod rebuild;

const INTERVAL: Duration = Duration::from_secs(1);

/// The files that this thread uses. Every call may block.
pub trait StateFiles: Send {
    /// The stored quarantine state; `None` if its file is missing.
    fn quarantine_state(&self) -> Option<QuarantineState>;

    /// Stores the quarantine state durably.
    ///
    /// # Errors
    /// Any I/O error.
    fn save_quarantine_state(&self, quarantine_state: &QuarantineState) -> io::Result<()>;

    /// Keeps the backup of a wrong state, and returns its path.
    ///
    /// # Errors
    /// Any I/O error, also one among `pieces`.
    fn set_aside(
        &self,
        applied: Index,
        pieces: &mut dyn Iterator<Item = io::Result<Bytes>>,
    ) -> io::Result<PathBuf>;

    /// Makes the next reads of large values come from the disk.
    fn forget_cached_values(&self);

    /// Checks a little more of the checkpoint.
    fn scrub_checkpoint(&mut self) -> Scrubbed;

    /// Checks a little more of the log.
    fn scrub_log(&mut self) -> ScrubStep;
}

/// Starts the thread.
pub(crate) fn start(mut files: Box<dyn StateFiles>, local: Local) {
    tasks::spawn_thread("scrub", move || {
        let node_status = &local.node_status;
        node_status.scrub.register_this_thread();
        let mut writer = quarantine::QuarantineWriter::new(&*files);
        let mut passes = passes::Passes::new();
        let mut rebuilder = rebuild::Rebuilder::default();
        while tasks::goes_on() {
            rebuilder.follow(&local);
            writer.follow(&*files, &local);
            if node_status.shared.require_state().is_ok() {
                passes.work(&mut *files, &local);
            } else {
                passes = passes::Passes::new();
            }
            std::thread::park_timeout(INTERVAL);
        }
        writer.save(&*files, node_status);
    });
}

/// Reports a finding or its cure at once. A small state is cured before the alarms are next looked at.
fn announce(node_status: &NodeStatus, what: &str) {
    log::warn!("state: this node {what}");
    node_status.event_store.record(event_log::ALARM, format!("n{} {what}.", node_status.node()));
}
