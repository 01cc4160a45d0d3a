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
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, NodeId};
use quorate_raft as raft;
use quorate_raft::LogStore;

use crate::messages::{Drain, Fetch, Fetched, Flush, Persist, Persisted, ReadLog, Vouch};
use crate::monitoring::metrics::Metrics;
use crate::runtime::fatal::{exit, fatal};
use crate::runtime::logging::trace;
use crate::runtime::{log_target, thread_progress};
use crate::shared::node_status::NodeStatus;
use crate::shared::settings::Settings;

mod damage;
mod trimming;

/// The actor that owns the log on disk.
pub(crate) struct LogStoreActor {
    store: Box<dyn LogStore>,
    raft: Recipient<Persisted>,
    fetched: Recipient<Fetched>,
    node_status: Arc<NodeStatus>,
    metrics: Metrics,
    batch: usize,
    slow_sync: Duration,
    /// Whether the last sync was slow.
    was_slow: bool,
    /// The log keeps entries for an archive until it has this size.
    catch_up_bytes: u64,
    /// Raft needs no entries up to `needless`, and those up to `trimmed` are gone.
    needless: Index,
    trimmed: Index,
    /// How many writes await the next sync. `seq` numbers the latest, and `then` holds the messages
    /// to send after the sync.
    staged: usize,
    seq: u64,
    then: Vec<(NodeId, raft::Message)>,
    /// Whether the space of trimmed entries is being freed.
    reclaims: bool,
    /// Whether a `Vouch` message is scheduled.
    vouches: bool,
}

/// The delay before a completed sync is recorded on disk, unless a later sync records it first.
/// Recording it at once would cost an extra write for each sync.
const VOUCH_AFTER: Duration = Duration::from_millis(100);
/// How often to check whether the disk is short of space.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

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
        node_status: Arc<NodeStatus>,
        metrics: Metrics,
        settings: &Settings,
    ) -> Self {
        node_status.space.log_bytes.store(store.bytes(), Ordering::Relaxed);
        let Above { raft, fetched } = above;
        Self {
            store,
            raft,
            fetched,
            node_status,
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
            reclaims: false,
            vouches: false,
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
        self.store.make_durable().unwrap_or_else(|error| fail(&error));
        let took = started.elapsed();
        self.raft.do_send(Persisted { seq: self.seq, then: std::mem::take(&mut self.then) });
        if self.store.syncs() > syncs {
            self.measure(took);
        }
        if !std::mem::replace(&mut self.vouches, true) {
            ctx.notify_later(Vouch, VOUCH_AFTER);
        }
    }

    fn measure(&mut self, took: Duration) {
        self.node_status.latencies.syncs.record(self.node_status.clock.now(), took);
        self.metrics.record_sync(took);
        self.node_status.space.log_bytes.store(self.store.bytes(), Ordering::Relaxed);
        let is_slow = took >= self.slow_sync;
        if std::mem::replace(&mut self.was_slow, is_slow) || is_slow {
            let now = self.node_status.clock.now();
            self.node_status.findings.update(|found| found.note_sync(now, is_slow.then_some(took)));
        }
        if is_slow {
            log::warn!(target: log_target::LOG_STORE, "log: a sync took {} ms", took.as_millis());
        }
    }
}

/// Halts the node after a disk error. A retried sync could succeed although the data is lost.
pub(crate) fn fail(error: &StoreError) -> ! {
    fatal(
        exit::DISK,
        format_args!(
            "disk error: {error}. Nothing that was not synced has been acknowledged; this node stops. \
             Check the disk, its free space and its free inodes, then start it again"
        ),
    )
}

impl Actor for LogStoreActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        // When space is short, free the trimmed segments that were kept for reuse. Keep them if
        // only inodes are short, because reusing them saves the log from creating files.
        ctx.run_interval(POLL_INTERVAL, |actor, ctx| {
            actor.trim(ctx);
            actor.follow_damage(ctx);
            if actor.node_status.space.lacks_bytes(actor.store.bytes()) {
                actor.begin_to_reclaim(ctx);
            }
        });
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.node_status.shutdown_stage.is_stopping() {
            fatal(exit::INTERNAL, "LogStoreActor ended, so this node stops");
        }
    }
}

impl Handler<Persist> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, Persist(persist): Persist, ctx: &mut Self::Context) {
        self.stage(persist).unwrap_or_else(|error| fail(&error));
        if self.staged == 1 {
            ctx.notify(Drain);
        } else if self.staged >= self.batch {
            self.sync(ctx);
        }
    }
}

impl Handler<Drain> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.sync(ctx);
    }
}

impl Handler<Vouch> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: Vouch, _: &mut Self::Context) {
        self.vouches = false;
        self.store.vouch().unwrap_or_else(|error| fail(&error));
    }
}

/// Reads run on this thread because only the log store knows where the entries are. One batch takes
/// a fraction of the time of a sync.
impl Handler<Fetch> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, Fetch(fetch): Fetch, _: &mut Self::Context) {
        let raft::Fetch { peer, after, to, entries, bytes } = fetch;
        let found = self.store.fetch(after, to, entries, bytes).unwrap_or_else(|error| {
            if peer == self.node_status.node() {
                fail(&error);
            }
            log::warn!(
                target: log_target::LOG_STORE,
                "log: {error}. Node {peer} gets a snapshot instead"
            );
            self.node_status.findings.note_log_error(&error);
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
        found.inspect_err(|error| self.node_status.findings.note_log_error(error))
    }
}

impl Handler<Flush> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: Flush, ctx: &mut Self::Context) {
        self.sync(ctx);
        self.store.vouch().unwrap_or_else(|error| fail(&error));
    }
}
