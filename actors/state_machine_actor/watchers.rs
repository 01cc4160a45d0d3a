//! Connects the node's watches to the client threads that receive their events. This thread only
//! finds out who gets which events; those threads encode and send them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::WatchOp;
use quorate_state::kv::StateMachine;
use quorate_state::watch::{Notice, Notices, Publisher, StreamOp};

use super::StateMachineActor;
use crate::applied_state::SharedState;
use crate::messages::{
    Attention, CatchUp, EndWatches, ListWatches, ListedWatches, Listener, Loaded, Noticed, Notify,
    SendProgress, WatchEnd, Watching,
};
use crate::monitoring::metrics::Metrics;
use crate::runtime::time_slice::Slice;
use crate::runtime::{tasks, value_reads};
use crate::settings::Queues;

/// How often to check whether progress notices are due, or wakes are unused.
const PROGRESS: Duration = Duration::from_millis(100);

/// The watches, and the recipient for each connection that has any.
pub(super) struct Watchers {
    publisher: Publisher,
    state: Arc<SharedState>,
    metrics: Metrics,
    listeners: HashMap<u64, Arc<Listener>>,
    /// Whether a `CatchUp` is scheduled.
    is_catch_up_scheduled: bool,
    /// Whether the periodic check is scheduled.
    is_check_scheduled: bool,
}

impl Watchers {
    /// Starts without watches, and makes the state keep its recent events.
    pub(super) fn of(
        state: &mut StateMachine,
        queues: &Queues,
        shared: Arc<SharedState>,
        metrics: Metrics,
    ) -> Self {
        let publisher = Publisher::of(state, queues.watches, queues.history_bytes);
        let listeners = HashMap::new();
        Self {
            publisher,
            state: shared,
            metrics,
            listeners,
            is_catch_up_scheduled: false,
            is_check_scheduled: false,
        }
    }

    /// Prepares a state that replaces the current one.
    pub(super) fn replaced(&mut self, state: &mut StateMachine) {
        self.publisher.replaced(state);
    }

    fn attend(&mut self, Watching { connection, what }: Watching, now: Moment) {
        let before = self.publisher.count();
        let why = match what {
            Attention::Ended(why) | Attention::Streamed(_, _, why) => why,
            Attention::Asked(..) | Attention::Taken { .. } => WatchEnd::Cancelled,
        };
        let mut departed = None;
        let notices = match what {
            Attention::Taken { events, bytes } => {
                return self.publisher.taken(connection, events, bytes);
            }
            Attention::Ended(_) => {
                self.publisher.end(connection);
                departed = self.listeners.remove(&connection);
                Notices::default()
            }
            Attention::Streamed(op, to, _) => {
                self.connect(connection, to);
                self.publisher.stream_request(connection, op, now, &mut self.state.write())
            }
            Attention::Asked(id, op, to) => {
                self.connect(connection, to);
                self.publisher.request(connection, id, &op, now, &mut self.state.write())
            }
        };
        if let Some(listener) = departed.as_ref().or(self.listeners.get(&connection)) {
            listener.count_watches(self.publisher.count().cast_signed() - before.cast_signed());
        }
        self.ended(connection, before.saturating_sub(self.publisher.count()), why);
        self.send(notices);
    }

    fn connect(&mut self, connection: u64, to: Arc<Listener>) {
        self.listeners.entry(connection).or_insert_with(|| {
            self.publisher.connect(connection, to.token);
            to
        });
    }

    /// Logs and counts the end of some watches. By default, watches that the client ended itself
    /// are not logged.
    fn ended(&self, connection: u64, count: usize, why: WatchEnd) {
        self.metrics.watches.set(i64::try_from(self.publisher.count()).unwrap_or(i64::MAX));
        if count > 0 {
            let is_own = matches!(why, WatchEnd::Cancelled | WatchEnd::Closed);
            let level = if is_own { log::Level::Debug } else { log::Level::Info };
            let reason = why.as_str();
            log::log!(level, "watch: {count} watch(es) of connection {connection} ended: {reason}");
            self.metrics.watches_ended(why.as_str(), count);
        }
    }

    /// Sends each client thread one message.
    fn send(&self, notices: Notices) {
        let mut threads: BTreeMap<usize, (_, Vec<_>)> = BTreeMap::new();
        for (connection, notices) in notices {
            self.note_ends(connection, &notices);
            let Some(to) = self.listeners.get(&connection) else { continue };
            let (_, list) = threads.entry(to.thread.number).or_insert((&to.thread, Vec::new()));
            list.push((Arc::clone(to), Noticed(notices)));
        }
        threads.into_values().for_each(|(thread, list)| thread.notices.do_send(Notify(list)));
    }

    /// Counts the watches and waits that end with these notices.
    fn note_ends(&self, connection: u64, notices: &[(u64, Notice)]) {
        let mut failed = 0;
        let mut woken = 0;
        for (_, notice) in notices {
            if let Notice::End(failure) | Notice::Answer(Err(failure)) = notice {
                self.state.note_failure(failure);
            }
            failed += usize::from(matches!(notice, Notice::End(_)));
            woken += usize::from(matches!(notice, Notice::Wait(state) if state.is_final()));
        }
        if failed + woken > 0 {
            if let Some(it) = self.listeners.get(&connection) {
                it.count_watches(-(failed + woken).cast_signed());
            }
            self.ended(connection, failed, WatchEnd::Compacted);
        }
    }
}

