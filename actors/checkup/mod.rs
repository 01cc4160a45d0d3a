//! The thread on which a node checks, every second, that it could restart now. It also reloads the
//! certificates and secrets, saves the timeline and its notes, and answers `quorate auth recover`.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::health::Archives;
use quorate_protocol::store::TokenRequest;
use quorate_protocol::types::{Member, Membership, NodeId};

use crate::gateway::Gateway;
use crate::peer::dial::Dialler;
use crate::runtime::tasks;
use crate::settings::Settings;
use crate::view::timeline::{self, Record, Unsaved};

mod recovery;
mod values;

const INTERVAL: Duration = Duration::from_secs(1);
/// How often the progress of known archives is saved.
const ARCHIVES_INTERVAL: Duration = Duration::from_secs(60);

/// Checks a node's files with the same code as at startup. Every call may block.
pub trait Inspector: Send {
    /// Checks the data directory.
    ///
    /// # Errors
    /// If it is not what the node has open, or a start would refuse it.
    fn directory(&self) -> Result<(), String>;

    /// Reads the configuration again, and puts usable certificates and secrets into `settings`.
    fn reload(&self, settings: &Settings, members: &Membership) -> Reloaded;

    /// Takes a request for an admin token, with the id of the user that made it.
    fn take_request(&self) -> Option<(TokenRequest, u32)>;

    /// Answers that request.
    fn answer(&self, request: &TokenRequest, result: Result<(), String>);

    /// Reads the timeline of the node's earlier runs.
    fn load_timeline(&self) -> Vec<Record>;

    /// Saves timeline records. Returns whether the next call must be given all records, as after a
    /// failure.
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
    archives: Archives,
    names: BTreeMap<u64, String>,
}

/// The result of [`Inspector::reload`].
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
    inspector: Box<dyn Inspector>,
    dialler: Dialler,
    /// Whether the previous reload found a fault.
    had_fault: bool,
    /// The alarms that have been logged.
    logged: BTreeMap<String, String>,
    /// Whether the timeline's file must be written anew.
    wants_all_records: bool,
    /// The notes in the node's file, and when it was written.
    saved: (Notes, Instant),
}

/// Starts the thread.
pub(crate) fn start(inspector: Box<dyn Inspector>, dialler: Dialler, gateway: Arc<Gateway>) {
    dialler.view.events.timeline.add_earlier(inspector.load_timeline());
    let logged = BTreeMap::new();
    let mut notes = inspector.load_notes();
    notes.archives = notes.archives.resumed(timeline::unix_ms());
    dialler.view.findings.lock().archives = notes.archives.clone();
    dialler.view.peers.names.lock().clone_from(&notes.names);
    // The first status needs this, or `doctor` could advise replacing the only node with data.
    note_never_met(&dialler);
    let saved = (notes, Instant::now());
    let mut checkup =
        Checkup { inspector, dialler, had_fault: false, logged, wants_all_records: true, saved };
    tasks::spawn_thread("checkup", move || {
        let mut values = values::Values::default();
        loop {
            checkup.examine();
            values.examine(&gateway);
            checkup.log_alarms();
            if let Some((request, user)) = checkup.inspector.take_request() {
                checkup.inspector.answer(&request, recovery::execute(&gateway, &request, user));
            }
            let goes_on = tasks::pause(INTERVAL);
            if !goes_on {
                let node = gateway.view.node();
                gateway.view.events.timeline.add(timeline::NODE, &format!("n{node} is stopping."));
            }
            checkup.save(!goes_on);
            if !goes_on {
                return;
            }
        }
    });
}

/// Lists the voters whose disks this node does not know.
fn note_never_met(Dialler { settings, view, incarnations }: &Dialler) {
    let (_, membership) = view.membership();
    let disks = incarnations.lock().unwrap_or_else(PoisonError::into_inner);
    let is_new = |it: &&Member| {
        it.id != settings.id && membership.votes(it.id) && disks.known(it.id, it.added).is_none()
    };
    view.findings.lock().never_met =
        membership.members.iter().filter(is_new).map(|it| it.id).collect();
}

impl Checkup {
    fn examine(&mut self) {
        let Dialler { settings, view, .. } = &self.dialler;
        view.set_directory(self.inspector.directory().err());
        let (_, membership) = view.membership();
        let Reloaded { fault, listed, has_changed } = self.inspector.reload(settings, &membership);
        if has_changed {
            view.findings.note_files_changed();
        }
        note_never_met(&self.dialler);
        // While files are being replaced, they may not match each other for a moment.
        let is_repeated = std::mem::replace(&mut self.had_fault, fault.is_some());
        let mut found = view.findings.lock();
        found.restart = fault.filter(|_| is_repeated);
        found.listed = listed;
    }

    /// Saves nothing if space is short (the log needs it), or if the directory was lost or replaced.
    fn save(&mut self, is_last_time: bool) {
        let view = &self.dialler.view;
        let is_short = view.with_signs(|it| it.lacks_bytes || it.inode_shortage.is_some());
        if is_short || view.shared.is_directory_lost() {
            return;
        }
        let records = view.events.timeline.take_unsaved(self.wants_all_records);
        self.wants_all_records = self.inspector.save_timeline(records);
        let archives = view.findings.lock().archives.clone();
        let notes = Notes { archives, names: view.peers.names.lock().clone() };
        let (saved, at) = &self.saved;
        let is_news = notes.archives.ids() != saved.archives.ids() || notes.names != saved.names;
        let is_due = is_last_time || is_news || at.elapsed() > ARCHIVES_INTERVAL;
        if is_due && notes != *saved && self.inspector.save_notes(&notes) {
            self.saved = (notes, Instant::now());
        }
    }

    fn log_alarms(&mut self) {
        let causes = self.dialler.view.with_signs(|signs| signs.causes());
        for (alarm, cause) in causes.iter().filter(|(it, _)| !self.logged.contains_key(*it)) {
            log::warn!("alarm: {alarm}: this node {cause}");
        }
        for alarm in self.logged.keys().filter(|alarm| !causes.contains_key(*alarm)) {
            log::info!("alarm: {alarm} has ended");
        }
        self.logged = causes;
    }
}
