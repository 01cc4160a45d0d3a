//! The watches of one node, which stream changes of keys to clients.
//!
//! ```text
//!   applied entries ──► History (kv) ──► Watches ──► Notices, by connection ──► sockets
//!
//!   a watch is:  live ── its connection's queue fills ──► full
//!                 ▲                                        │ the queue drains
//!                 └─── has caught up ─── behind ◄──────────┘
//! ```
//!
//! The owner of the node's state calls [`Watches`] after each batch of applied entries. **This
//! module does no I/O: it returns the messages to send, in order, grouped by connection.**
//!
//! # What it promises
//! * A watch receives every event of its keys from its first revision on, in order and exactly
//!   once. All events of one revision arrive in one reply. If that is impossible, the watch ends
//!   with the revision from which a new watch can start.
//! * A watch whose keys have not changed continues, even if the history no longer has its next
//!   revision (`skip_compacted.rs`).
//! * A slow client does not delay others. A connection queues at most [`Bounds::lag_events`]
//!   replies and [`Bounds::lag_bytes`] bytes, and less if many queues are long (`queues.rs`). Then
//!   its watches pause, and later catch up from the history.
//! * The cost of a write depends on the watches that it matches, not on all watches (`index.rs`).
//!   An event is encoded once, however many watches receive it (`notifications.rs`).
//! * No call takes long. [`Watches::publish`] and [`Watches::catch_up`] ask their caller after each
//!   revision whether there is time for another, and the watches of a closed connection are
//!   removed in parts. The caller repeats both calls while [`Watches::has_work`].
//!
//! The same connections carry [waits](Publisher::request) for locks and queues (`waits/`).
//!
//! # What it leaves out
//! Watches are not replicated. They end with their connection, and the client resumes them on
//! another node from the next revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::types::{Moment, StoreId};
use quorate_protocol::wire::client::rights::Listing;
use quorate_protocol::wire::client::{
    Begin, ErrorCode, EventKind, Failure, OpResult, Success, WatchOp,
};

use crate::fair_shares::{self, Shareholder, Shares};
use crate::kv::{Access, History, KeyChange};
use index::{Index, Keys};
use notifications::LargeEvents;
use progress::{Demand, LEAST_PROGRESS};
use queues::Queue;
use read_ahead::ReadAhead;
use refusals::{compacted, no_watch};
use waits::Waits;

mod delivery;
mod etcd_streams;
mod index;
mod interval_tree;
mod listing;
mod notifications;
mod progress;
mod publisher;
mod queues;
mod read_ahead;
mod refusals;
mod skip_compacted;
#[cfg(test)]
mod tests;
mod wait_requests;
mod waits;

pub use etcd_streams::{SharedEvents, StreamNotice, StreamOp};
pub use notifications::{Notice, Notices};
pub use publisher::Publisher;
pub use wait_requests::refused_wait;

/// Identifies a watch: its connection number, and its id within that connection.
type WatchId = (u64, u64);

/// The watches that cover exactly the same keys.
type Group = BTreeSet<WatchId>;

/// The most watches of closed connections that one call removes.
const REMOVED_AT_ONCE: usize = 1_024;

/// Limits on watches and their queued events.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The most watches and waits on the node.
    pub watches: usize,
    /// The most watches on one connection.
    pub watches_per_session: usize,
    /// The most event replies that may be queued for one connection.
    pub lag_events: usize,
    /// The most bytes of event replies that may be queued for one connection.
    pub lag_bytes: usize,
    /// About how many bytes of memory all queues may take together.
    pub total_bytes: usize,
    /// How many events of the history one catch-up step processes.
    pub part_events: usize,
}

impl Bounds {
    /// Whether a connection should report these sent events. It waits for a quarter of the lag
    /// limit, because a report costs as much as an event.
    #[must_use]
    pub fn is_report_due(&self, events: usize, bytes: usize) -> bool {
        events >= self.lag_events / 4 || bytes >= self.lag_bytes / 4
    }
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            watches: 10_000,
            watches_per_session: 128,
            lag_events: 1_000,
            lag_bytes: 4 << 20,
            total_bytes: 64 << 20,
            part_events: 2_048,
        }
    }
}

