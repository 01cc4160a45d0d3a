//! The thread on which a node checks, every second, that it could restart now. It also reloads the
//! certificates and secrets, saves the timeline and its notes, and answers `quorate auth recover`.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use quorate_core::compare::Copies;
use quorate_core::health::Archives;
use quorate_protocol::store::TokenRequest;
use quorate_protocol::types::{Membership, NodeId};
use tokio::sync::oneshot;

use crate::gateway::Gateway;
use crate::monitoring::events::timeline::{Earlier, Unsaved};
use crate::runtime::clock::unix_ms;
use crate::runtime::log_target;
use crate::runtime::tasks;
use crate::shared::settings::Settings;

mod damaged_values;
mod token_recovery;
mod token_shares;

const INTERVAL: Duration = Duration::from_secs(1);
/// How often the progress of known archives is saved.
const ARCHIVES_INTERVAL: Duration = Duration::from_secs(60);

/// Checks a node's files with the same code as at startup. Every call may block.
pub trait NodeFiles: Send {
    /// Checks the data directory.
    ///
    /// # Errors
    /// If it is not what the node has open, or a start would refuse it.
    fn directory(&self) -> Result<(), String>;

    /// Whether the data directory has this file.
    fn has_file(&self, path: &str) -> bool;

    /// Reads the configuration again, and puts usable certificates and secrets into `settings`.
    fn reload(&self, settings: &Settings, members: &Membership) -> Reloaded;

    /// Takes a request for an admin token, with the id of the user that made it.
    fn take_request(&self) -> Option<(TokenRequest, u32)>;

    /// Answers that request.
    fn answer(&self, request: &TokenRequest, result: Result<(), String>);

    /// Reads the timeline of the node's earlier runs.
    fn load_timeline(&self) -> Earlier;

    /// Saves timeline records, and notes that the node still runs. Returns whether the next call must
    /// be given all records, as after a failure.
    fn save_timeline(&self, records: Unsaved) -> bool;

    /// Reads the notes that the node saved in its earlier runs.
    fn load_notes(&self) -> Notes;

    /// Saves the notes. Returns whether that succeeded.
    fn save_notes(&self, notes: &Notes) -> bool;
}

/// What a node has heard from others and keeps across a restart, although no data depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The continuous backups.
    pub archives: Archives,
    /// The names that the membership lacks, because an older version leads.
    names: BTreeMap<NodeId, String>,
    copies: Copies,
}

/// The result of [`NodeFiles::reload`].
#[derive(Debug, Default)]
pub struct Reloaded {
    /// Why the node would fail to start if it were restarted.
    pub fault: Option<String>,
    /// The nodes in the configuration.
    pub listed: Vec<NodeId>,
    /// Whether new connections use other certificates or secrets than before.
    pub has_changed: bool,
}

struct Checkup {
    node_files: Box<dyn NodeFiles>,
    gateway: Arc<Gateway>,
    /// Whether the previous reload found a fault.
    had_fault: bool,
    /// The alarms that have been logged.
    logged: BTreeMap<String, String>,
    /// Whether the timeline's file must be written anew.
    wants_all_records: bool,
    /// The notes in the node's file, and when it was written.
    saved: (Notes, Instant),
}

/// Ends the thread. It answers after it has saved for the last time.
pub(crate) type Finish = mpsc::Sender<oneshot::Sender<()>>;

/// Starts the thread.
pub(crate) fn start(node_files: Box<dyn NodeFiles>, gateway: Arc<Gateway>) -> Finish {
    let logged = BTreeMap::new();
    let mut notes = node_files.load_notes();
    notes.archives = notes.archives.resumed(unix_ms());
    gateway.view.findings.update(|found| found.archives.clone_from(&notes.archives));
    for (id, name) in notes.names.iter().filter(|(id, _)| **id != gateway.settings.id) {
        gateway.view.shared.names.learn(*id, Some(name.as_bytes()));
    }
    gateway.view.shared.comparison.resume_copies(&notes.copies);
    let saved = (notes, Instant::now());
    let checkup =
        Checkup { node_files, gateway, had_fault: false, logged, wants_all_records: true, saved };
    let (finish, finishes) = mpsc::channel();
    tasks::spawn_thread("checkup", move || checkup.run(&finishes));
    finish
}

impl Checkup {
    fn run(mut self, finishes: &mpsc::Receiver<oneshot::Sender<()>>) {
        let mut values = damaged_values::Values::default();
        while tasks::goes_on() {
            self.examine();
            self.save(false);
            values.examine(&self.gateway);
            token_shares::examine(&self.gateway);
            self.log_alarms();
            if let Some((request, user)) = self.node_files.take_request() {
                self.node_files
                    .answer(&request, token_recovery::execute(&self.gateway, &request, user));
            }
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

    fn examine(&mut self) {
        let Gateway { settings, view, .. } = &*self.gateway;
        view.set_directory(self.node_files.directory().err().as_deref());
        let (_, membership) = view.membership();
        let Reloaded { fault, listed, has_changed } = self.node_files.reload(settings, &membership);
        if has_changed {
            view.findings.note_files_changed();
        }
        // While files are being replaced, they may not match each other for a moment.
        let is_repeated = std::mem::replace(&mut self.had_fault, fault.is_some());
        let mut trimmed = view.findings.get().damaged_segments.clone();
        trimmed.retain(|path| !self.node_files.has_file(path));
        view.findings.update(|found| {
            found.damaged_segments.retain(|path| !trimmed.contains(path));
            found.restart = fault.clone().filter(|_| is_repeated);
            found.listed.clone_from(&listed);
        });
    }

    /// Saves nothing if the directory was lost or replaced. While space is short, the log needs it, so
    /// the records wait for the node's stop.
    fn save(&mut self, is_last_time: bool) {
        let view = &self.gateway.view;
        if view.shared.is_directory_lost() {
            return;
        }
        if !is_last_time && view.with_signs(|it| it.lacks_bytes || it.inode_shortage.is_some()) {
            self.wants_all_records |= self.node_files.save_timeline(Unsaved::More(Vec::new()));
            return;
        }
        let records = view.observer.take_unsaved(self.wants_all_records, INTERVAL);
        self.wants_all_records = records.is_none_or(|it| self.node_files.save_timeline(it));
        let archives = view.findings.get().archives.clone();
        let notes = Notes {
            archives,
            names: view.shared.names.unrecorded(&view.raft().membership),
            copies: view.shared.comparison.copies(),
        };
        let (saved, at) = &self.saved;
        let is_news = notes.archives.ids() != saved.archives.ids()
            || notes.names != saved.names
            || notes.copies != saved.copies;
        let is_due = is_last_time || is_news || at.elapsed() > ARCHIVES_INTERVAL;
        if is_due && notes != *saved && self.node_files.save_notes(&notes) {
            self.saved = (notes, Instant::now());
        }
    }

    fn log_alarms(&mut self) {
        let causes = self.gateway.view.with_signs(|signs| signs.causes());
        for (alarm, cause) in causes.iter().filter(|(it, _)| !self.logged.contains_key(*it)) {
            log::warn!(target: log_target::HOUSEKEEPING, "alarm: {alarm}: this node {cause}");
        }
        for alarm in self.logged.keys().filter(|alarm| !causes.contains_key(*alarm)) {
            log::info!(target: log_target::HOUSEKEEPING, "alarm: {alarm} has ended");
        }
        self.logged = causes;
    }
}
