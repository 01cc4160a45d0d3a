//! A client's connection to the node's watches.

use std::cell::Cell;
use std::sync::Arc;

use quorate_protocol::wire::client::{Failure, Op, Wait, Watch, WatchOp, Watched};
use quorate_state::watch::StreamOp;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::{Client, Gateway, StreamMemory};
use crate::budget::WATCH_BYTES;
use crate::messages::{Attention, Inbox, Listener, Noticed, WatchEnd, Watching};
use crate::monitoring::client_stats::{Activity, Meter, WatchCount};

/// How many copies of its keys a watch may need: in its stream, in itself, and in the indexes.
const KEY_COPIES: u64 = 4;

/// The websockets have the connection numbers below this one.
const FIRST_STREAM: u64 = 1_000_000_000_000;

/// The watches and waits of one websocket or stream. They end when it is dropped.
///
/// Call [`Client::may_begin_watch`] and [`Client::may_hold_more`] before a watch is asked for, and
/// [`Client::may_watch`] when the rights have changed. Report sent events to [`Self::sent`]: the node
/// pauses watches that lag.
pub struct Watches {
    gateway: Arc<Gateway>,
    connection: u64,
    listener: Arc<Listener>,
    meter: Option<Arc<Meter>>,
    memory: StreamMemory,
    /// How many watches were asked for, and the sum of their sizes. Each that runs counts as the mean.
    asked: Cell<(u64, u64)>,
    /// The number and size of the sent events that still count as queued.
    events: usize,
    bytes: usize,
    /// Why the watches end, if they are dropped now.
    pub end: WatchEnd,
}

impl Client {
    /// Connects to the watches. No other client of this node may have the number `connection`.
    pub fn watches(&self, connection: u64, inbox: Inbox) -> Watches {
        let gateway = Arc::clone(&self.gateway);
        let thread = Arc::clone(&gateway.own.thread);
        let meter = self.meter().cloned();
        self.count_no_more();
        let count = meter.as_ref().map(|meter| meter.watches.clone());
        let listener = Arc::new(Listener {
            thread,
            socket: self.socket,
            token: self.token(),
            meter: meter.as_ref().map(Arc::downgrade).unwrap_or_default(),
            count,
            running: WatchCount::default(),
            inbox,
        });
        Watches {
            gateway,
            connection,
            listener,
            meter,
            memory: self.hold(0),
            asked: Cell::default(),
            events: 0,
            bytes: 0,
            end: WatchEnd::Closed,
        }
    }

    /// Connects a client without a websocket to the watches, and returns where its notices arrive.
    pub fn stream(&self) -> (Watches, UnboundedReceiver<Noticed>) {
        let (sender, receiver) = unbounded_channel();
        (self.watches(FIRST_STREAM + self.gateway.new_number(), Inbox::Stream(sender)), receiver)
    }

    /// Checks that the caller has the right to a new watch.
    pub async fn may_begin_watch(&self, watch: &Watch) -> Result<(), Failure> {
        self.may(&begin(watch)).await
    }

    /// Checks that the caller still has the right to a watch, as of the events that this node has.
    pub fn may_watch(&self, watch: &Watch) -> Result<(), Failure> {
        self.caller()?.may(&begin(watch))
    }
}

fn begin(watch: &Watch) -> Op {
    Op::Watch(WatchOp::Begin(watch.clone().into()))
}

fn memory_of(watch: &Watch) -> u64 {
    let keys = match &watch.keys {
        Watched::Key(key) | Watched::Prefix(key) => 2 * key.len(),
        Watched::Range { start, end } => start.len() + end.len(),
    };
    WATCH_BYTES + KEY_COPIES * keys as u64
}

impl Watches {
    /// Sends a request of the native protocol.
    pub(crate) fn ask(&self, id: u64, op: WatchOp) {
        match &op {
            WatchOp::Begin(begin) => self.count(Some(&begin.watch)),
            WatchOp::Wait(wait) => self.count_wait(wait),
            WatchOp::End(_) => self.count(None),
        }
        self.send(Attention::Asked(id, op, Arc::clone(&self.listener)));
    }

    /// Sends a stream's request. If the request ends a watch, `why` is the reason.
    pub fn ask_for_stream(&self, op: StreamOp, why: WatchEnd) {
        match &op {
            StreamOp::Begin(_, watch) => self.count(Some(watch)),
            StreamOp::End(_) => self.count(None),
            StreamOp::Progress | StreamOp::Revision => {}
        }
        self.send(Attention::Streamed(op, Arc::clone(&self.listener), why));
    }

    /// Counts the request that begins this watch, or one that ends a watch.
    fn count(&self, watch: Option<&Watch>) {
        if let Some(watch) = watch {
            self.asked.update(|(count, bytes)| (count + 1, bytes + memory_of(watch)));
        }
        let Some(meter) = &self.meter else { return };
        let activity = watch.map(|watch| Activity::of_watch(&watch.keys));
        activity.iter().for_each(|activity| meter.asks_for_watch(activity));
        meter.count(|| activity.unwrap_or_else(|| Activity::named("unwatch")));
    }

    /// A wait takes at most the memory of a watch on its keys.
    fn count_wait(&self, wait: &Wait) {
        let memory = memory_of(&Watch::of(Watched::Prefix(wait.folder())));
        self.asked.update(|(count, bytes)| (count + 1, bytes + memory));
        if let Some(meter) = &self.meter {
            meter.count(|| Activity::named("wait"));
        }
    }

    /// Updates the memory that the watches count as. Call it when one may have begun or ended.
    pub fn recount(&self) {
        let (count, bytes) = self.asked.get();
        self.memory.set(self.listener.running.get() as u64 * bytes.checked_div(count).unwrap_or(0));
    }

    fn send(&self, what: Attention) {
        self.gateway.local.state_machine.do_send(Watching { connection: self.connection, what });
    }

    /// Counts events that were sent, and reports them if that is due.
    pub fn sent(&mut self, events: usize, bytes: usize) {
        self.events += events;
        self.bytes += bytes;
        if self.gateway.settings.queues.watches.is_report_due(self.events, self.bytes) {
            self.report();
        }
    }

    /// Reports the sent events at once, as [`Notice::Report`](quorate_state::watch::Notice) asks.
    pub fn report(&mut self) {
        if self.events > 0 {
            let events = std::mem::take(&mut self.events);
            let bytes = std::mem::take(&mut self.bytes);
            self.send(Attention::Taken { events, bytes });
        }
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        self.send(Attention::Ended(self.end));
    }
}