#[derive(Debug)]
struct Watch {
    keys: Keys,
    /// The kinds of event to send. Empty means all kinds.
    filters: Vec<EventKind>,
    /// If set, only the keys that it shows are sent.
    listing: Option<Listing>,
    previous: Previous,
    /// The interval between progress reports, and the time of the next one.
    progress: Option<(Duration, Moment)>,
    /// See [`Begin::shared_progress`].
    shares_progress: bool,
    /// The lowest revision still to send. It is not updated while the watch is live.
    next: u64,
    delivery: Delivery,
}

impl Watch {
    fn wants(&self, change: &KeyChange) -> bool {
        (self.filters.is_empty() || self.filters.contains(&change.kind()))
            && self.listing.is_none_or(|listing| listing.shows(change.key()))
    }
}

/// Whether events include the previous entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Previous {
    Never,
    Always,
    /// Only if they do not make the reply too long.
    IfTheyFit,
}

impl Previous {
    fn of(begin: &Begin) -> Self {
        match (begin.watch.return_previous, begin.omit_long_previous) {
            (false, _) => Previous::Never,
            (true, false) => Previous::Always,
            (true, true) => Previous::IfTheyFit,
        }
    }
}

/// How a watch gets its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// The watch gets events as they happen.
    Live,
    /// The watch is catching up from the history.
    Behind,
    /// The watch is paused until its connection's queue drains.
    Full,
}

/// A connection's watch count, and the events queued for it.
#[derive(Debug, Default)]
struct Connection {
    holder: Shareholder,
    watches: usize,
    waits: usize,
    queue: Queue,
    /// The ids of its paused ([`Delivery::Full`]) watches.
    full: BTreeSet<u64>,
    /// The id of the watch that was resumed last.
    last_resumed: u64,
    /// Whether it belongs to etcd's API (`etcd_streams.rs`).
    is_stream: bool,
}

/// All watches of a node.
#[derive(Debug)]
pub struct Watches {
    bounds: Bounds,
    watches: BTreeMap<WatchId, Watch>,
    waits: Waits,
    connections: BTreeMap<u64, Connection>,
    /// How many watches and waits the open connections have, in all and for each token.
    count: usize,
    shares: Shares,
    /// The estimated memory of all queues.
    queued_memory: usize,
    large_events: LargeEvents,
    /// The closed connections that still have watches to remove.
    ending: BTreeSet<u64>,
    /// The connections whose queue had room, and that have more paused watches to resume.
    resuming: BTreeSet<u64>,
    /// The revision of the state, which clients may have seen.
    applied: u64,
    /// Live watches have been sent all events up to this revision.
    published: u64,
    live: Index,
    behind: Index,
    /// The watches that are catching up, ordered by their next revision.
    queue: BTreeSet<(u64, WatchId)>,
    /// The revision where the next catch-up step starts. It sweeps upwards and wraps around, so
    /// that the watches take turns.
    sweep: u64,
    /// The revision where the sweep wraps around: the newest one when the sweep began. Without this
    /// limit, the sweep would follow new writes for ever.
    sweep_end: u64,
    read_ahead: ReadAhead,
    /// When each watch's next progress report is due.
    due: BTreeSet<(Moment, WatchId)>,
    /// The connections that wait for a progress report on all their watches.
    demands: BTreeMap<u64, Demand>,
    /// The store's id, once it has one.
    store: StoreId,
}

impl Watches {
    /// Creates an empty set of watches for a state at `revision`.
    #[must_use]
    pub fn new(bounds: Bounds, revision: u64) -> Self {
        Self {
            bounds,
            watches: BTreeMap::new(),
            waits: Waits::default(),
            connections: BTreeMap::new(),
            count: 0,
            shares: Shares::default(),
            queued_memory: 0,
            large_events: LargeEvents::default(),
            ending: BTreeSet::new(),
            resuming: BTreeSet::new(),
            applied: revision,
            published: revision,
            live: Index::default(),
            behind: Index::default(),
            queue: BTreeSet::new(),
            sweep: 0,
            sweep_end: 0,
            read_ahead: ReadAhead::default(),
            due: BTreeSet::new(),
            demands: BTreeMap::new(),
            store: StoreId::UNKNOWN,
        }
    }

