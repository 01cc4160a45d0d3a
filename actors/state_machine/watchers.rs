//! Connects the node's watches to the client sessions that receive their events.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::kv::StateMachine;
use quorate_core::types::Moment;
use quorate_core::watch::{Notice, Notices, Publisher};
use quorate_core::wire::client::{ErrorCode, Failure};
use tokio::sync::mpsc::UnboundedSender;

use super::StateMachineActor;
use crate::messages::{Attention, CatchUp, Noticed, SendProgress, WatchEnd, Watching};
use crate::metrics::Metrics;
use crate::runtime::logging::Repeated;
use crate::settings::Queues;

/// How often to check whether progress notices are due.
const PROGRESS: Duration = Duration::from_millis(100);

/// Where a connection's notices go.
enum Listener {
    Session(Recipient<Noticed>),
    Stream(UnboundedSender<Noticed>),
}

/// The watches, and the recipient for each connection that has any.
pub(crate) struct Watchers {
    publisher: Publisher,
    metrics: Metrics,
    listeners: BTreeMap<u64, Listener>,
    /// Whether a `CatchUp` is scheduled.
    catching_up: bool,
    /// Whether the periodic check is scheduled.
    tended: bool,
    /// Reads use it too, so that there is one line a minute in all.
    pub(super) compacted: CompactedLog,
}

impl Watchers {
    /// Starts without watches, and makes the state keep its recent events.
    pub(crate) fn of(state: &mut StateMachine, queues: &Queues, metrics: Metrics) -> Self {
        Self {
            publisher: Publisher::of(state, queues.watches, queues.history_bytes),
            metrics,
            listeners: BTreeMap::new(),
            catching_up: false,
            tended: false,
            compacted: CompactedLog::default(),
        }
    }

    /// Prepares a state that replaces the current one.
    pub(crate) fn replaced(&self, state: &mut StateMachine) {
        self.publisher.replaced(state);
    }

    /// Sends new events to the watches.
    pub(crate) fn publish(&mut self, state: &mut StateMachine) {
        let notices = self.publisher.publish(state);
        self.send(notices);
    }

    /// Sends the current revision to the watches that asked for progress notices.
    fn progress(&mut self, now: Moment) {
        let notices = self.publisher.progress(now);
        self.send(notices);
    }

    /// Describes up to `most` watches for display.
    pub(crate) fn listed(&self, most: usize) -> Vec<(u64, String)> {
        self.publisher.listed(most)
    }

    /// How many revisions the slowest watch has yet to get.
    pub(crate) fn lag(&self) -> u64 {
        self.publisher.lag()
    }

    /// Sends the final progress notices before the node stops.
    fn leave(&mut self) {
        let notices = self.publisher.leave();
        self.send(notices);
    }

    fn attend(&mut self, message: Watching, state: &mut StateMachine, now: Moment) {
        let Watching { connection, what } = message;
        let before = self.publisher.count();
        let why = if let Attention::Ended(why) = what { why } else { WatchEnd::Cancelled };
        let notices = match what {
            Attention::Taken { events, bytes } => {
                return self.publisher.taken(connection, events, bytes);
            }
            Attention::Ended(_) => {
                self.publisher.end(connection);
                self.listeners.remove(&connection);
                Notices::default()
            }
            Attention::Streamed { op, seen, to } => {
                self.listeners.entry(connection).or_insert(Listener::Stream(to));
                self.publisher.stream_request(connection, op, seen, now, state)
            }
            Attention::Asked { id, op, to } => {
                self.listeners.entry(connection).or_insert(Listener::Session(to));
                self.publisher.request(connection, id, &op, now, state)
            }
        };
        self.ended(connection, before.saturating_sub(self.publisher.count()), why);
        self.send(notices);
    }

    /// Logs and counts the end of some watches. What a client did itself is not worth a line by
    /// default.
    fn ended(&self, connection: u64, count: usize, why: WatchEnd) {
        self.metrics.watches.set(i64::try_from(self.publisher.count()).unwrap_or(i64::MAX));
        if count > 0 {
            let is_own = matches!(why, WatchEnd::Cancelled | WatchEnd::Closed);
            let level = if is_own { log::Level::Debug } else { log::Level::Info };
            log::log!(level, "watch: {count} of connection {connection} ended: {}", why.as_str());
            self.metrics.watches_ended(why.as_str(), count);
        }
    }

    fn send(&mut self, notices: Notices) {
        for (connection, notices) in notices {
            for (_, notice) in &notices {
                if let Notice::End(failure) | Notice::Answer(Err(failure)) = notice {
                    self.compacted.note(failure);
                }
            }
            let ends =
                notices.iter().filter(|(_, notice)| matches!(notice, Notice::End(_))).count();
            if ends > 0 {
                self.ended(connection, ends, WatchEnd::Compacted);
            }
            match self.listeners.get(&connection) {
                Some(Listener::Session(to)) => to.do_send(Noticed(notices)),
                Some(Listener::Stream(to)) => drop(to.send(Noticed(notices))),
                None => {}
            }
        }
    }
}

impl StateMachineActor {
    /// Runs the periodic check while there are watches, and for a while after the last one ends.
    fn tend_watches(&mut self, ctx: &mut Context<Self>) {
        if self.watchers.publisher.is_at_rest()
            || std::mem::replace(&mut self.watchers.tended, true)
        {
            return;
        }
        ctx.run_later(PROGRESS, |actor, ctx| {
            actor.watchers.tended = false;
            actor.watchers.publisher.rest(&mut actor.state);
            // A node that is cut off does not know how stale its state is.
            if actor.view.is_kept_up() {
                actor.watchers.progress(actor.view.clock.now());
            }
            actor.tend_watches(ctx);
        });
    }
}

impl Handler<Watching> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, message: Watching, ctx: &mut Self::Context) {
        let Some(message) = self.pass_watching(message) else { return };
        self.watchers.attend(message, &mut self.state, self.view.clock.now());
        if !self.watchers.catching_up {
            self.handle(CatchUp, ctx);
        }
        self.tend_watches(ctx);
    }
}

impl Handler<SendProgress> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, _: SendProgress, _: &mut Self::Context) {
        self.watchers.leave();
    }
}

/// Sends one part at a time, so that other messages are handled in between.
impl Handler<CatchUp> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, _: CatchUp, ctx: &mut Self::Context) {
        let (notices, more) = self.watchers.publisher.catch_up(&self.state);
        self.watchers.send(notices);
        self.watchers.catching_up = more;
        if more {
            ctx.notify(CatchUp);
        }
    }
}

/// Logs which setting helps when clients ask for revisions that are gone, once a minute. etcd's
/// clients match the text of that error, so the error itself cannot name the setting.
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
