//! Records events for the web UI and the event log, including the ones that the core has no notes
//! for: when a node was last heard, when it came back, and when this process was paused. Raft never
//! reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::full_store::way_out;
use quorate_core::replica::Shared;
use quorate_protocol::types::{Moment, NodeId};
use quorate_protocol::wire::client::DISK_HANGS;
use quorate_raft::{Message, Note, RoleKind, Status, StepDownReason};
use quorate_state::kv::in_words;

use super::NodeParts;
use crate::events::describe::sentence;
use crate::events::{Event, EventKind, event_log};
use crate::node_status::event_store_handle::EventStore;
use crate::runtime::clock::Clock;
use crate::runtime::logging::Repeated;

/// A longer gap between two ticks means that the process did not run.
const STANDSTILL: Duration = Duration::from_millis(500);
/// A follower counts as missing after this many election timeouts. Shorter gaps are common under
/// load.
const MISSED_TIMEOUTS: u32 = 4;

pub(crate) struct EventRecorder {
    clock: Clock,
    shared: Arc<Shared>,
    event_store: EventStore,
    /// The last other node that this node followed, and when it was last heard as the leader.
    leader: Option<(NodeId, Moment)>,
    /// On a leader, when a quorum was last heard.
    quorum_heard: Option<Moment>,
    followers: BTreeMap<NodeId, Contact>,
    last_tick: Option<Moment>,
    /// Whether the hanging disk has been logged.
    disk_hangs: bool,
    /// The quota that was logged last, and whether it was logged as reached.
    quota: (u64, bool),
    /// The recent notes about faulty peers, which Raft repeats for each of their messages.
    complaints: Repeated,
}

#[derive(Clone, Copy)]
enum Contact {
    /// No answer since this node began to lead.
    Awaited(Moment),
    Heard(Moment),
    Missed(Moment),
}

impl EventRecorder {
    pub(crate) fn new(parts: &NodeParts, version: &str) -> Self {
        let start = Event::about(EventKind::Starts, NodeId(0));
        parts.event_store.add_event(Event { at: parts.clock.now().0, ..start });
        parts.event_store.record(event_log::NODE, event_log::started(parts.shared.node(), version));
        Self {
            quota: (parts.shared.capacities().own().quota_bytes, false),
            clock: parts.clock,
            shared: Arc::clone(&parts.shared),
            event_store: parts.event_store.clone(),
            leader: None,
            quorum_heard: None,
            followers: BTreeMap::new(),
            last_tick: None,
            disk_hangs: false,
            complaints: Repeated::default(),
        }
    }

    pub(crate) fn received(&mut self, from: NodeId, messages: &[Message]) {
        let now = self.clock.now();
        let is_leader = self.leader.is_some_and(|(leader, _)| leader == from);
        for message in messages {
            match message {
                Message::AppendEntries { .. }
                | Message::Heartbeat { .. }
                | Message::FastHeartbeat { .. }
                    if is_leader =>
                {
                    self.leader = Some((from, now));
                }
                Message::HeartbeatReply { .. } | Message::AppendEntriesReply { .. } => {
                    self.answered(from, now);
                }
                Message::TimeoutNow { .. } => self.add(EventKind::TakesOver, from, None),
                _ => {}
            }
        }
    }

    fn answered(&mut self, follower: NodeId, now: Moment) {
        match self.followers.insert(follower, Contact::Heard(now)) {
            Some(Contact::Heard(_)) => {}
            Some(Contact::Missed(since)) => self.add(EventKind::Hears, follower, Some(since)),
            Some(Contact::Awaited(_)) | None => self.add(EventKind::Hears, follower, None),
        }
    }

    pub(crate) fn lost(&mut self, peer: NodeId) {
        let missed = Contact::Missed(self.clock.now());
        let before = self.followers.get_mut(&peer).map(|it| std::mem::replace(it, missed));
        if matches!(before, Some(Contact::Heard(_))) {
            let text = sentence(&[self.shared.node().0], &Event::about(EventKind::Lost, peer));
            self.event_store.record(event_log::NODE, text);
        }
        self.add(EventKind::Lost, peer, None);
    }

    pub(crate) fn tick(&mut self, now: Moment, status: &Status) {
        let before = self.last_tick.replace(now).unwrap_or(now);
        if now.since(before) > STANDSTILL.max(status.election_timeout) {
            self.add(EventKind::StoodStill, NodeId(0), Some(before));
            // This node was paused, so the followers are not to blame for the silence.
            self.followers.retain(|_, contact| matches!(contact, Contact::Missed(_)));
        }
        self.log_disk(status.disk_hangs(now) && !self.shared.is_directory_lost());
        self.log_quota();
        if status.role != RoleKind::Leader {
            return;
        }
        self.quorum_heard = status.leader_contact.map(|contact| contact.min(now));
        for follower in &status.followers {
            let contact = self.followers.entry(follower.id).or_insert(Contact::Awaited(now));
            if let Contact::Awaited(since) | Contact::Heard(since) = *contact
                && now.since(since) > status.election_timeout * MISSED_TIMEOUTS
            {
                *contact = Contact::Missed(since);
                self.add(EventKind::Misses, follower.id, Some(since));
            }
        }
    }

