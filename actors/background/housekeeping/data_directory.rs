//! Checks that the data directory is still the node's own, and saves the event log and the notes
//! there. These jobs share a thread, because each write must directly follow a check: nothing may
//! be saved into a directory that was replaced.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::INTERVAL;
use super::damaged_values::Values;
use super::node_files::{NodeFiles, Notes};
use crate::applied_state::SharedState;
use crate::events::event_log::Unsaved;
use crate::node_status::NodeStatus;
use crate::runtime::clock::unix_ms;
use crate::runtime::tasks;

/// How often the progress of known archives is saved.
const ARCHIVES_INTERVAL: Duration = Duration::from_secs(60);

struct DataDirectory {
    files: Arc<dyn NodeFiles>,
    node_status: Arc<NodeStatus>,
    /// Whether the event log's file must be written anew.
    wants_all_records: bool,
    /// The notes in the node's file, and when it was written.
    saved: (Notes, Instant),
}

/// Ends the thread. It answers after it has saved for the last time.
pub(crate) type Finish = mpsc::Sender<oneshot::Sender<()>>;

/// Starts the thread.
pub(super) fn start(
    files: Arc<dyn NodeFiles>,
    node_status: Arc<NodeStatus>,
    state: Arc<SharedState>,
) -> Finish {
    let mut notes = files.load_notes();
    notes.archives = notes.archives.resumed(unix_ms());
    node_status.findings.update(|found| found.archives.clone_from(&notes.archives));
    node_status.shared.comparison.resume_copies(&notes.copies);
    let saved = (notes, Instant::now());
    let directory = DataDirectory { files, node_status, wants_all_records: true, saved };
    let (finish, finishes) = mpsc::channel();
    tasks::spawn_thread("checkup", move || directory.run(&state, &finishes));
    finish
}

impl DataDirectory {
    fn run(mut self, state: &SharedState, finishes: &mpsc::Receiver<oneshot::Sender<()>>) {
        let mut values = Values::default();
        while tasks::goes_on() {
            self.examine();
            self.save(false);
            values.examine(&self.node_status, state);
            match finishes.recv_timeout(INTERVAL) {
                Ok(done) => {
                    self.save(true);
                    let _ = done.send(());
                    return;
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn examine(&self) {
        let node_status = &self.node_status;
        node_status.set_directory(self.files.directory().err().as_deref());
        let mut trimmed = node_status.findings.get().damaged_segments.clone();
        trimmed.retain(|path| !self.files.has_file(path));
        node_status.findings.update(|found| {
            found.damaged_segments.retain(|path| !trimmed.contains(path));
        });
    }

    /// Saves nothing if the directory was lost or replaced. While space is short, the log needs it, so
    /// the records wait for the node's stop.
    fn save(&mut self, is_last_time: bool) {
        let node_status = &self.node_status;
        if node_status.shared.is_directory_lost() {
            return;
        }
        if !is_last_time
            && node_status.with_signs(|it| it.lacks_bytes || it.inode_shortage.is_some())
        {
            self.wants_all_records |= self.files.save_event_log(Unsaved::More(Vec::new()));
            return;
        }
        let records = node_status.event_store.take_unsaved(self.wants_all_records, INTERVAL);
        self.wants_all_records = records.is_none_or(|it| self.files.save_event_log(it));
        let archives = node_status.findings.get().archives.clone();
        let notes = Notes { archives, copies: node_status.shared.comparison.copies() };
        let (saved, at) = &self.saved;
        let is_news =
            notes.archives.outline() != saved.archives.outline() || notes.copies != saved.copies;
        let is_due = is_last_time || is_news || at.elapsed() > ARCHIVES_INTERVAL;
        if is_due && notes != *saved && self.files.save_notes(&notes) {
            self.saved = (notes, Instant::now());
        }
    }
}
