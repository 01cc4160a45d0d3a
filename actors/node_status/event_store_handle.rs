//! How other threads use EventStoreActor. A report never waits: if the mailbox is full, it is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_sync::Published;
use tokio::sync::{mpsc, oneshot};

use crate::events::Event;
use crate::events::event_log::{Incident, Record, Unsaved};
use crate::runtime::clock::unix_ms;

/// The most messages that wait for the actor.
const MAILBOX: usize = 4_096;
/// How long a question waits for the actor.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A message to EventStoreActor. A question is answered after all earlier reports.
#[derive(Debug)]
pub(crate) enum Message {
    Event(Event),
    Incident { time_ms: u64, incident: Incident },
    Recall { after: u64, most: usize, event_log_ms: Option<u64>, reply: oneshot::Sender<Past> },
    TakeUnsaved { wants_all: bool, reply: std::sync::mpsc::Sender<Unsaved> },
}

/// The answer to [`EventStore::recall`].
#[derive(Debug, Default)]
pub struct Past {
    /// Raft's events.
    pub events: Vec<Event>,
    /// The event log, if it was asked for.
    pub event_log: Option<Vec<Record>>,
    /// When the node last sent a backup, in milliseconds since 1970.
    pub backup_ms: Option<u64>,
}

/// A handle to EventStoreActor.
#[derive(Clone, Debug)]
pub struct EventStore {
    messages: mpsc::Sender<Message>,
    /// When each current alarm began.
    pub(crate) alarms: Arc<Published<BTreeMap<String, u64>>>,
}

impl EventStore {
    /// Returns the handle and the actor's mailbox.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Message>) {
        let (messages, mailbox) = mpsc::channel(MAILBOX);
        (Self { messages, alarms: Arc::default() }, mailbox)
    }

    pub(crate) fn add_event(&self, event: Event) {
        self.send(Message::Event(event));
    }

    /// Adds a record to the event log.
    pub(crate) fn record(&self, kind: &'static str, text: String) {
        self.report(Incident::Plain { kind, text });
    }

    pub(crate) fn report(&self, incident: Incident) {
        self.send(Message::Incident { time_ms: unix_ms(), incident });
    }

    /// Up to `most` events after the number `after`, and the event log from `event_log_ms` on. The
    /// answer is empty if the actor is stuck.
    pub async fn recall(&self, after: u64, most: usize, event_log_ms: Option<u64>) -> Past {
        let (reply, past) = oneshot::channel();
        self.send(Message::Recall { after, most, event_log_ms, reply });
        tokio::time::timeout(TIMEOUT, past).await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Blocks until the actor has handed over the records to save, for at most `max_wait`.
    pub(crate) fn take_unsaved(&self, wants_all: bool, max_wait: Duration) -> Option<Unsaved> {
        let (reply, unsaved) = std::sync::mpsc::channel();
        self.send(Message::TakeUnsaved { wants_all, reply });
        unsaved.recv_timeout(max_wait).ok()
    }

    /// When an alarm began, in UTC. One that is not recorded yet has just begun.
    pub(crate) fn alarm_since(&self, alarm: &str) -> String {
        let began = self.alarms.get().get(alarm).copied().unwrap_or_else(unix_ms);
        let time = jiff::Timestamp::from_second((began / 1_000).cast_signed());
        time.unwrap_or_default().to_string()
    }

    fn send(&self, message: Message) {
        drop(self.messages.try_send(message));
    }
}
