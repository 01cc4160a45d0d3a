//! The watches of one node: who is told what becomes of which keys.
//!
//! ```text
//!   applied entries ──► History (kv) ──► Watches ──► Notices, by connection ──► sockets
//!                                         ▲  │
//!    watch, unwatch, the end ─────────────┘  └── live ──────► told with each new revision
//!    of a connection, what a                     │    ▲
//!    socket has taken                            ▼    │
//!                                              full ► behind: told from the history
//! ```
//!
//! [`Watches`] is called by whoever owns the state of a node, after each batch of entries that it
//! applied, and calls nobody. **What is to be sent is given back, in order, by connection.**
//!
//! # What it promises
//! * A watch is told all events of its keys from its first revision on, in order, each once, all
//!   events of one revision in one reply; or it ends, with the revision from which another one can
//!   go on.
//! * One that does not take what it is told costs nobody else anything. At most
//!   [`Bounds::lag_events`] and [`Bounds::lag_bytes`] wait for a connection; beyond that its watches
//!   are passed over, and when it takes data again they are told from the history.
//! * A write costs what there is to tell, not a walk of all watches (`index.rs`). What thousands
//!   are told is encoded once (`told.rs`).
//! * To tell from the history takes many steps where there is much of it: [`Watches::catch_up`]
//!   does a part, so that the node gets to other things in between.
//!
//! # What it leaves out
//! Watches are no part of the replicated state: they end with their connection, and a client goes
//! on elsewhere by itself, from the next revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use crate::kv::{History, KeyChange};
use crate::types::Moment;
use crate::wire::client::{Begin, ErrorCode, EventKind, Failure, OpResult, Success, WatchOp};
use index::{Index, Keys};
use notices::EventEncoder;
use progress::LEAST_PROGRESS;
use refusals::{compacted, no_watch, too_long};

mod index;
mod listed;
mod notices;
mod progress;
mod publisher;
mod ranges;
mod refusals;
#[cfg(test)]
mod tests;

pub use notices::{Notice, Notices};
pub use publisher::Publisher;

/// A watch's connection, and its id there.
type WatchId = (u64, u64);

/// How much there may be.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Watches in all.
    pub watches: usize,
    /// Watches of one connection.
    pub watches_per_session: usize,
    /// Replies with events that may wait for a connection.
    pub lag_events: usize,
    /// Their bytes.
    pub lag_bytes: usize,
    /// A part of the history that is told at once to those that are behind, in events.
    pub part_events: usize,
}

/// Names are sorted out once there are so many more than twice the distinct ones.
const DEDUP_SLACK: usize = 1 << 14;

impl Default for Bounds {
    fn default() -> Self {
        let lag_events = 1_000;
        let lag_bytes = 4 << 20;
        let part_events = 2_048;
        Self { watches: 10_000, watches_per_session: 128, lag_events, lag_bytes, part_events }
    }
}

#[derive(Debug)]
struct Watch {
    keys: Keys,
    /// None: all kinds.
    filters: Vec<EventKind>,
    previous: Previous,
    /// How often the newest revision is told, and when next.
    progress: Option<(Duration, Moment)>,
    /// Nothing before this revision is to be told (any more). Of a live one it is not kept up.
    next: u64,
    delivery: Delivery,
}

impl Watch {
    fn wants(&self, change: &KeyChange) -> bool {
        let is_kind = self.filters.is_empty() || self.filters.contains(&change.kind());
        is_kind && self.keys.contain(change.key())
    }
}

/// Whether events bear the entries before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Previous {
    Never,
    Always,
    /// Unless they are too long.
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
    /// As they happen.
    Live,
    /// From the history.
    Behind,
    /// Not at all, until its connection takes what waits for it.
    Full,
}

/// What waits for a connection.
#[derive(Debug, Default)]
struct Connection {
    watches: usize,
    events: usize,
    bytes: usize,
    /// Its watches that are [`Place::Full`].
    full: BTreeSet<u64>,
}

/// All watches of a node.
#[derive(Debug)]
pub struct Watches {
    bounds: Bounds,
    watches: BTreeMap<WatchId, Watch>,
    connections: BTreeMap<u64, Connection>,
    /// Everything up to here has been told to those that are live.
    published: u64,
    live: Index,
    behind: Index,
    /// Those that are behind, by the revision that is next.
    queue: BTreeSet<(u64, WatchId)>,
    /// Where the next part of the history begins, so that nobody's long way holds up the others.
    sweep: u64,
    /// When progress is due.
    due: BTreeSet<(Moment, WatchId)>,
    /// The number of the store, once it has one.
    store: u64,
}