impl StateMachineActor {
    /// Sends new events to the watches, for one slice of time. Those of a damaged state may be wrong.
    pub(super) fn publish_events(&mut self, ctx: &mut Context<Self>) {
        let slice = Slice::start();
        let state = self.state.read();
        let notices = match state.damage() {
            None => self.watchers.publisher.publish(&state, || slice.has_time()),
            Some(_) => self.watchers.publisher.end_all(),
        };
        drop(state);
        self.watchers.send(notices);
        self.catch_up_later(ctx);
    }

    /// Drops a part of the evicted history, and schedules what is left to do.
    fn catch_up_later(&mut self, ctx: &mut Context<Self>) {
        let mut needs_trim = self.state.read().history().needs_trim();
        if needs_trim {
            let mut state = self.state.write();
            state.trim_history();
            needs_trim = state.history().needs_trim();
        }
        let Watchers { publisher, is_catch_up_scheduled, .. } = &mut self.watchers;
        if (needs_trim || publisher.has_work()) && !*is_catch_up_scheduled {
            *is_catch_up_scheduled = true;
            tasks::send_after_others(ctx.address(), CatchUp);
        }
    }

    /// Prepares the history for a watch that starts at an old revision, without holding up the
    /// readers.
    fn open_history(&mut self, what: &Attention) {
        let (watch, is_stream) = match what {
            Attention::Asked(_, WatchOp::Begin(begin), _) => (&begin.watch, false),
            Attention::Streamed(StreamOp::Begin(_, watch), ..) => (watch, true),
            _ => return,
        };
        let state = self.state.read();
        let from = self.watchers.publisher.first_revision(&state, watch, is_stream);
        let takes_long =
            from >= state.history().oldest() && state.history().opening_takes_long(from);
        drop(state);
        if takes_long {
            self.aside(|state| state.open_history(from));
        }
    }

    /// Runs the periodic check while there are watches or waits, and for a while after the last watch.
    fn tend_watches(&mut self, ctx: &mut Context<Self>) {
        if self.watchers.publisher.is_at_rest() || self.watchers.is_check_scheduled {
            return;
        }
        self.watchers.is_check_scheduled = true;
        ctx.run_later(PROGRESS, |actor, ctx| {
            let Self { watchers, parts, state, metrics, .. } = actor;
            watchers.is_check_scheduled = false;
            watchers.publisher.rest(&mut state.write());
            let wakes = watchers.publisher.recheck_waits(&state.read(), parts.clock.now());
            watchers.send(wakes);
            state.watches.set(watchers.publisher.shares().clone());
            metrics.watch_lag.set(watchers.publisher.lag().cast_signed());
            // A node that is cut off does not know how stale its state is.
            let now = parts.clock.now();
            if parts.shared.status().is_kept_up(now) {
                let notices = watchers.publisher.progress(parts.clock.now());
                watchers.send(notices);
            }
            actor.tend_watches(ctx);
        });
    }
}

impl Handler<Watching> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, message: Watching, ctx: &mut Self::Context) {
        let Some(message) = self.pass_watching(message, ctx) else { return };
        self.open_history(&message.what);
        self.watchers.attend(message, self.parts.clock.now());
        self.catch_up_later(ctx);
        self.tend_watches(ctx);
    }
}

impl Handler<CatchUp> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, _: CatchUp, ctx: &mut Self::Context) {
        let slice = Slice::start();
        let notices = self.watchers.publisher.catch_up(&self.state.read(), || slice.has_time());
        self.watchers.send(notices);
        self.watchers.is_catch_up_scheduled = false;
        if let Some(wanted) = self.watchers.publisher.wanted_values() {
            let own = ctx.address();
            tasks::spawn(async move { own.do_send(Loaded(value_reads::load(Some(wanted)).await)) });
        }
        self.catch_up_later(ctx);
    }
}

impl Handler<Loaded> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Loaded(loan): Loaded, ctx: &mut Self::Context) {
        self.watchers.publisher.loaded(loan);
        self.catch_up_later(ctx);
    }
}

impl Handler<SendProgress> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, _: SendProgress, _: &mut Self::Context) {
        let notices = self.watchers.publisher.leave(&self.state.read());
        self.watchers.send(notices);
    }
}

impl Handler<EndWatches> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, _: EndWatches, ctx: &mut Self::Context) {
        let notices = self.watchers.publisher.end_all();
        self.watchers.send(notices);
        self.check_deadlines(ctx);
    }
}

impl Handler<ListWatches> for StateMachineActor {
    type Result = MessageResult<ListWatches>;
    fn handle(&mut self, asked: ListWatches, _: &mut Self::Context) -> Self::Result {
        let Watchers { publisher, listeners, .. } = &self.watchers;
        let end = asked.skip.saturating_add(asked.most);
        // One more shows whether the list goes on. The count alone includes watches that are ending.
        let first = publisher.listed(end.saturating_add(1));
        let all = if first.len() > end { publisher.count().max(first.len()) } else { first.len() };
        let watches: Vec<_> = first.into_iter().skip(asked.skip).take(asked.most).collect();
        let meter = |connection| Some((connection, listeners.get(&connection)?.meter.clone()));
        let meters = watches.iter().filter_map(|(connection, _)| meter(*connection)).collect();
        MessageResult(ListedWatches { watches, all, owners: BTreeMap::new(), meters })
    }
}
