//! LogStoreActor writes the log to disk, on its own thread, which may block.
//!
//! Handlers stage writes, and the drain makes them all durable with one sync. Only then does it
//! send `Persisted` to RaftActor, with the acknowledgements and votes for the peers. Many proposals
//! therefore share one sync, and nothing is promised before it is durable.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::prelude::*;
use quorate_core::log_feed::{self, Found};
use quorate_core::replica::Shared;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, NodeId};
use quorate_raft as raft;
use quorate_raft::LogStore;

use crate::messages::{Drain, Fetch, Fetched, Flush, MarkDurable, Persist, Persisted, ReadLog};
use crate::monitoring::metrics::Metrics;
use crate::node_status::event_store_handle::EventStore;
use crate::node_status::findings::SharedFindings;
use crate::node_status::latencies::Latencies;
use crate::node_status::shutdown_stage::ShutdownStage;
use crate::node_status::space::Space;
use crate::runtime::clock::Clock;
use crate::runtime::fatal::{exit, fatal, log_failed};
use crate::runtime::logging::trace;
use crate::runtime::thread_progress;
use crate::settings::Settings;

mod damage;
mod trimming;

/// The actor that owns the log on disk.
pub(crate) struct LogStoreActor {
    store: Box<dyn LogStore>,
    raft: Recipient<Persisted>,
    fetched: Recipient<Fetched>,
    parts: NodeParts,
    metrics: Metrics,
    batch: usize,
    slow_sync: Duration,
    /// Whether the last sync was slow.
    was_slow: bool,
    /// The log keeps entries for an archive until it has this size.
    catch_up_bytes: u64,
    /// Raft needs no entries up to this one.
    needless: Index,
    /// The entries up to this one are gone.
    trimmed: Index,
    /// How many writes await the next sync. `seq` numbers the latest, and `then` holds the messages
    /// to send after the sync.
    staged: usize,
    seq: u64,
    then: Vec<(NodeId, raft::Message)>,
    /// Whether a `Reclaim` message is scheduled, which frees the space of trimmed entries.
    is_reclaim_scheduled: bool,
    /// Whether a `MarkDurable` message is scheduled, which records the last sync on disk.
    is_mark_scheduled: bool,
}

/// The delay before a completed sync is recorded on disk, unless a later sync records it first.
/// Recording it at once would cost an extra write for each sync.
const MARK_DURABLE_AFTER: Duration = Duration::from_millis(100);
/// How often to check whether the disk is short of space.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The parts of the node's status that LogStoreActor uses.
pub(crate) struct NodeParts {
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared>,
    pub(crate) space: Arc<Space>,
    pub(crate) findings: Arc<SharedFindings>,
    pub(crate) latencies: Arc<Latencies>,
    pub(crate) event_store: EventStore,
    pub(crate) shutdown_stage: Arc<ShutdownStage>,
}

/// The recipients of a LogStoreActor's events.
pub(crate) struct Above {
    /// Notified when writes are durable.
    pub raft: Recipient<Persisted>,
    /// Receives the entries that were read from disk.
    pub fetched: Recipient<Fetched>,
}

impl LogStoreActor {
    /// Creates the actor for an open log.
    pub(crate) fn new(
        store: Box<dyn LogStore>,
        above: Above,
        parts: NodeParts,
        metrics: Metrics,
        settings: &Settings,
    ) -> Self {
        parts.space.log_bytes.store(store.bytes(), Ordering::Relaxed);
        let Above { raft, fetched } = above;
        Self {
            store,
            raft,
            fetched,
            parts,
            metrics,
            batch: settings.queues.batch,
            slow_sync: settings.slow_sync,
            was_slow: false,
            catch_up_bytes: settings.raft.catch_up_bytes,
            needless: Index(0),
            trimmed: Index(0),
            staged: 0,
            seq: 0,
            then: Vec::new(),
            is_reclaim_scheduled: false,
            is_mark_scheduled: false,
        }
    }