impl Watches {
    /// No watches yet, of a state of that revision.
    #[must_use]
    pub fn new(bounds: Bounds, revision: u64) -> Self {
        Self {
            bounds,
            watches: BTreeMap::new(),
            connections: BTreeMap::new(),
            published: revision,
            live: Index::default(),
            behind: Index::default(),
            queue: BTreeSet::new(),
            sweep: 0,
            due: BTreeSet::new(),
            store: 0,
        }
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.watches.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// The first revision that somebody may still be told.
    fn next(&self) -> u64 {
        let behind = self.watches.values().filter(|watch| watch.delivery != Delivery::Live);
        behind.map(|watch| watch.next).min().unwrap_or(u64::MAX).min(self.published + 1)
    }

    /// Does what a connection's request `id` asks, and answers it. A watch bears the id of the
    /// request that began it.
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
            WatchOp::End(watch) => match self.remove((connection, *watch)) {
                Some(_) => Ok(Success::Empty),
                None => Err(no_watch(*watch)),
            },
        };
        out.add(connection, id, Notice::Answer(result));
    }

    fn begin(&mut self, name: WatchId, begin: &Begin, now: Moment, history: &History) -> OpResult {
        let watch = &begin.watch;
        let next = if watch.from_revision == 0 { self.published + 1 } else { watch.from_revision };
        if let Some(failure) = self.refusal(name, next, history) {
            return Err(failure);
        }
        let progress = Duration::from_millis(watch.progress_ms).max(LEAST_PROGRESS);
        // The first one soon: until then nobody knows how far a quiet watch has been told here.
        let progress = (watch.progress_ms > 0).then_some((progress, now + LEAST_PROGRESS));
        if let Some((_, at)) = progress {
            self.due.insert((at, name));
        }
        let keys = Keys::of(&watch.keys);
        let filters = watch.filters.clone();
        let previous = Previous::of(begin);
        let delivery = Delivery::Full;
        self.watches.insert(name, Watch { keys, filters, previous, progress, next, delivery });
        let connection = self.connections.entry(name.0).or_default();
        connection.watches += 1;
        connection.full.insert(name.1);
        self.resume(name);
        Ok(Success::Watch { watch: name.1, revision: self.published })
    }

    fn refusal(&self, name: WatchId, next: u64, history: &History) -> Option<Failure> {
        let there = self.connections.get(&name.0).map_or(0, |connection| connection.watches);
        let Bounds { watches, watches_per_session, .. } = self.bounds;
        if !history.is_kept() {
            let text =
                "this node keeps no history (storage.history_bytes is 0), so it has no watches";
            return Some(Failure::new(ErrorCode::Unsupported, text));
        }
        if self.watches.contains_key(&name) {
            let text =
                format!("watch: request {} has begun a watch already: take a new id", name.1);
            return Some(Failure::new(ErrorCode::BadRequest, text));
        }
        if there >= watches_per_session {
            let text = format!(
                "watch: this connection has {there} watches, the limit is {watches_per_session}: \
                 end one, or open another connection"
            );
            return Some(Failure::new(ErrorCode::BadRequest, text));
        }
        if self.watches.len() >= watches {
            let text = format!("this node has its {watches} watches already (limits.watches)");
            return Some(Failure::new(ErrorCode::Overloaded, text));
        }
        (next < history.oldest()).then(|| compacted(next, history.oldest()))
    }

    /// The connection has ended, and its watches with it.
    pub fn end(&mut self, connection: u64) {
        let watches = self.watches.range((connection, 0)..=(connection, u64::MAX));
        let names: Vec<WatchId> = watches.map(|(name, _)| *name).collect();
        for name in names {
            self.remove(name);
        }
        self.connections.remove(&connection);
    }

    fn remove(&mut self, name: WatchId) -> Option<Watch> {
        self.pause(name);
        let watch = self.watches.remove(&name)?;
        let connection = self.connections.get_mut(&name.0)?;
        connection.watches -= 1;
        connection.full.remove(&name.1);
        if let Some((_, at)) = watch.progress {
            self.due.remove(&(at, name));
        }
        Some(watch)
    }

    /// Takes a watch out of where it gets events.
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

    /// Puts a watch that is held to where it gets events from its next revision on.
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

    /// So many replies with events, and so many bytes of them, have left for the connection's
    /// socket. Where there is room again, its watches go on: see [`catch_up`](Self::catch_up).
    pub fn taken(&mut self, connection: u64, events: usize, bytes: usize) {
        let bounds = self.bounds;
        let Some(waiting) = self.connections.get_mut(&connection) else { return };
        waiting.events = waiting.events.saturating_sub(events);
        waiting.bytes = waiting.bytes.saturating_sub(bytes);
        // Not with each reply: then each would be a way through the history.
        if waiting.events <= bounds.lag_events / 2 && waiting.bytes <= bounds.lag_bytes / 2 {
            for id in std::mem::take(&mut waiting.full) {
                self.resume((connection, id));
            }
        }
    }

    /// Tells those that are live what is new in the history, up to that revision.
    pub fn publish(&mut self, history: &History, revision: u64, out: &mut Notices) {
        let next = self.published + 1;
        let is_gap = history.oldest_here() > next;
        if is_gap && !self.live.is_empty() {
            self.end_live(history.oldest_here(), out);
        }
        if !self.live.is_empty() {
            each_revision(history.from(next), |changes| {
                self.deliver(changes, None, out);
                true
            });
        }
        self.published = revision;
    }

    /// A snapshot has come, and nobody knows what happened in between.
    fn end_live(&mut self, oldest: u64, out: &mut Notices) {
        let is_lost = |watch: &Watch| watch.delivery == Delivery::Live && watch.next < oldest;
        let lost = self.watches.iter().filter(|(_, watch)| is_lost(watch));
        let lost: Vec<WatchId> = lost.map(|(name, _)| *name).collect();
        let next = self.published + 1;
        lost.into_iter().for_each(|name| self.end_compacted(name, next, oldest, out));
    }

    fn end_compacted(&mut self, name: WatchId, next: u64, oldest: u64, out: &mut Notices) {
        self.remove(name);
        out.add(name.0, name.1, Notice::End(compacted(next, oldest)));
    }

    /// Tells a part of the history to those that are behind; whether there is more to do. To be
    /// asked again then, after other things.
    pub fn catch_up(&mut self, history: &History, out: &mut Notices) -> bool {
        while let Some((next, name)) = self.queue.first().copied()
            && next < history.oldest_here()
        {
            self.end_compacted(name, next, history.oldest_here(), out);
        }
        let ahead = self.queue.range((self.sweep, (0, 0))..).next();
        let Some((from, _)) = ahead.or(self.queue.first()).copied() else { return false };
        let last = self.published;
        let mut to = self.published;
        let mut count = 0;
        let known = history.from(from).take_while(|change| change.revision() <= last);
        each_revision(known, |changes| {
            if count >= self.bounds.part_events {
                to = revision_of(changes) - 1;
                return false;
            }
            count += changes.len();
            self.deliver(changes, Some(from), out);
            true
        });
        self.sweep = to + 1;
        let kept_up = self.queue.range((from, (0, 0))..=(to, (u64::MAX, u64::MAX)));
        let kept_up: Vec<WatchId> = kept_up.map(|(_, name)| *name).collect();
        for name in kept_up {
            self.pause(name);
            if let Some(watch) = self.watches.get_mut(&name) {
                watch.next = to + 1;
            }
            self.resume(name);
        }
        !self.queue.is_empty()
    }

    /// Tells the changes of one revision: to those that are live, or to those that are behind and
    /// are told from the revision `behind` on.
    fn deliver(&mut self, changes: &[&KeyChange], behind: Option<u64>, out: &mut Notices) {
        let index = if behind.is_some() { &self.behind } else { &self.live };
        let revision = revision_of(changes);
        let mut encoder = EventEncoder::of(changes);
        let mut places = Vec::new();
        for name in watching(index, changes) {
            let Some(watch) = self.watches.get(&name) else { continue };
            if watch.next > revision || behind.is_some_and(|from| watch.next < from) {
                continue;
            }
            places.clear();
            let wanted = changes.iter().enumerate().filter(|(_, change)| watch.wants(change));
            places.extend(wanted.map(|(place, _)| place));
            if places.is_empty() {
                continue;
            }
            if self.is_full(name.0) {
                self.pass_over(name, revision);
                continue;
            }
            match encoder.event(&places, watch.previous) {
                Some(event) => self.send(name, event, out),
                None => {
                    self.remove(name);
                    out.add(name.0, name.1, Notice::End(too_long(revision)));
                }
            }
        }
    }

    fn is_full(&self, connection: u64) -> bool {
        self.connections.get(&connection).is_none_or(|waiting| {
            waiting.events >= self.bounds.lag_events || waiting.bytes >= self.bounds.lag_bytes
        })
    }

    /// A watch is not told this revision now, as too much waits for its connection.
    fn pass_over(&mut self, name: WatchId, revision: u64) {
        self.pause(name);
        if let Some(watch) = self.watches.get_mut(&name) {
            watch.next = revision;
        }
    }

    fn send(&mut self, name: WatchId, event: Bytes, out: &mut Notices) {
        if let Some(waiting) = self.connections.get_mut(&name.0) {
            waiting.events += 1;
            waiting.bytes += event.len();
        }
        out.add(name.0, name.1, Notice::Event(event));
    }
}