    fn log_quota(&mut self) {
        let account = self.shared.applied_summary().summary.account;
        let size = account.total();
        let quota = self.shared.quota_bytes();
        let (logged_quota, is_full) = &mut self.quota;
        if std::mem::replace(logged_quota, quota) != quota {
            log::info!("quota: {}, the lowest of the members", in_words(quota));
        }
        // A store may cross its quota with every write, so the recovery is logged only once there
        // is some room.
        if !*is_full && size >= quota {
            *is_full = true;
            log::warn!(
                "quota: the store has {} of data, and its quota is {} (storage.quota_bytes): writes \
                 that add data are refused. To get below the quota, {}; or raise the quota",
                in_words(size),
                in_words(quota),
                way_out(account.parts())
            );
        } else if *is_full && size < quota - quota / 32 {
            *is_full = false;
            log::info!("quota: the store is below its quota again");
        }
    }

    /// Logs when the disk begins or ceases to hang. The thread that logs the other alarms cannot do
    /// this, because it reads files and may hang too.
    fn log_disk(&mut self, hangs: bool) {
        match (std::mem::replace(&mut self.disk_hangs, hangs), hangs) {
            (false, true) => log::warn!(
                "alarm: {DISK_HANGS}: this node has waited for its disk for more than a second: look \
                 at that disk"
            ),
            (true, false) => log::info!("alarm: {DISK_HANGS} has ended"),
            (false, false) | (true, true) => {}
        }
    }

    /// Records a note of the core, together with what this node knew at the time.
    pub(crate) fn note(&mut self, note: &Note) {
        if matches!(note, Note::Dropped { .. }) && !self.complaints.is_due(&note.to_string()) {
            return;
        }
        log_note(note);
        let now = self.clock.now();
        let mut event = Event::of(note);
        match note {
            Note::Follows { leader: Some(leader), .. } => self.leader = Some((*leader, now)),
            Note::Leads { .. } => {
                self.leader = None;
                self.quorum_heard = Some(now);
                self.followers.clear();
            }
            Note::SteppedDown { why: StepDownReason::NoQuorum, .. } => {
                event.since = self.quorum_heard.map(|heard| heard.0);
            }
            _ => {}
        }
        if event.what.is_about_votes() {
            let status = self.shared.status();
            event.since = self.leader.map(|(_, heard)| heard.0);
            event.last_index = Some(status.last_index.0);
            event.count = Some(status.membership.voters().count() as u64);
        }
        self.record(Event { at: now.0, ..event });
    }

    /// Records an event. Only some events also go into the event log, because followers would
    /// repeat what the leader records.
    fn record(&self, event: Event) {
        let kind = match event.what {
            EventKind::Leads | EventKind::StepsDown | EventKind::HandsOver => {
                Some(event_log::ELECTION)
            }
            EventKind::Members if self.shared.leads() => Some(event_log::MEMBERS),
            EventKind::Misses | EventKind::StoodStill | EventKind::InstalledSnapshot => {
                Some(event_log::NODE)
            }
            EventKind::Hears if event.since.is_some() => Some(event_log::NODE),
            _ => None,
        };
        if let Some(kind) = kind {
            self.event_store.record(kind, sentence(&[self.shared.node().0], &event));
        }
        self.event_store.add_event(event);
    }

    fn add(&self, what: EventKind, other: NodeId, since: Option<Moment>) {
        // A version that does not know the kind shows its name followed by `why`.
        let why = if other == NodeId(0) { String::new() } else { format!("n{other}") };
        let event = Event { since: since.map(|since| since.0), why, ..Event::about(what, other) };
        self.record(Event { at: self.clock.now().0, ..event });
    }
}

/// Logs a note from the core at the appropriate level.
fn log_note(note: &Note) {
    match note {
        Note::Diverged { .. }
        | Note::WentBack { .. }
        | Note::Dropped { .. }
        | Note::NeedsSnapshot { .. } => {
            log::warn!("raft: {note}");
        }
        Note::Voted { .. }
        | Note::AsksPreVotes { .. }
        | Note::WouldVote { .. }
        | Note::NoVote { .. }
        | Note::Serves { .. } => log::debug!("raft: {note}"),
        Note::Follows { .. }
        | Note::Campaigns { .. }
        | Note::Leads { .. }
        | Note::SteppedDown { .. }
        | Note::SnapshotSent { .. }
        | Note::Members { .. }
        | Note::Transfers { .. }
        | Note::TransferFailed { .. }
        | Note::Installed { .. }
        | Note::Truncated { .. } => log::info!("raft: {note}"),
    }
}