    /// The number of watches and waits.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no watches and no waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The lowest revision that any watch still needs.
    fn next(&self) -> u64 {
        let behind = self.watches.values().filter(|watch| watch.delivery != Delivery::Live);
        behind.map(|watch| watch.next).min().unwrap_or(u64::MAX).min(self.published + 1)
    }

    /// Handles a `watch` or `unwatch` request, and adds the answer to `out`. A new watch gets the
    /// request's `id` as its own.
    ///
    /// # Panics
    /// For a `wait`, which needs the state: see [`Publisher::request`].
    pub fn request(
        &mut self,
        connection: u64,
        id: u64,
        op: &WatchOp,
        now: Moment,
        history: &History,
        out: &mut Notices,
    ) {
        let result = match op {
            WatchOp::Begin(begin) => self.begin((connection, id), begin, now, history),
            WatchOp::Wait(_) => unreachable!("the publisher begins waits"),
            WatchOp::End(watch) => {
                let name = (connection, *watch);
                let existed = self.remove(name).is_some() || self.remove_wait(name);
                if existed { Ok(Success::Empty) } else { Err(no_watch(*watch)) }
            }
        };
        out.add(connection, id, Notice::Answer(result));
    }

    fn begin(&mut self, name: WatchId, begin: &Begin, now: Moment, history: &History) -> OpResult {
        let watch = &begin.watch;
        let next = if watch.from_revision == 0 { self.applied + 1 } else { watch.from_revision };
        self.admit(name, next, history)?;
        let progress = Duration::from_millis(watch.progress_ms).max(LEAST_PROGRESS);
        // Send the first report soon: until then the client cannot know how far an idle watch has
        // got. etcd's clients expect no early report.
        let first = if self.is_stream(name.0) { progress } else { LEAST_PROGRESS };
        let progress = (watch.progress_ms > 0).then_some((progress, now + first));
        if let Some((_, at)) = progress {
            self.due.insert((at, name));
        }
        let watch = Watch {
            keys: Keys::of(&watch.keys),
            filters: watch.filters.clone(),
            listing: None,
            previous: Previous::of(begin),
            progress,
            shares_progress: begin.shared_progress,
            next,
            delivery: Delivery::Full,
        };
        self.watches.insert(name, watch);
        let connection = self.connections.entry(name.0).or_default();
        connection.watches += 1;
        self.count += 1;
        self.shares.add(connection.holder, 1);
        connection.full.insert(name.1);
        self.resume(name);
        Ok(Success::Watch { watch: name.1, revision: self.applied })
    }

    /// Hides from a new watch the keys that its connection's token may list, but not see.
    fn confine(&mut self, name: WatchId, access: &Access) {
        let token = self.connections.get(&name.0).and_then(|connection| connection.holder.token());
        if let Some(rights) = token.and_then(|token| access.rights(token))
            && let Some(watch) = self.watches.get_mut(&name)
        {
            watch.listing = rights.listing(&watch.keys.key_range());
        }
    }

    fn admit(&self, name: WatchId, next: u64, history: &History) -> Result<(), Failure> {
        if !history.is_kept() {
            let text =
                "this node keeps no history (storage.history_bytes is 0), so it has no watches";
            return Err(Failure::new(ErrorCode::Unsupported, text));
        }
        self.check_id(name)?;
        let there = self.connections.get(&name.0).map_or(0, |connection| connection.watches);
        let most = self.bounds.watches_per_session;
        if there >= most && !self.is_stream(name.0) {
            let text = format!(
                "watch: this connection has {there} watches, the limit is {most}: end one, or open \
                 another connection"
            );
            return Err(Failure::new(ErrorCode::BadRequest, text));
        }
        self.check_room(name.0)?;
        if next < history.oldest() { Err(compacted(next, history.oldest())) } else { Ok(()) }
    }