    fn stage(&mut self, persist: raft::Persist) -> Result<(), StoreError> {
        persist.entries.iter().for_each(|entry| trace("staged", entry));
        persist.stage(&mut *self.store)?;
        assert!(persist.seq > self.seq, "writes are staged in order");
        self.seq = persist.seq;
        self.then.extend(persist.then);
        self.staged += 1;
        Ok(())
    }

    /// Syncs all staged writes, then sends the messages that waited for them.
    fn sync(&mut self, ctx: &mut Context<Self>) {
        if self.staged == 0 {
            return;
        }
        self.staged = 0;
        thread_progress::progress();
        let started = Instant::now();
        let syncs = self.store.syncs();
        self.store.make_durable().unwrap_or_else(|error| log_failed(&error));
        let took = started.elapsed();
        self.raft.do_send(Persisted { seq: self.seq, then: std::mem::take(&mut self.then) });
        if self.store.syncs() > syncs {
            self.measure(took);
        }
        if !self.is_mark_scheduled {
            self.is_mark_scheduled = true;
            ctx.notify_later(MarkDurable, MARK_DURABLE_AFTER);
        }
    }

    fn measure(&mut self, took: Duration) {
        self.parts.latencies.syncs.record(self.parts.clock.now(), took);
        self.metrics.record_sync(took);
        self.parts.space.log_bytes.store(self.store.bytes(), Ordering::Relaxed);
        let is_slow = took >= self.slow_sync;
        let was_slow = std::mem::replace(&mut self.was_slow, is_slow);
        if was_slow || is_slow {
            let now = self.parts.clock.now();
            self.parts.findings.update(|found| found.note_sync(now, is_slow.then_some(took)));
        }
        if is_slow {
            log::warn!("log: a sync took {} ms", took.as_millis());
        }
    }
}

impl Actor for LogStoreActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        // When space is short, free the trimmed segments that were kept for reuse. Keep them if
        // only inodes are short, because reusing them saves the log from creating files.
        ctx.run_interval(POLL_INTERVAL, |actor, ctx| {
            actor.trim(ctx);
            actor.follow_damage(ctx);
            actor.give_back_space(ctx);
        });
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.parts.shutdown_stage.is_stopping() {
            fatal(exit::INTERNAL, "LogStoreActor ended, so this node stops");
        }
    }
}

impl Handler<Persist> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, Persist(persist): Persist, ctx: &mut Self::Context) {
        self.stage(persist).unwrap_or_else(|error| log_failed(&error));
        if self.staged >= self.batch {
            self.sync(ctx);
        } else if self.staged == 1 {
            ctx.notify(Drain);
        }
    }
}

impl Handler<Drain> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.sync(ctx);
    }
}

impl Handler<MarkDurable> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: MarkDurable, _: &mut Self::Context) {
        self.is_mark_scheduled = false;
        self.store.mark_durable().unwrap_or_else(|error| log_failed(&error));
    }
}

/// Reads run on this thread because only the log store knows where the entries are. One batch takes
/// a fraction of the time of a sync.
impl Handler<Fetch> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, Fetch(fetch): Fetch, _: &mut Self::Context) {
        let raft::Fetch { peer, after, to, entries, bytes } = fetch;
        let found = self.store.fetch(after, to, entries, bytes).unwrap_or_else(|error| {
            if peer == self.parts.shared.node() {
                log_failed(&error);
            }
            log::warn!("log: {error}. Node {peer} gets a snapshot instead");
            self.parts.findings.note_log_error(&error);
            None
        });
        self.fetched.do_send(Fetched { peer, after, found });
    }
}

impl Handler<ReadLog> for LogStoreActor {
    type Result = Result<Found, StoreError>;
    fn handle(&mut self, read: ReadLog, ctx: &mut Self::Context) -> Self::Result {
        self.sync(ctx);
        let found = log_feed::read(&mut *self.store, read.after, read.applied);
        if let Err(error) = &found {
            self.parts.findings.note_log_error(error);
        }
        found
    }
}

impl Handler<Flush> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: Flush, ctx: &mut Self::Context) {
        self.sync(ctx);
        self.store.mark_durable().unwrap_or_else(|error| log_failed(&error));
    }
}