/// Who watches any of these keys, each once.
fn watching(index: &Index, changes: &[&KeyChange]) -> Vec<WatchId> {
    let mut names = Vec::new();
    let mut distinct = 0;
    for change in changes {
        index.watching(change.key(), |name| names.push(name));
        // Many keys, each watched by as many: what is the same goes before it takes much room.
        if changes.len() > 1 && names.len() > 2 * distinct + DEDUP_SLACK {
            names.sort_unstable();
            names.dedup();
            distinct = names.len();
        }
    }
    if changes.len() > 1 {
        names.sort_unstable();
        names.dedup();
    }
    names
}

/// Gives the changes of each revision together, as long as they are wanted.
fn each_revision<'a>(
    changes: impl Iterator<Item = &'a KeyChange>,
    mut deliver: impl FnMut(&[&'a KeyChange]) -> bool,
) {
    let mut same: Vec<&KeyChange> = Vec::new();
    for change in changes {
        if same.first().is_some_and(|first| first.revision() != change.revision()) {
            if !deliver(&same) {
                return;
            }
            same.clear();
        }
        same.push(change);
    }
    if !same.is_empty() {
        deliver(&same);
    }
}

fn revision_of(changes: &[&KeyChange]) -> u64 {
    changes.first().map_or(0, |change| change.revision())
}
