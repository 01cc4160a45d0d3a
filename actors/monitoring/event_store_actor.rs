//! EventStoreActor owns what a node remembers for people: Raft's events, the event log and the
//! metrics' history. It takes no lock and touches no file, so it goes on while the state or the
//! disk hangs.

use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, AsyncContext, Context, StreamHandler};
use futures_util::stream::poll_fn;
use quorate_core::health::explained;
use quorate_protocol::wire::client::{QUOTA_REACHED, Status};
use tokio::sync::mpsc;

use crate::events::RecentEvents;
use crate::events::event_log::{BACKUP, CALM_MS, Earlier, EventLog};
use crate::monitoring::metrics::Metrics;
use crate::node_status::NodeStatus;
use crate::node_status::event_store_handle::{Message, Past};
use crate::runtime::clock::unix_ms;

/// How often the alarms are checked and the history is extended.
const INTERVAL: Duration = Duration::from_millis(500);

/// Others reach it through [`EventStore`](crate::node_status::event_store_handle::EventStore).
pub(crate) struct EventStoreActor {
    node_status: Arc<NodeStatus>,
    metrics: Metrics,
    events: RecentEvents,
    event_log: EventLog,
    mailbox: Option<mpsc::Receiver<Message>>,
}

impl EventStoreActor {
    pub(crate) fn new(
        node_status: Arc<NodeStatus>,
        metrics: Metrics,
        earlier: Earlier,
        mailbox: mpsc::Receiver<Message>,
    ) -> Self {
        // Rates count from the first sample, so it is taken before any client is served.
        metrics.extend_history(&node_status);
        let event_log = EventLog::after(node_status.node(), earlier);
        Self {
            node_status,
            metrics,
            events: RecentEvents::default(),
            event_log,
            mailbox: Some(mailbox),
        }
    }

    fn observe(&mut self, ctx: &mut Context<Self>) {
        let is_calm = self.node_status.with_signs(|signs| signs.alarms(&signs.causes()).is_empty());
        let raised = if is_calm { Vec::new() } else { raised(&self.node_status.status()) };
        self.event_log.follow_alarms(unix_ms(), raised);
        self.node_status.event_store.alarms.set(self.event_log.alarms());
        self.event_log.end_series(unix_ms());
        self.metrics.extend_history(&self.node_status);
        ctx.run_later(INTERVAL, Self::observe);
    }
}

impl Actor for EventStoreActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        quorate_sync::forbid_locks();
        if let Some(mut mailbox) = self.mailbox.take() {
            ctx.add_stream(poll_fn(move |task| mailbox.poll_recv(task)));
        }
        ctx.run_later(INTERVAL, Self::observe);
    }
}

impl StreamHandler<Message> for EventStoreActor {
    fn handle(&mut self, message: Message, _: &mut Self::Context) {
        match message {
            Message::Event(event) => self.events.add(event),
            Message::Incident { time_ms, incident } => self.event_log.note(time_ms, incident),
            Message::Recall { after, most, event_log_ms, reply } => drop(reply.send(Past {
                events: self.events.since(after, most),
                event_log: event_log_ms.map(|time_ms| self.event_log.since(time_ms)),
                backup_ms: self.event_log.last(BACKUP),
            })),
            Message::TakeUnsaved { wants_all, reply } => {
                if self.node_status.shutdown_stage.is_stopping() {
                    self.event_log.end_series(u64::MAX);
                }
                drop(reply.send(self.event_log.take_unsaved(wants_all)));
            }
        }
    }
}

/// The current alarms, with their texts. The quota alarm is left out just after a start, because
/// the node replays old states, in which the store may have been full.
fn raised(status: &Status) -> Vec<(String, String)> {
    let is_catching_up = status.not_ready.is_some() && status.uptime_ms < CALM_MS;
    let mut raised = explained(status);
    raised.retain(|(alarm, _)| alarm != QUOTA_REACHED || !is_catching_up);
    raised
}