    fn check_id(&self, name: WatchId) -> Result<(), Failure> {
        if !self.watches.contains_key(&name) && !self.waits.contains(name) {
            return Ok(());
        }
        let text =
            format!("request {} has already started a watch or a wait: use a new id", name.1);
        Err(Failure::new(ErrorCode::BadRequest, text))
    }

    /// Checks that the node and the connection's token have room for another watch or wait.
    fn check_room(&self, connection: u64) -> Result<(), Failure> {
        let most = self.bounds.watches;
        let holder = self.connections.get(&connection).map_or(Shareholder::Anybody, |it| it.holder);
        let text = if self.count >= most {
            format!("this node has reached its limit of {most} watches (limits.watches)")
        } else if !self.shares.allows(holder, most as u64) {
            fair_shares::refusal(self.shares.of(holder), "watches here", "limits.watches")
        } else {
            return Ok(());
        };
        Err(Failure::new(ErrorCode::Overloaded, text))
    }

    /// Ends all watches and waits of a closed connection. Its number must not be used again.
    pub fn end(&mut self, connection: u64) {
        let Some(closed) = self.connections.remove(&connection) else { return };
        self.count -= closed.watches + closed.waits;
        self.shares.remove(closed.holder, (closed.watches + closed.waits) as u64);
        self.queued_memory -= closed.queue.memory();
        self.demands.remove(&connection);
        self.ending.insert(connection);
        self.remove_ended();
    }

    /// Removes some of the watches and waits of closed connections.
    fn remove_ended(&mut self) {
        let Some(connection) = self.ending.first().copied() else { return };
        let watches = self.watches.range((connection, 0)..=(connection, u64::MAX));
        let all = self.waits.of_connection(connection).chain(watches.map(|(name, _)| *name));
        let names: Vec<WatchId> = all.take(REMOVED_AT_ONCE).collect();
        if names.len() < REMOVED_AT_ONCE {
            self.ending.remove(&connection);
        }
        for name in names {
            if !self.remove_wait(name) {
                self.remove(name);
            }
        }
    }

    fn remove(&mut self, name: WatchId) -> Option<Watch> {
        self.pause(name);
        let watch = self.watches.remove(&name)?;
        if let Some((_, at)) = watch.progress {
            self.due.remove(&(at, name));
        }
        if let Some(connection) = self.connections.get_mut(&name.0) {
            connection.watches -= 1;
            connection.full.remove(&name.1);
            self.count -= 1;
            self.shares.remove(connection.holder, 1);
        }
        Some(watch)
    }

    /// Stops delivering events to a watch.
    fn pause(&mut self, name: WatchId) {
        let Some(watch) = self.watches.get_mut(&name) else { return };
        match watch.delivery {
            Delivery::Live => self.live.remove(&watch.keys, name),
            Delivery::Behind => {
                self.behind.remove(&watch.keys, name);
                self.queue.remove(&(watch.next, name));
            }
            Delivery::Full => {}
        }
        watch.delivery = Delivery::Full;
        if let Some(connection) = self.connections.get_mut(&name.0) {
            connection.full.insert(name.1);
        }
    }

    /// Resumes a paused watch at its next revision, either live or from the history.
    fn resume(&mut self, name: WatchId) {
        let Some(watch) = self.watches.get_mut(&name) else { return };
        if watch.next > self.published {
            watch.delivery = Delivery::Live;
            self.live.insert(&watch.keys, name);
        } else {
            watch.delivery = Delivery::Behind;
            self.behind.insert(&watch.keys, name);
            self.queue.insert((watch.next, name));
        }
        if let Some(connection) = self.connections.get_mut(&name.0) {
            connection.full.remove(&name.1);
        }
    }
}

fn revision_of(changes: &[&KeyChange]) -> u64 {
    changes.first().map_or(0, |change| change.revision())
}
